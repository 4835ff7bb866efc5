// The form in which a visitor computes an expression: parameters and functions while typing, and the answer with its
// graph and its receipt.

import { finish, persist, submit } from "./api.js";
import { byId, count, el, pending, span } from "./dom.js";
import { functionsOf } from "./functions.js";
import { Graph } from "./graph.js";
import { lieNote } from "./lies.js";
import { fullReceipt, verified } from "./receipt.js";

/** Functions that are called by name. The operators need no explanation. */
const BUILT_IN = [
  ["min", "min(a, b, …)"],
  ["max", "max(a, b, …)"],
  ["abs", "abs(a)"],
  ["floor", "floor(a)"],
  ["ceil", "ceil(a)"],
  ["round", "round(a)"],
];

const OFFERED = 8;
/** The name of a parameter, or of a function such as `min` or `account.open`. */
const NAME = /[\p{L}\p{M}_][\p{L}\p{M}\p{N}_]*(?:\.[\p{L}\p{M}\p{N}_]*)?/u;

const [field, answer, graphBox, suggestions] = ["expression", "answer", "graph", "suggestions"].map(byId);
let deployed = [];
let graph = null;
/** The number of the latest request. Answers to earlier ones are not shown any more. */
let latest = 0;

/** Tells which functions are deployed. */
export function know(functions) {
  const form = ([name, signature]) => [name, signature.startsWith("(bytes)") ? `${name}("…")` : `${name}${signature}`];
  deployed = functions.flatMap(functionsOf).map(form);
}

/** The names in an expression that need a value, in order. */
export function namesIn(text) {
  const token = new RegExp(`"(?:[^"\\\\]|\\\\.)*"?|\\d[\\d.]*(?:[eE][+-]?\\d+)?|(${NAME.source})(\\s*\\()?`, "gu");
  const names = [...text.matchAll(token)].filter(([, name, called]) => name && !called).map(([, name]) => name);
  return [...new Set(names)];
}

/** Offers a field for each name, and keeps the values of those that stay. */
function offerParameters() {
  const box = byId("parameters");
  const known = new Map([...box.querySelectorAll("input")].map((input) => [input.name, input.parentElement]));
  const fields = namesIn(field.value).map((name) => {
    const input = () => el("input", { name, placeholder: "2, 1/3 or a text", autocomplete: "off", required: true });
    return known.get(name) ?? el("label", {}, `${name} = `, input());
  });
  if (fields.length !== box.children.length || fields.some((label, at) => label !== box.children[at])) {
    box.replaceChildren(...fields);
  }
}

/** The name that is being typed before the cursor. */
function typed() {
  const before = field.value.slice(0, field.selectionStart);
  return before.match(new RegExp(`${NAME.source}$`, "u"))?.[0] ?? "";
}

function offerFunctions() {
  const word = typed();
  const all = [...BUILT_IN, ...deployed];
  const fitting = word ? all.filter(([name]) => name.startsWith(word) && name !== word).slice(0, OFFERED) : [];
  const option = ([name, form], at) => {
    // The field keeps the focus.
    const take = (event) => (event.preventDefault(), complete(name));
    return el("li", { role: "option", id: `suggestion-${at}`, "aria-selected": "false", "data-name": name, onpointerdown: take }, form);
  };
  suggestions.replaceChildren(...fitting.map(option));
  select(-1);
}

function select(at) {
  const options = [...suggestions.children];
  options.forEach((option, index) => option.setAttribute("aria-selected", String(index === at)));
  suggestions.hidden = options.length === 0;
  field.setAttribute("aria-expanded", String(options.length > 0));
  if (at >= 0) field.setAttribute("aria-activedescendant", options[at].id);
  else field.removeAttribute("aria-activedescendant");
}

function complete(name) {
  const end = field.selectionStart;
  field.setRangeText(`${name}(`, end - typed().length, end, "end");
  close();
  offerParameters();
}

function close() {
  suggestions.replaceChildren();
  select(-1);
}

