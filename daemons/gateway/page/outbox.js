// The messages that one function has sent: what waits for each receiver and why, and what an operator can do about it.
//
// Reading an outbox wakes its function and keeps it awake. So the page reads one when it may have changed, and regularly
// only while messages are being sent, which keeps the function awake anyway.

import { call } from "./api.js";
import { age, bytes, confirmed, count, el, list, setText, time } from "./dom.js";

/** The time between two readings while messages are being sent, and after one that has failed. */
const AGAIN_MS = 2000;

const SHELVES = { dead: ["failed", "dead letter"], waiting: ["accepted", "waiting"], delayed: ["delayed", "delayed"] };

/** What follows from the actions that can't be undone. */
const WARNINGS = {
  drop: "The function's _reply hears the outcome “unknown”, because a message that is under way may still take effect. This can't be undone.",
  discard: "A discarded letter is deleted, and the function does not hear of it. This can't be undone.",
};

const isSending = ({ waiting, paused }) => waiting > 0 && !paused;

/** The kinds and texts of the badges for a `backlog` of `/v1/status`. */
export function backlogBadges({ waiting = 0, dead = 0, paused = 0, full_percent: full = 0 } = {}) {
  return [
    waiting > 0 && ["backlog", `${count(waiting, "message")} waiting`],
    paused > 0 && ["backlog", `${count(paused, "receiver")} paused`],
    full > 0 && ["backlog", `outbox ${full} % full`],
    dead > 0 && ["failed", count(dead, "dead letter")],
  ];
}

function conditionOf({ paused, problem, waiting }) {
  if (paused) return ["backlog", "paused"];
  if (problem) return ["failed", "retrying"];
  return waiting > 0 ? ["accepted", "sending"] : ["idle", "idle"];
}

function lossesOf(lost) {
  return Object.entries(lost).flatMap(([partner, { received, sent }]) => [
    received > 0 && `In total, restores have undone the effects of ${count(received, "message")} from ${partner}.`,
    sent > 0 && `In total, restores have undone the calls that sent ${count(sent, "message")} to ${partner}, where their effects may remain.`,
  ]).filter(Boolean);
}

function doneBy({ action, id }, number) {
  if (action === "pause") return "Paused. Calls can still queue messages.";
  if (action === "resume") return "Resumed.";
  if (action === "drop") return `Dropped ${count(number, "message")}.`;
  if (action === "discard") return `Discarded ${count(number, "dead letter")}.`;
  return id ? "Retried the message." : `Retried the waiting messages and ${count(number, "dead letter")}.`;
}

