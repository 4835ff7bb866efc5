// What one function wrote to its log, newest first.

import { call } from "./api.js";
import { count, el, setText, time } from "./dom.js";

const ENTRIES = 50;

function entry({ at_ms, version, request, text, left_out }) {
  const said = left_out ? el("span", { class: "quiet" }, `The logs of ${count(left_out, "call")} were left out.`) : el("samp", {}, text);
  return el("li", {}, el("span", { title: `request ${request}` }, time(at_ms), el("small", {}, ` v${version}`)), said);
}

export class Log {
  #path;
  #after = 0;
  #isReading = false;
  #entries = el("ol", { class: "log", hidden: true, tabindex: 0, "aria-label": "Log" });
  #note = el("p", { class: "caption" });

  element = el("div", {}, el("h4", {}, "Log"), this.#entries, this.#note);

  constructor(name) {
    this.#path = `v1/functions/${encodeURIComponent(name)}/logs`;
  }

  /** Reads the whole log next time, because another platform may have this address now. */
  rewind() {
    this.#after = 0;
  }

  /** Adds what is new. */
  async refresh() {
    if (this.#isReading) return;
    this.#isReading = true;
    try {
      const after = this.#after;
      const { entries, next } = await call(`${this.#path}?after=${after}`);
      if (after !== this.#after) return;
      if (after === 0) this.#entries.replaceChildren();
      this.#after = next;
      this.#entries.prepend(...entries.slice(-ENTRIES).reverse().map(entry));
      while (this.#entries.children.length > ENTRIES) this.#entries.lastChild.remove();
      this.#entries.hidden = this.#entries.children.length === 0;
      setText(this.#note, this.#entries.hidden ? "It has written nothing." : "");
    } catch (error) {
      setText(this.#note, `The log can't be read now: ${error.message}`);
    } finally {
      this.#isReading = false;
    }
  }
}
