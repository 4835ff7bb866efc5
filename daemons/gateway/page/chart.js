// The last hour of one function: its load, the forecast, its workers and the waiting time, with the reason of each change.

import { call } from "./api.js";
import { byId, count, el, list, moment, span, svg } from "./dom.js";

const HOUR_MS = 3_600_000;
const HEIGHT = 240;
const [TOP, BOTTOM, LEFT] = [12, HEIGHT - 24, 34];

/** What a reason of the autoscaler means. Others are shown as they are. */
const REASONS = {
  forecast: "the forecast load needs it",
  margin: "the forecast load needs it, and it is uncertain",
  backlog: "too much would wait until then",
  burst_floor: "there were bursts",
  standing: "bursts are frequent",
  expected: "large expressions will need it soon",
  first_request: "a request came",
  scaled_to_zero: "it was idle for long enough",
  steady: "a first request, or somebody, ordered it",
  hold: "ordered by hand, or needed a moment ago",
};

const select = byId("load-of");
/** Until the visitor has chosen a function, the chart shows one that has workers. */
let isChosen = false;
/** The function whose chart is drawn. */
let charted;
/** Whether that chart spans so little time that each second changes it. */
let isYoung = false;

/** Offers the functions that have had a worker, those with load first. */
export function offerCharts(scaling) {
  const used = scaling.filter((one) => one.ready > 0 || one.start_ms != null || one.function === charted);
  const names = used.sort((a, b) => b.ready - a.ready || b.observed - a.observed || a.function.localeCompare(b.function));
  const before = names.find((one) => one.function === select.value && (isChosen || one.ready > 0));
  list(select, names, (one) => one.function, (one) => el("option", {}, one.function));
  select.value = (before ?? names[0])?.function;
  byId("load").hidden = names.length === 0;
}

/** Draws the chart of the chosen function, if that is another one or the chart is old. */
export async function showChart(isOld) {
  const name = select.value;
  if (!name || (name === charted && !isOld && !isYoung)) return;
  const decisions = await call(`v1/scaling/history?function=${encodeURIComponent(name)}`);
  if (name !== select.value) return;
  charted = name;
  isYoung = decisions[0]?.at_ms > Date.now() - 60_000;
  byId("chart").replaceChildren(...draw(name, decisions));
}

/** The next round number that is at least as large: 1, 1.5, 2, 3, … */
function round(most) {
  const power = 10 ** Math.floor(Math.log10(most));
  return [1, 1.5, 2, 3, 4, 6, 8, 10].map((step) => step * power).find((step) => step >= most * 0.9999);
}

function draw(name, decisions) {
  // The platform's clock, which may differ from this one. Its last decision still applies.
  const ends = Math.max(Date.now(), decisions.at(-1)?.at_ms ?? 0);
  const begins = Math.max(ends - HOUR_MS, Math.min(decisions[0]?.at_ms ?? ends, ends - 5000));
  const points = decisions.map((one) => ({ ...one, at_ms: Math.max(one.at_ms, begins) }));
  if (points.length) points.push({ ...points.at(-1), at_ms: ends, wait_ms: undefined });
  const most = round(Math.max(1, ...points.map((one) => Math.max(one.observed, one.forecast ?? 0, one.ready, one.desired))));
  const longest = round(Math.max(1, ...points.map((one) => one.wait_ms ?? 0)));

  const width = Math.max(280, byId("chart").clientWidth);
  const right = width - 50;
  const x = (ms) => LEFT + ((ms - begins) / (ends - begins)) * (right - LEFT);
  const up = (share) => BOTTOM - share * (BOTTOM - TOP);
  const line = (valueOf) => points.map((one) => `${x(one.at_ms).toFixed(1)} ${up(valueOf(one) / most).toFixed(1)}`).join("L");
  const steps = points.map((one, at) => `${at ? "H" : "M"}${x(one.at_ms).toFixed(1)}${at ? "V" : " "}${up(one.ready / most).toFixed(1)}`).join("");
  const changes = points.slice(1, -1).filter((one, at) => one.desired !== points[at].desired);
  const from = new Map(points.slice(1).map((one, at) => [one, points[at].desired]));
  const story = (one) => `${from.get(one)} → ${count(one.desired, "worker set")}: ${REASONS[one.reason] ?? one.reason.replaceAll("_", " ")}`;

  const label = (at, height, text, anchor) => svg("text", { x: at, y: height, "text-anchor": anchor }, text);
  const grid = [0, 0.5, 1].flatMap((share) => [
    svg("line", { class: "grid", x1: LEFT, x2: right, y1: up(share), y2: up(share) }),
    label(LEFT - 6, up(share) + 4, String(most * share), "end"),
    label(right + 6, up(share) + 4, span(longest * share), "start"),
  ]);
  const times = [0, 0.5, 1].map((share) => {
    const anchor = ["start", "middle", "end"][share * 2];
    return label(x(begins + share * (ends - begins)), HEIGHT - 6, moment(begins + share * (ends - begins)), anchor);
  });
  const bars = points.filter((one) => one.wait_ms > 0).map((one) => {
    const height = Math.max(1, (one.wait_ms / longest) * (BOTTOM - TOP));
    return svg("rect", { class: "waited", x: x(one.at_ms) - 1, y: BOTTOM - height, width: 2, height });
  });
  const marks = changes.flatMap((one) => [
    svg("line", { class: "grid", x1: x(one.at_ms), x2: x(one.at_ms), y1: TOP, y2: BOTTOM }),
    svg("circle", { class: "change", cx: x(one.at_ms), cy: up(one.desired / most), r: 5 }, svg("title", {}, `${moment(one.at_ms)}: ${story(one)}`)),
  ]);
  const drawn = points.length > 0 && [
    svg("path", { class: "observed", d: `M${line((one) => one.observed)}V${BOTTOM}H${x(points[0].at_ms)}Z` }),
    ...bars,
    svg("path", { class: "forecast", d: `M${line((one) => one.forecast ?? one.observed)}` }),
    svg("path", { class: "workers", d: steps }),
    ...marks,
  ];
  const now = points.at(-1);
  const summary = now ? `${name}: load ${now.observed}, ${count(now.ready, "worker set")} now, ${count(changes.length, "change")}` : name;
  return [
    svg("svg", { viewBox: `0 0 ${width} ${HEIGHT}`, role: "img", "aria-label": summary }, grid, times, drawn || []),
    el("ul", { class: "legend" }, legend("observed", "load, in busy slots"), legend("forecast", "its forecast"), legend("workers", "worker sets"), legend("waited", "waiting time (right)")),
    el("ul", { class: "changes", "aria-label": "Changes" }, changes.reverse().map((one) => el("li", {}, el("time", {}, moment(one.at_ms)), ` ${story(one)}`))),
  ];
}

function legend(name, text) {
  const sample = name === "waited" ? svg("rect", { class: name, width: 24, height: 10 }) : svg("path", { class: name, d: "M0 5H24" });
  return el("li", {}, svg("svg", { viewBox: "0 0 24 10", "aria-hidden": "true" }, sample), text);
}

// If this fails, the next look tries again, and says why.
select.addEventListener("change", () => ((isChosen = true), showChart().catch(() => {})));