export class Outbox {
  #name;
  #path;
  #changed;
  #losses = el("div");
  #lanes = el("ul", { class: "lanes", "aria-label": "Receivers" });
  #messages = el("ol", { class: "messages", hidden: true, "aria-label": "Messages" });
  #caption = el("span", { class: "caption" });
  #outcome = el("p", { role: "status", tabindex: -1 });
  #resumeAll = this.#button("Resume all", () => this.#change({ action: "resume" }));
  #previous = el("button", { type: "button", hidden: true, onclick: () => this.#turn(this.#pages.slice(0, -1)) }, "Previous messages");
  #next = el("button", { type: "button", hidden: true, onclick: () => this.#turn([...this.#pages, this.#following]) }, "Next messages");
  #hint = el(
    "p",
    { class: "caption", hidden: true },
    "A retry of a dead letter calls _reply again if that has failed, and otherwise sends the message again. With the outcome “unknown”, it may then take effect twice.",
  );
  /** Where each page after the first begins, up to the one that is shown, and where the following one does. */
  #pages = [];
  #following;
  /** The outbox as it was last read, its numbers as a text, and when the first listed delayed message is due. */
  #outbox;
  #numbers;
  #dueAt = Infinity;
  #backlog;
  #sends = false;
  /** The number of the latest reading. Answers to earlier ones are not shown any more. */
  #latest = 0;
  #readings = 0;
  #staleAt = 0;
  #isChanging = false;

  element = el(
    "div",
    { class: "outbox", role: "group", "aria-label": "Outbox", hidden: true },
    el("h4", {}, "Outbox"),
    this.#losses,
    this.#lanes,
    this.#messages,
    this.#hint,
    el(
      "p",
      { class: "row pager" },
      this.#caption,
      this.#previous,
      this.#next,
      this.#resumeAll,
      el("button", { type: "button", class: "small", "aria-label": "Refresh the outbox", onclick: () => this.#turn(this.#pages) }, "Refresh"),
    ),
    el("p", { class: "caption", "data-lacks": "change" }, "Changes need a token with the scope deploy."),
    this.#outcome,
  );

  /** `changed` is told when messages have come or gone, because their replies change the state. */
  constructor(name, changed) {
    this.#name = name;
    this.#path = `v1/functions/${encodeURIComponent(name)}/outbox`;
    this.#changed = changed;
    this.#resumeAll.hidden = true;
  }

  /** Notes whether the current version lists receivers, and what `/v1/status` says about the function's worker. */
  know(sends, worker) {
    this.#sends = sends || backlogBadges(worker?.backlog).some(Boolean);
    if (!worker || worker.state === "asleep") return;
    const backlog = JSON.stringify(worker.backlog ?? null);
    if (this.#backlog !== undefined && backlog !== this.#backlog) this.touch();
    this.#backlog = backlog;
  }

  /** Notes that the outbox may have changed. */
  touch() {
    this.#staleAt = 0;
  }

  /** Lets the waiting times go on, and reads the outbox again if it may have changed. */
  refresh() {
    if (this.#outbox) this.#showLanes();
    const isRoutine = this.#staleAt > 0 && Date.now() < this.#dueAt;
    if (this.#readings === 0 && Date.now() >= this.#staleAt) this.#turn(this.#pages, isRoutine);
  }

  /** A routine reading lists the messages only if their numbers have changed. */
  async #turn(pages, isRoutine = false) {
    const reading = ++this.#latest;
    this.#staleAt = Infinity;
    this.#readings += 1;
    try {
      const outbox = await call(this.#path, { wait: 45 });
      const all = outbox.lanes.reduce((sum, { waiting, delayed, dead }) => sum + waiting + delayed + dead, 0);
      const numbers = JSON.stringify(outbox.lanes.map(({ problem, ...rest }) => rest));
      let part = all === 0 ? { messages: [] } : null;
      if (!part && !(isRoutine && numbers === this.#numbers)) {
        part = await call(`${this.#path}/messages?from=${pages.at(-1) ?? ""}`, { wait: 45 });
      }
      if (reading !== this.#latest) return;
      // All messages of this page have ended.
      if (part?.messages.length === 0 && pages.length > 0) return await this.#turn([]);
      if (this.#outbox && numbers !== this.#numbers) this.#changed();
      [this.#outbox, this.#numbers, this.#pages] = [outbox, numbers, pages];
      this.#showLanes();
      if (part) this.#showMessages(part, all);
      // A message may have come due between the two requests.
      const isLate = part?.messages.some(({ state }) => state === "waiting") && outbox.lanes.every(({ waiting }) => waiting === 0);
      const next = isLate || outbox.lanes.some(isSending) ? Date.now() + AGAIN_MS : Infinity;
      this.#staleAt = Math.min(this.#staleAt, next, this.#dueAt);
    } catch (error) {
      // Replicas with the rules of an earlier release have no outbox, and never answer otherwise.
      if (reading !== this.#latest || (!this.#sends && this.element.hidden)) return;
      this.element.hidden = false;
      this.#numbers = undefined;
      setText(this.#caption, `The outbox can't be read now: ${error.message}`);
      this.#staleAt = Math.min(this.#staleAt, Date.now() + AGAIN_MS);
    } finally {
      this.#readings -= 1;
    }
  }

  #button(text, onclick, kind = "") {
    return el("button", { type: "button", class: `small ${kind}`, "data-needs": "change", onclick }, text);
  }

  #showLanes() {
    const { lanes, lost } = this.#outbox;
    const losses = lossesOf(lost);
    this.element.hidden = lanes.length === 0 && losses.length === 0 && !this.#sends && !this.#outcome.textContent;
    list(this.#losses, losses, String, (text) => el("p", { class: "lost" }, text));
    list(this.#lanes, lanes, ({ to }) => to, (lane) => this.#newLane(lane), (element, lane) => element.update(lane));
    this.#resumeAll.hidden = lanes.filter(({ paused }) => paused).length < 2;
  }

  #newLane({ to }) {
    let lane;
    const [badge, facts, why] = [el("span", { class: "badge" }), el("p", { class: "caption" }), el("p", { class: "error" })];
    const unlisted = el("p", { class: "caption" }, "The current version does not list it in send_to.");
    const pause = this.#button("", () => this.#change({ action: lane.paused ? "resume" : "pause", to }));
    const retry = this.#button("Retry", () => this.#change({ action: "retry", to }));
    const drop = this.#button("Drop waiting", () => this.#ask({ action: "drop", to }, `all messages that wait for ${to} (now ${lane.waiting})`), "danger");
    const discard = this.#button("Discard dead", () => this.#ask({ action: "discard", to }, `all dead letters for ${to} (now ${lane.dead})`), "danger");
    const actions = el("span", { class: "row actions", role: "group", "aria-label": `Messages for ${to}` }, retry, drop, discard, pause);
    const update = (now) => {
      lane = now;
      const [kind, text] = conditionOf(lane);
      badge.dataset.kind = kind;
      setText(badge, text);
      const oldest = lane.oldest_ms == null ? "" : `, the oldest for ${age(Date.now() - lane.oldest_ms)}`;
      const delayed = this.#outbox.reminder_bytes?.[to] ?? 0;
      const limit = to === ":alarms" ? "" : ` of ${bytes(this.#outbox.lane_bytes_max)}`;
      const parts = [
        lane.waiting > 0 && `${lane.waiting} waiting${oldest}`,
        lane.delayed > 0 && `${lane.delayed} delayed`,
        lane.dead > 0 && count(lane.dead, "dead letter"),
        lane.bytes > delayed && `${bytes(lane.bytes - delayed)}${limit}`,
        delayed > 0 && `${bytes(delayed)}${limit} for delayed messages`,
      ];
      setText(facts, parts.filter(Boolean).join("; "));
      setText(why, lane.problem ? `The last attempt has failed: ${lane.problem}` : "");
      setText(pause, lane.paused ? "Resume" : "Pause");
      unlisted.hidden = lane.allowed || to === ":alarms";
      pause.hidden = to === ":alarms";
      retry.hidden = !isSending(lane) && lane.dead === 0;
      drop.hidden = lane.waiting === 0;
      discard.hidden = lane.dead === 0;
    };
    return Object.assign(el("li", {}, el("div", { class: "row" }, el("code", {}, to), badge, actions), facts, why, unlisted), { update });
  }

  #showMessages({ messages, next }, all) {
    list(this.#messages, messages, JSON.stringify, (message) => this.#newMessage(message));
    this.#messages.hidden = messages.length === 0;
    this.#hint.hidden = !messages.some(({ state }) => state === "dead");
    // The function wakes by itself for a delayed message.
    this.#dueAt = messages.find(({ state }) => state === "delayed")?.due_ms ?? Infinity;
    this.#following = next;
    this.#previous.disabled = this.#pages.length === 0;
    this.#next.disabled = !next;
    this.#previous.hidden = this.#next.hidden = this.#previous.disabled && this.#next.disabled;
    const some = `Page ${this.#pages.length + 1}: ${messages.length} of ${count(all, "message")}; dead letters first, delayed ones last`;
    setText(this.#caption, all === 0 ? "It holds no message." : this.#next.hidden ? count(all, "message") : some);
  }

  #newMessage({ id, state, target, tag, request, due_ms, bytes: size, body, outcome, reason }) {
    const [kind, shelf] = SHELVES[state];
    const action = state === "dead" ? "discard" : "drop";
    const what = `the ${state === "dead" ? "dead letter" : "message"} ${id} for ${target}`;
    const isCut = new TextEncoder().encode(body).length < size;
    return el(
      "li",
      { "data-state": state },
      el(
        "div",
        { class: "row" },
        el("code", {}, target),
        el("span", { class: "badge", "data-kind": kind }, shelf),
        el(
          "span",
          { class: "row actions", role: "group", "aria-label": `Message ${id}` },
          state !== "delayed" && this.#button("Retry", () => this.#change({ action: "retry", id })),
          this.#button(state === "dead" ? "Discard" : "Drop", () => this.#ask({ action, id }, what), "danger"),
        ),
      ),
      state === "dead" && el("p", { class: "error" }, `Outcome “${outcome}”; ${reason}`),
      state === "waiting" && reason !== undefined && el("p", { class: "error" }, `Retrying: ${reason}`),
      el(
        "details",
        {},
        el("summary", { class: "caption" }, "Due ", time(due_ms), `; ${bytes(size)}`, tag !== "" && ["; tag ", el("code", {}, tag)]),
        el("p", { class: "caption" }, "Message ", el("code", {}, id), " follows from request ", el("code", {}, request)),
        size > 0 && el("pre", {}, isCut ? `${body}…` : body),
      ),
    );
  }

  async #ask(change, what) {
    const verb = change.action === "drop" ? "Drop" : "Discard";
    if (await confirmed(`${verb} from the outbox of ${this.#name}?`, [`This concerns ${what}.`, WARNINGS[change.action]], verb)) await this.#change(change);
  }

  /** Sends a change once: a repeat could retry a dead letter twice. */
  async #change(change) {
    if (this.#isChanging) return;
    this.#isChanging = true;
    const button = document.activeElement;
    const say = (text, kind) => (setText(this.#outcome, text), (this.#outcome.className = kind));
    say("Changing the outbox…", "quiet");
    try {
      const changed = await call(this.#path, { method: "POST", body: JSON.stringify(change), wait: 45 });
      say(doneBy(change, changed.count), "quiet");
    } catch (error) {
      say(`${error.status < 500 ? "Nothing has changed" : "It may be done, or only in part"}: ${error.message}`, "error");
    }
    this.#isChanging = false;
    await this.#turn(this.#pages);
    // The messages of a receiver end shortly after their drop.
    this.#staleAt = Math.min(this.#staleAt, Date.now() + AGAIN_MS);
    // The keyboard would otherwise begin again at the top of the page.
    if (!button.checkVisibility() && [button, document.body].includes(document.activeElement)) this.#outcome.focus();
  }
}