function onKey(event) {
  const options = [...suggestions.children];
  if (options.length === 0) return;
  const at = options.findIndex((option) => option.getAttribute("aria-selected") === "true");
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step) select((at + step + options.length + (at < 0 && step < 0 ? 1 : 0)) % options.length);
  else if (event.key === "Escape") close();
  else if (event.key === "Tab" || (event.key === "Enter" && at >= 0)) complete(options[Math.max(at, 0)].dataset.name);
  else return;
  event.preventDefault();
}

/** Submits the expression, and shows what becomes of it. */
async function compute() {
  close();
  const request = ++latest;
  const isLatest = () => request === latest;
  const expression = field.value;
  const inputs = [...byId("parameters").querySelectorAll("input")];
  const parameters = Object.fromEntries(inputs.map((input) => [input.name, input.value]));
  graph?.stop();
  graph = null;
  graphBox.replaceChildren();
  answer.replaceChildren(pending("Computing…"));
  try {
    let done = await submit({ expression, parameters });
    if (isLatest() && done.status === "accepted") {
      const stored = "Accepted and stored. It will be answered even if something fails now…";
      answer.replaceChildren(pending(stored));
      graph = await draw(done.id);
      done = await finish(done, (timeline) => (graph?.progress(timeline), isLatest()));
    }
    if (isLatest()) await showResult(done, isLatest);
  } catch (error) {
    if (isLatest()) await showError(error, expression, isLatest);
  }
}

/** Draws the graph of a request; `null` if it is too large. */
async function draw(id) {
  const plan = await persist(`v1/expressions/${id}/graph`).catch(() => null);
  return plan && new Graph(graphBox, plan, id);
}

async function showResult(done, isLatest) {
  const result = done.result ?? `0x${done.result_hex}`;
  const facts = el("p", {}, `${count(done.nodes, "operation")}, ${span(done.elapsed_ms)}`);
  answer.replaceChildren(el("p", { class: "result" }, el("span", { class: "equals" }, "= "), result), facts, lieNote(done.id));
  const [drawn, proven] = await Promise.all([graph ?? draw(done.id), verified(done.id)]);
  if (!isLatest()) return;
  graph = drawn;
  graph?.play(done.timeline ?? [], proven?.signatures);
  if (!proven) {
    if (done.nodes > 0) facts.append(". Functions without replicas took part, so nobody has signed it.");
  } else if (proven.operations > 0) {
    answer.append(fullReceipt(done.id, proven));
  }
}

/** Lets the graph say what has become known about its replicas since. */
export function retell() {
  graph?.retell();
}

async function showError(error, expression, isLatest) {
  answer.replaceChildren(el("p", { class: "error", role: "alert" }, error.message));
  if (error.span) answer.append(marked(expression, error.span));
  if (error.log) answer.append(el("pre", {}, error.log));
  if (!error.id) return;
  answer.append(lieNote(error.id));
  const [drawn, request] = await Promise.all([
    graph ?? draw(error.id),
    persist(`v1/expressions/${error.id}?timeline=true`).catch(() => null),
  ]);
  if (!isLatest()) return;
  graph = drawn;
  graph?.play(request?.timeline ?? [], undefined, error.span?.[0]);
}

/** The expression with its wrong part marked. The span counts bytes. */
function marked(expression, [start, end]) {
  const bytes = new TextEncoder().encode(expression);
  const part = (from, to) => new TextDecoder().decode(bytes.slice(from, to));
  const wrong = el("mark", {}, part(start, end) || "␣");
  return el("p", { class: "marked" }, part(Math.max(0, start - 60), start), wrong, part(end, end + 60));
}

export function start() {
  byId("expression-form").addEventListener("submit", (event) => (event.preventDefault(), compute()));
  field.addEventListener("input", () => (offerParameters(), offerFunctions()));
  field.addEventListener("keydown", onKey);
  field.addEventListener("blur", close);
  for (const example of document.querySelectorAll(".example")) {
    example.addEventListener("click", () => {
      field.value = example.textContent;
      offerParameters();
      const empty = [...byId("parameters").querySelectorAll("input")].filter((input) => !input.value);
      empty.forEach((input, at) => (input.value = ["7", "1/3"][at] ?? "1"));
      compute();
    });
  }
  offerParameters();
}
