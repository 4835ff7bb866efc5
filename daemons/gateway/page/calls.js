// The forms that call the functions of one module, and their last answers with receipts.

import { finish, submit } from "./api.js";
import { el, list, pending, span, time } from "./dom.js";
import { lieNote } from "./lies.js";
import { shortReceipt, verified } from "./receipt.js";

const ANSWERS = 3;

/** The types of a function's operands; `null` for a function of bytes. */
function operands(signature) {
  const types = signature.slice(1, signature.indexOf(")")).split(", ").filter(Boolean);
  return types[0] === "bytes" ? null : types;
}

export class Calls {
  #forms = el("div", { class: "calls", "data-needs": "call" });
  #answers = el("ol", { class: "answers", "aria-live": "polite" });
  #ended;

  element = el(
    "div",
    {},
    this.#forms,
    el("p", { class: "quiet", "data-lacks": "call" }, "Calls need a token with the scope submit."),
    this.#answers,
  );

  /** `ended` is told of the end of each call. */
  constructor(ended) {
    this.#ended = ended;
  }

  /** Offers a form for each name and signature. What was typed stays in those that a new version still has. */
  show(functions) {
    list(this.#forms, functions, String, ([name, signature]) => this.#form(name, signature));
  }

  #form(name, signature) {
    const types = operands(signature);
    const number = (type, at) => el("input", { "aria-label": `Operand ${at + 1}`, placeholder: type, required: true, autocomplete: "off" });
    const onkeydown = (event) => {
      if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
      event.preventDefault();
      form.requestSubmit();
    };
    const text = () => el("textarea", { "aria-label": "Input", placeholder: "input", rows: 1, spellcheck: "false", onkeydown });
    const fields = types?.map(number) ?? [text()];
    const names = types?.map((_, at) => String.fromCharCode(97 + at)) ?? ["input"];
    const onsubmit = (event) => {
      event.preventDefault();
      this.#call(name, Object.fromEntries(names.map((name, at) => [name, fields[at].value])));
    };
    const form = el(
      "form",
      { "aria-label": name, onsubmit },
      el("code", { title: signature }, name),
      el("div", { class: "operands" }, fields),
      el("button", { type: "submit", class: "main" }, "Call"),
    );
    return form;
  }

  async #call(name, parameters) {
    const asked = Object.values(parameters).join(" ");
    const title = el("p", { class: "asked" }, time(Date.now()), " ", el("code", {}, `${name} ${asked.length > 80 ? `${asked.slice(0, 80)}…` : asked}`));
    const entry = el("li", {}, title, pending("Calling…"));
    this.#answers.prepend(entry);
    while (this.#answers.children.length > ANSWERS) this.#answers.lastChild.remove();
    let id;
    try {
      const done = await finish(await submit({ expression: `${name}(${Object.keys(parameters).join(", ")})`, parameters }));
      id = done.id;
      title.append(el("small", {}, ` ${span(done.elapsed_ms)}`));
      entry.replaceChildren(title, el("output", {}, done.result ?? `0x${done.result_hex}`));
    } catch (error) {
      id = error.id;
      entry.dataset.status = "failed";
      entry.replaceChildren(title, el("p", { class: "error" }, error.message));
      if (error.log) entry.append(el("pre", {}, error.log));
    }
    if (!id) return;
    entry.append(lieNote(id));
    this.#ended();
    // The replicas sign a function's refusal, too.
    const proven = await verified(id);
    if (proven?.signatures.length) entry.append(shortReceipt(id, proven));
    else if (!entry.dataset.status) entry.append(el("p", { class: "caption" }, "It has no receipt, because no replicas took part."));
  }
}
