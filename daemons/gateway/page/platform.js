// The platform now: its functions with their worker sets, and buttons that break them where the platform allows it.

import { call } from "./api.js";
import { byId, count, el, list, setText, time } from "./dom.js";
import { repair } from "./faults.js";
import { lieOf } from "./lies.js";

/** The most worker sets that are shown at once. */
const SHOWN = 40;

const FAULTS = [
  ["kill", "Kill", "ends its process"],
  ["stop", "Stop", "freezes its process"],
  ["lie", "Let it lie", "makes it return wrong results"],
];

/** How long a lie is shown beside the sets of its function. */
const LIE_SHOWN_MS = 300_000;

/** The end of a deployed function's name in the names of its sets. These sets come first. */
const VERSION = /-[sv]\d+$/;

/** A set that was replaced has a successor with another number. */
const family = (set) => set.replace(/-\d+$/, "");

let chosen = null;
let shown = [];

/** The state of a pod. A liar is as ready as the others, so that is not the word for it. */
function stateOf({ pod, state }, lies, told) {
  // Only in a set with state does a successor get the liar's name.
  const fault = lies.findLast((fault) => fault.pod === pod && !(fault.alone && fault.replaced_ms != null));
  if (state !== "ready") return state;
  if (fault) return fault.done === "noted" ? "accused" : "lied";
  return told.some(({ target }) => target === pod) ? "lies" : state;
}

/** Shows the processes, as `/v1/status` lists them, with the liars of `/v1/faults` and of `/v1/inject`. */
export function showSets(processes, faults, told) {
  const lies = faults.filter(({ how, at_ms }) => how === "lying" && at_ms > Date.now() - LIE_SHOWN_MS);
  const sets = new Map();
  for (const process of processes.filter((one) => one.set)) {
    const isOwn = (fault) => fault.done !== "noted" && family(fault.set) === family(process.set);
    const set = sets.get(process.set) ?? { name: process.set, function: process.function, pods: [], lie: lies.findLast(isOwn) };
    sets.set(process.set, set);
    set.pods.push({ ...process, state: stateOf(process, lies, told) });
  }
  const sleeps = (set) => set.pods[0].state === "asleep";
  shown = [...sets.values()].sort((a, b) => sleeps(a) - sleeps(b) || VERSION.test(b.function) - VERSION.test(a.function));
  byId("play-hint").hidden = shown.length === 0;
  draw();
}

function draw() {
  const box = byId("sets");
  const some = shown.slice(0, SHOWN);
  const left = shown.length - some.length;
  const notes = [];
  if (shown.length === 0) notes.push("No worker runs now. The first request of a function starts one.");
  if (left > 0) notes.push(`${count(left, "more worker set")}: quorate status lists all of them.`);
  list(
    box,
    [...some, ...notes],
    (item) => item.name ?? item,
    (item) => (item.name ? newSet(item) : el("p", { class: "quiet" }, item)),
    (element, item) => item.name && updateSet(element, item),
  );
}

function newSet(set) {
  return el(
    "article",
    { class: "set" },
    el("h3", {}, set.function.replace(VERSION, ""), el("small", {}, ` ${set.name}`)),
    el("div", { class: "pods" }),
    el("div"),
    el("div", { class: "detail", "aria-live": "polite" }),
  );
}

function updateSet(element, set) {
  const [, pods, lie, detail] = element.children;
  list(pods, set.pods, (pod) => pod.pod, newPod, updatePod);
  const said = (fault) => el("p", { class: "lie" }, time(fault.at_ms), ` ${lieOf(fault)} ${repair(fault)}`);
  list(lie, set.lie ? [set.lie] : [], (fault) => `${fault.id} ${fault.replaced_ms}`, said);
  const pod = set.pods.find((one) => one.pod === chosen);
  list(detail, pod ? [pod] : [], (one) => `${one.pod} ${one.incarnation}`, newDetail, updateDetail);
}

const role = (pod) => (pod.daemon === "worker" ? "worker" : `${pod.primary ? "primary" : "replica"} ${pod.index}`);

function newPod({ pod }) {
  const choose = () => ((chosen = chosen === pod ? null : pod), draw());
  return el("button", { type: "button", class: "pod", onclick: choose }, el("span", { class: "dot" }), el("span"));
}

function updatePod(element, pod) {
  element.dataset.state = pod.state;
  element.dataset.role = pod.daemon === "worker" ? "worker" : pod.primary ? "primary" : "backup";
  element.setAttribute("aria-pressed", String(chosen === pod.pod));
  const state = pod.state === "ready" ? "" : `, ${pod.state}`;
  setText(element.lastChild, `${role(pod)}${state}`);
}

function newDetail(pod) {
  const status = el("p", { role: "status" });
  const faults = pod.state === "asleep" ? [] : FAULTS;
  const buttons = faults.filter(([how]) => how !== "lie" || pod.daemon === "replica").map(([how, label, title]) =>
    el("button", { type: "button", class: "danger", title: `${label}: ${title}`, onclick: () => inject(how, pod.pod, status) }, label),
  );
  return el("div", {}, el("p"), el("div", { class: "row", "data-needs": "play" }, buttons), status);
}

function updateDetail(element, pod) {
  const view = pod.view == null ? "" : `, view ${pod.view}`;
  const starts = pod.incarnation > 1 ? `, started ${pod.incarnation} times` : "";
  const key = pod.key_age_s == null ? "" : `, key from ${new Date(Date.now() - 1000 * pod.key_age_s).toLocaleString([], { dateStyle: "short", timeStyle: "short" })}`;
  const place = pod.pid == null ? "" : `, process ${pod.pid}`;
  setText(element.firstChild, `${pod.pod}: ${pod.primary ? "the primary, " : ""}${pod.state}${view}${starts}${key}${place}`);
}

/** What follows a fault. */
const DONE = {
  kill: "Killed. The others go on, and it will be started again.",
  stop: "Stopped. The platform will notice that it does not answer.",
  lie: "It lies from now on. Call this function, and see it outvoted.",
};

async function inject(how, target, status) {
  try {
    await call("v1/inject", { method: "POST", body: JSON.stringify({ how, target }) });
    setText(status, DONE[how]);
  } catch (error) {
    setText(status, error.message);
  }
}
