// Draws the operations of an expression: a row for each wave, and lines from operands to the operations that use them.

import { count, el, setText, span, svg } from "./dom.js";
import { hasLied } from "./lies.js";

/** The most operations that are drawn. More would be a carpet. */
const DRAWN = 64;

/** Most expressions take milliseconds. They are played in this time, so that one can follow. */
const PLAYED_MS = 1600;

const SYMBOLS = { add: "+", sub: "−", mul: "×", div: "÷", pow: "^" };

const short = (text) => (text.length > 14 ? `${text.slice(0, 13)}…` : text);

const operandsOf = (node) => (node.operands ?? [node.left, node.right]).filter(Boolean);

export class Graph {
  /** Draws the graph of a request as `/v1/expressions/{id}/graph` describes it, with all operations waiting. */
  constructor(parent, graph, request) {
    this.request = request;
    this.plan = graph;
    this.nodes = new Map();
    this.timers = [];
    this.chosen = null;
    const { nodes, waves } = graph;
    const operations = `${count(nodes.length, "operation")} in ${count(waves.length, "wave")}, up to ${graph.width} at once`;
    this.caption = el("p", { class: "caption" }, operations);
    this.detail = el("div", { class: "detail", "aria-live": "polite" });
    if (nodes.length === 0 || nodes.length > DRAWN) {
      parent.replaceChildren(...(nodes.length ? [this.caption] : []));
      return;
    }
    this.lines = svg("svg", { "aria-hidden": "true" });
    const byNumber = new Map(nodes.map((node) => [node.id, node]));
    const rows = waves.map((wave) => {
      const row = wave.map((id) => byNumber.get(id)).sort((a, b) => a.position - b.position);
      return el("li", {}, row.map((node) => this.#box(node)));
    });
    this.box = el("div", { class: "waves" }, this.lines, el("ol", { "aria-label": operations }, rows));
    parent.replaceChildren(this.caption, el("div", { class: "scroll" }, this.box), this.detail);
    new ResizeObserver(() => this.#connect()).observe(this.box);
  }

  #box(node) {
    const parts = ["what", "result", "where"].map((name) => el("span", { class: name }));
    const box = el("button", { type: "button", class: "node", "data-state": "waiting", "aria-pressed": "false" }, parts);
    box.addEventListener("click", () => this.#choose(node.id));
    this.nodes.set(node.id, { node, box, parts });
    setText(parts[0], this.#written(node));
    return box;
  }

  /** The operation as people write it. Results of other operations appear when they are known. */
  #written(node) {
    const operand = (of) => {
      if (of.node === undefined) return short(of.value ?? of.parameter ?? JSON.stringify(of.text));
      return short(this.signatures?.[of.node]?.result ?? "…");
    };
    const operands = operandsOf(node).map(operand);
    const symbol = SYMBOLS[node.function];
    return symbol ? operands.join(` ${symbol} `) : `${node.function}(${operands.join(", ")})`;
  }

  /** Draws the lines between the boxes, wherever the browser has put them. */
  #connect() {
    const base = this.box.getBoundingClientRect();
    this.lines.setAttribute("viewBox", `0 0 ${base.width} ${base.height}`);
    const place = (id) => this.nodes.get(id).box.getBoundingClientRect();
    const lines = this.plan.nodes.flatMap((node) => {
      const to = place(node.id);
      const operands = operandsOf(node).filter((operand) => operand.node !== undefined);
      return operands.map((operand) => {
        const from = place(operand.node);
        const [x1, y1] = [from.left + from.width / 2 - base.left, from.bottom - base.top];
        const [x2, y2] = [to.left + to.width / 2 - base.left, to.top - base.top];
        const bend = (y2 - y1) / 2;
        return svg("path", { d: `M${x1} ${y1}C${x1} ${y1 + bend} ${x2} ${y2 - bend} ${x2} ${y2}` });
      });
    });
    this.lines.replaceChildren(...lines);
  }

  /** Shows how far a request is that still runs. */
  progress(timeline) {
    this.isLive = true;
    if (!this.box) return;
    this.runs = new Map(timeline.map((run) => [run.node, run]));
    for (const { node, box } of this.nodes.values()) {
      const run = this.runs.get(node.id);
      if (run) this.#end(run);
      else if (operandsOf(node).every((of) => of.node === undefined || this.runs.has(of.node))) box.dataset.state = "running";
    }
  }

  /** Lights up the operations in the order in which they ran, and marks the one that failed. */
  play(timeline, signatures, failedAt) {
    this.signatures = signatures;
    this.runs = new Map(timeline.map((run) => [run.node, run]));
    if (!this.box) return;
    const first = Math.min(...timeline.map((run) => run.start_ms));
    const last = Math.max(...timeline.map((run) => run.end_ms));
    const slower = Math.max(1, PLAYED_MS / Math.max(last - first, 0.1));
    // Who has watched it need not see it again.
    const isStill = this.isLive || matchMedia("(prefers-reduced-motion: reduce)").matches || timeline.length === 0;
    const at = (ms, change) => {
      if (isStill) change();
      else this.timers.push(setTimeout(change, (ms - first) * slower));
    };
    for (const run of timeline) {
      at(run.start_ms, () => this.#begin(run));
      at(run.end_ms, () => this.#end(run, failedAt));
    }
    for (const { node, box } of this.nodes.values()) {
      if (!this.runs.has(node.id)) box.dataset.state = node.position === failedAt ? "failed" : "waiting";
    }
    if (!isStill && slower > 2) {
      this.caption.append(el("span", { class: "quiet" }, `, played ${Math.round(slower)} times slower than it ran`));
    }
  }

  #begin({ node: id, set }) {
    const { box, node, parts } = this.nodes.get(id);
    box.dataset.state = "running";
    setText(parts[0], this.#written(node));
    setText(parts[2], set);
  }

  #end(run, failedAt) {
    this.#begin(run);
    const { box, node, parts } = this.nodes.get(run.node);
    box.dataset.state = node.position === failedAt ? "failed" : "done";
    const result = this.signatures?.[run.node]?.result;
    if (result !== undefined) setText(parts[1], `= ${short(result)}`);
    setText(parts[2], `${run.set} · ${span(run.end_ms - run.start_ms)}`);
  }

  /** Forgets what was not played yet. */
  stop() {
    this.timers.forEach(clearTimeout);
  }

  #choose(id) {
    this.chosen = this.chosen === id ? null : id;
    for (const [other, { box }] of this.nodes) box.setAttribute("aria-pressed", String(other === this.chosen));
    this.retell();
  }

  /** Tells the story of the chosen operation, if it is another one than before. */
  retell() {
    const story = this.chosen === null ? [] : this.#story(this.chosen);
    if (story.map((part) => part.textContent).join("") !== this.detail.textContent) this.detail.replaceChildren(...story);
  }

  /** Who executed an operation, and who signed its result. */
  #story(id) {
    const [run, signed] = [this.runs?.get(id), this.signatures?.[id]];
    const what = this.#written(this.nodes.get(id).node);
    if (!run) return [el("p", {}, `${what} has not run.`)];
    const took = `It took ${span(run.end_ms - run.start_ms)}, ${span(run.start_ms)} after the request arrived.`;
    const story = [el("p", {}, el("strong", {}, signed ? `${what} = ${signed.result}` : what), ` ran on ${run.set}. ${took}`)];
    if (signed) {
      const dots = Array.from({ length: signed.of }, (_, index) => {
        if (signed.replicas.includes(index)) return el("li", { class: "signed" }, `replica ${index} signed`);
        if (hasLied(this.request, run.set, index)) return el("li", { class: "lied" }, `replica ${index} lied and was outvoted`);
        return el("li", {}, `replica ${index} is not in the receipt`);
      });
      story.push(el("ul", { class: "signers" }, dots));
    }
    return story;
  }
}
