// The calls, errors, latency and fuel of one function, as four charts.
// @ts-check

import { call } from "./api.js";
import { el, moment, setText, span, svg } from "./dom.js";

/**
 * @typedef {Record<"at_ms" | "calls" | "errors" | "latency_ms" | "latency_max_ms" | "fuel" | "fuel_max", number>} Step
 * @typedef {{ now_ms: number, step_ms: number, complete: boolean, steps: Step[] }} Figures
 * @typedef {object} Chart
 * @property {string} name
 * @property {(step: Step) => number} value The height of a bar.
 * @property {(step: Step) => number} [peak] The height of a pale bar behind it.
 * @property {(value: number) => string} format
 * @property {(step: Step) => string} text What it says about a bar, or about all of them.
 */

const BARS = 30;
/** The time between two readings, unless the page knows of new calls. */
const EVERY_MS = 5000;

const exact = new Intl.NumberFormat("en").format;
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format;
const percent = new Intl.NumberFormat("en", { style: "percent", maximumSignificantDigits: 3 }).format;

/** @type {(name: string, sum: keyof Step, most: keyof Step, format: Chart["format"]) => Chart} */
const perCall = (name, sum, most, format) => ({
  name,
  format,
  value: (step) => step[sum] / step.calls,
  peak: (step) => step[most],
  text: (step) => `mean ${format(step[sum] / step.calls)}, max ${format(step[most])}`,
});

/** @type {Chart[]} */
const CHARTS = [
  { name: "Calls", format: short, value: (step) => step.calls, text: (step) => exact(step.calls) },
  { name: "Errors", format: short, value: (step) => step.errors, text: ({ errors, calls }) => `${exact(errors)} (${percent(errors / calls)})` },
  perCall("Latency", "latency_ms", "latency_max_ms", span),
  perCall("Fuel", "fuel", "fuel_max", short),
];

/** @type {(a: Step, b: Step) => Step} */
const merge = (a, b) => ({
  at_ms: a.at_ms,
  calls: a.calls + b.calls,
  errors: a.errors + b.errors,
  latency_ms: a.latency_ms + b.latency_ms,
  latency_max_ms: Math.max(a.latency_max_ms, b.latency_max_ms),
  fuel: a.fuel + b.fuel,
  fuel_max: Math.max(a.fuel_max, b.fuel_max),
});

/**
 * Divides the time since the first step into bars. One without calls is `null`.
 * @param {Figures} figures
 */
function divide({ now_ms, step_ms, steps }) {
  const ends = now_ms - (now_ms % step_ms) + step_ms;
  const barMs = Math.ceil((ends - steps[0].at_ms) / BARS / step_ms) * step_ms;
  const begins = ends - BARS * barMs;
  const bars = Array.from({ length: BARS }, (_, at) => {
    const own = steps.filter((step) => Math.floor((step.at_ms - begins) / barMs) === at);
    return own.length > 0 ? own.reduce(merge) : null;
  });
  return { bars, barMs };
}

/** @type {(chart: Chart, bars: (Step | null)[], total: Step, ms: number) => Element} */
function draw({ name, value, peak = value, format, text }, bars, total, ms) {
  const most = Math.max(...bars.map((bar) => (bar ? peak(bar) : 0)));
  /** @type {(kind: string, at: number, size: number) => Element} */
  const rect = (kind, at, size) => {
    // A single error among many must still be visible.
    const height = size && Math.max(2, (100 * size) / most);
    return svg("rect", { class: kind, x: at + 0.1, width: 0.8, y: 100 - height, height });
  };
  const drawn = bars.map(
    (bar, at) => bar && svg("g", {}, svg("title", {}, `${moment(bar.at_ms)}: ${text(bar)}`), rect("peak", at, peak(bar)), rect("value", at, value(bar))),
  );
  return el(
    "figure",
    { "data-kind": name },
    el("figcaption", {}, el("strong", {}, name), ` ${text(total)}`),
    el("small", { class: "scale" }, format(most || 1)),
    svg("svg", { viewBox: `0 0 ${BARS} 100`, preserveAspectRatio: "none", role: "img", "aria-label": `${name}: ${text(total)}` }, drawn),
    el("small", { class: "times" }, el("span", {}, `${ms / 60_000} min ago`), el("span", {}, "now")),
  );
}

export class Usage {
  #path;
  #staleAt = 0;
  #isReading = false;
  #charts = el("div", { class: "usage" });
  #note = el("p", { class: "caption" });

  element = el("div", {}, el("h4", {}, "Usage"), this.#charts, this.#note);

  /** @param {string} name */
  constructor(name) {
    this.#path = `v1/functions/${encodeURIComponent(name)}/usage`;
  }

  /** Notes that there may have been calls. */
  touch() {
    this.#staleAt = 0;
  }

  async refresh() {
    if (this.#isReading || performance.now() < this.#staleAt) return;
    this.#isReading = true;
    this.#staleAt = performance.now() + EVERY_MS;
    try {
      this.#show(await call(this.#path));
    } catch (error) {
      setText(this.#note, `The usage can't be read now: ${error instanceof Error ? error.message : error}`);
    } finally {
      this.#isReading = false;
    }
  }

  /** @param {Figures} figures */
  #show(figures) {
    const gap = figures.complete ? "" : " The calls of a scheduler that does not respond are missing.";
    if (figures.steps.length === 0) {
      this.#charts.replaceChildren();
      setText(this.#note, `No call was counted in the last hour.${gap}`);
      return;
    }
    const { bars, barMs } = divide(figures);
    this.#charts.replaceChildren(...CHARTS.map((chart) => draw(chart, bars, figures.steps.reduce(merge), BARS * barMs)));
    setText(this.#note, `Each bar stands for ${barMs / 1000} s. Latency and fuel are per call, with the maximum as a pale bar.${gap}`);
  }
}
