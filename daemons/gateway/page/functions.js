// The deployed functions: a form for each, with its last answers, its log and its state.

import { call, finish, persist } from "./api.js";
import { byId, count, el, list, setText, span } from "./dom.js";

/** The most functions that are listed at once. A filter finds the others. */
const SHOWN = 30;
const ANSWERS = 5;
const LOG_ENTRIES = 20;
const STATE_ENTRIES = 20;

let deployed = [];
let wanted = "";

const current = ({ current, versions }) => versions.find((version) => version.version === current) ?? versions.at(-1);

/** The functions of a module as requests call them, such as `account.open`, with their signatures. */
export function functionsOf(deployed) {
  const { signature, functions = [] } = current(deployed);
  const called = ({ name, signature }) => [name === "_start" ? deployed.name : `${deployed.name}.${name}`, signature];
  return functions.length ? functions.map(called) : [[deployed.name, signature]];
}

/** The types of a function's operands; `null` for a function of bytes. */
function operands(signature) {
  const types = signature.slice(1, signature.indexOf(")")).split(", ").filter(Boolean);
  return types[0] === "bytes" ? null : types;
}

/** Shows the functions, as `/v1/functions` lists them. */
export function showFunctions(functions) {
  deployed = functions;
  draw();
}

function draw() {
  const box = byId("function-list");
  const fitting = deployed.filter(({ name }) => name.includes(wanted));
  const some = fitting.slice(0, SHOWN);
  const items = some.map((one) => ({ ...one, key: functionsOf(one).join() }));
  if (deployed.length === 0) items.unshift({ key: "none", create: howTo });
  if (deployed.length > SHOWN) items.unshift({ key: "filter", create: filter });
  if (fitting.length > some.length) items.push({ key: "more", create: () => el("p", { class: "quiet" }) });
  list(
    box,
    items,
    (item) => item.key,
    (item) => item.create?.() ?? newFunction(item),
    (element, item) => {
      if (item.key === "more") setText(element, `${count(fitting.length - some.length, "more function")}; type a part of the name.`);
    },
  );
}

function howTo() {
  return el(
    "p",
    { class: "quiet" },
    "None yet. ",
    el("code", {}, "quorate deploy price.wasm"),
    " deploys a WebAssembly module, and its functions appear here and in expressions.",
  );
}

function filter() {
  const input = el("input", { type: "search", autocomplete: "off" });
  input.addEventListener("input", () => ((wanted = input.value.trim()), draw()));
  return el("label", { class: "row" }, `Find one of ${deployed.length} functions`, input);
}

function newFunction(one) {
  const { functions, version } = current(one);
  const answers = el("ol", { class: "answers", "aria-live": "polite" });
  const log = el("pre", { class: "log" }, "…");
  const state = functions && el("table", { class: "state" });
  const refresh = () => (showLog(one.name, log), state && showState(one.name, state));
  const named = functionsOf(one);
  const details = el(
    "details",
    { class: "function" },
    el("summary", {}, el("strong", {}, one.name), functions ? " keeps state" : ` ${named[0][1]}`, el("small", {}, ` version ${version}`)),
    named.map(([name, signature]) => [functions && el("h4", {}, name), newForm(name, signature, answers, refresh)]).flat(),
    answers,
    state && [el("h4", {}, "State"), state],
    el("h4", {}, "Log"),
    log,
  );
  details.addEventListener("toggle", () => details.open && refresh());
  return details;
}

/** A form that calls a function, and writes its answer at the top of a list. */
function newForm(name, signature, answers, called) {
  const types = operands(signature);
  const fields = types
    ? types.map((type, at) => el("label", {}, `${at + 1}. `, el("input", { placeholder: type, required: true, autocomplete: "off" })))
    : [el("label", {}, "Input", el("textarea", { rows: 3 }))];
  const form = el("form", {}, el("div", { class: "fields" }, fields), el("button", { type: "submit", class: "main" }, "Call"));
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const values = [...form.querySelectorAll("input, textarea")].map((input) => input.value);
    const entry = el("li", {}, "Computing…");
    answers.prepend(entry);
    while (answers.children.length > ANSWERS) answers.lastChild.remove();
    await answerWith(entry, name, types ? JSON.stringify(values) : values[0], values);
    called();
  });
  return form;
}

/** Calls a function, and writes its answer into an entry. */
async function answerWith(entry, name, body, values) {
  const began = performance.now();
  const asked = values.join(", ");
  const shown = asked.length > 60 ? `${asked.slice(0, 60)}…` : asked;
  try {
    const path = `v1/functions/${encodeURIComponent(name)}?wait=20`;
    let result = await persist(path, { method: "POST", body, wait: 20, raw: true });
    if (result.status === "accepted") {
      const done = await finish(result);
      result = done.result ?? done.result_hex;
    }
    entry.replaceChildren(`${name}(${shown}) = `, el("output", {}, result), el("small", {}, ` ${span(performance.now() - began)}`));
  } catch (error) {
    entry.replaceChildren(`${name}(${shown}): `, el("span", { class: "error" }, error.message));
    if (error.log) entry.append(el("pre", {}, error.log));
  }
}

/** Shows the first entries that a function keeps. */
async function showState(name, table) {
  try {
    const { entries, count: all } = await call(`v1/functions/${encodeURIComponent(name)}/state`);
    const row = (one) => el("tr", {}, el("th", { scope: "row" }, one.key ?? one.key_hex), el("td", {}, one.value ?? one.value_hex));
    const some = entries.slice(0, STATE_ENTRIES);
    table.replaceChildren(el("caption", {}, `${some.length} of ${all} entries`), ...some.map(row));
  } catch (error) {
    table.replaceChildren(el("caption", {}, error.message));
  }
}

async function showLog(name, log) {
  try {
    const { entries } = await call(`v1/functions/${encodeURIComponent(name)}/logs`);
    const shown = ({ text, left_out }) => (left_out ? `(calls whose log is missing: ${left_out})\n` : text);
    setText(log, entries.slice(-LOG_ENTRIES).map(shown).join("") || "It has written nothing.");
  } catch (error) {
    setText(log, error.message);
  }
}
