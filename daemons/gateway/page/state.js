// What one module keeps: its entries, by prefix and in pages, and its alarms.
//
// The page reads a state only when it may have changed. Otherwise its own reads would expose a Byzantine
// replica before the visitor's call does, and would keep the function awake.

import { call } from "./api.js";
import { bytes, count, el, list, setText, table, time } from "./dom.js";

const PAGE = 10;
const ALARMS = 5;
/** The most characters that are shown of a value. */
const VALUE_MAX = 2000;

const hexOf = ({ key, key_hex }) =>
  key_hex ?? Array.from(new TextEncoder().encode(key), (byte) => byte.toString(16).padStart(2, "0")).join("");

const short = (text) => (text.length > VALUE_MAX ? `${text.slice(0, VALUE_MAX)}…` : text);

export class State {
  #path;
  #prefix = el("input", { type: "search", "aria-label": "Keys that begin with", placeholder: "Keys that begin with…", autocomplete: "off" });
  #entries = table("state", "Key", "Value");
  #caption = el("span", { class: "caption", role: "status" }, "Reading…");
  #previous = el("button", { type: "button", hidden: true, onclick: () => this.#turn(this.#pages.slice(0, -1)) }, "Previous");
  #next = el("button", { type: "button", hidden: true, onclick: () => this.#turn([...this.#pages, this.#following]) }, "Next");
  /** Nothing tells of a message that has arrived, nor of any call if the token can't see the requests. */
  #again = el("button", { type: "button", class: "small", "aria-label": "Refresh the state", onclick: () => this.#turn(this.#pages) }, "Refresh");
  #alarms = el("div", { class: "alarms" });
  /** Where each page after the first begins, up to the one that is shown, and where the following one does. */
  #pages = [];
  #following;
  /** The number of the latest reading. Answers to earlier ones are not shown any more. */
  #latest = 0;
  #readings = 0;
  /** From when on what is shown may be wrong. Reading costs the replicas work, so it is not repeated without a reason. */
  #staleAt = 0;

  element = el(
    "div",
    {},
    el("h4", {}, "State"),
    el("form", { role: "search", onsubmit: (event) => (event.preventDefault(), this.#turn([])) }, this.#prefix),
    this.#entries,
    el("p", { class: "row pager" }, this.#caption, this.#previous, this.#next, this.#again),
    this.#alarms,
  );

  constructor(name) {
    this.#path = `v1/functions/${encodeURIComponent(name)}`;
    this.#entries.hidden = true;
    this.#prefix.addEventListener("input", () => this.#turn([]));
  }

  /** Notes that the state may have changed. */
  touch() {
    this.#staleAt = 0;
  }

  /** Reads the state again if it may have changed. */
  refresh() {
    if (this.#readings === 0 && Date.now() >= this.#staleAt) this.#turn(this.#pages);
  }

  async #turn(pages) {
    const reading = ++this.#latest;
    const prefix = this.#prefix.value;
    this.#staleAt = Infinity;
    this.#readings += 1;
    try {
      const [part, alarms] = await Promise.all([this.#read(prefix, pages.at(-1)), this.#readAlarms()]);
      if (reading !== this.#latest) return;
      // All entries of this page were deleted.
      if (part.entries.length === 0 && pages.length > 0) return await this.#turn(pages.slice(0, -1));
      this.#pages = pages;
      this.#show(part, prefix);
      this.#showAlarms(alarms);
    } catch (error) {
      if (reading !== this.#latest) return;
      setText(this.#caption, `The state can't be read now: ${error.message}`);
      this.touch();
    } finally {
      this.#readings -= 1;
    }
  }

  /** The entries of a page, and at least one more if there is one. */
  async #read(prefix, from) {
    const entries = [];
    for (;;) {
      const part = await call(`${this.#path}/state?${new URLSearchParams({ prefix, ...(from && { from }) })}`, { wait: 45 });
      entries.push(...part.entries.slice(0, PAGE + 1));
      from = part.next;
      if (!from || entries.length > PAGE) return { ...part, entries };
    }
  }

  #readAlarms() {
    return call(`${this.#path}/alarms`, { wait: 45 }).catch((error) => {
      if (error.status !== 404) throw error;
      return { count: 0, alarms: [] };
    });
  }

  #show({ entries, count: all, bytes: size }, prefix) {
    const shown = entries.slice(0, PAGE);
    const row = (one) => el("tr", {}, el("th", { scope: "row" }, one.key ?? `0x${one.key_hex}`), el("td", {}, el("div")));
    const update = (row, one) => setText(row.lastChild.firstChild, short(one.value ?? `0x${one.value_hex}`));
    list(this.#entries.tBodies[0], shown, hexOf, row, update);
    this.#entries.hidden = shown.length === 0;
    // The smallest key behind the last one has another zero at its end.
    this.#following = entries.length > PAGE && `${hexOf(shown.at(-1))}00`;
    this.#previous.disabled = this.#pages.length === 0;
    this.#next.disabled = !this.#following;
    this.#previous.hidden = this.#next.hidden = this.#previous.disabled && this.#next.disabled;
    const first = this.#pages.length * PAGE;
    const range = `${first + 1} to ${first + shown.length}`;
    const total = `${all} ${all === 1 ? "entry" : "entries"}, ${bytes(size)}`;
    const found = shown.length ? `Matches ${range}` : "No key begins like this";
    const plain = this.#next.hidden ? total : `${range} of ${total}`;
    setText(this.#caption, all === 0 ? "It keeps nothing yet." : prefix ? `${found}; ${total} in all` : plain);
  }

  #showAlarms({ count: all, alarms, can_ring: canRing, failures = 0, failed = [] }) {
    // An alarm changes the state without a request to the gateway.
    if (all > 0 && canRing) this.#staleAt = Math.min(this.#staleAt, alarms[0].at_ms);
    const part = (title, total, listed, others, ...more) => {
      if (total === 0) return [];
      const shown = table("state", "Name", "Due", ...more);
      const row = ({ name, at_ms, detail }) =>
        el("tr", {}, el("th", { scope: "row" }, name), el("td", {}, time(at_ms)), more.map(() => el("td", {}, detail)));
      shown.tBodies[0].append(...listed.slice(0, ALARMS).map(row));
      const rest = total - shown.tBodies[0].rows.length;
      return [el("h4", {}, title), shown, ...(rest > 0 ? [el("p", { class: "caption" }, `and ${count(rest, others)}`)] : [])];
    };
    const waiting = all > 0 && !canRing ? [el("p", { class: "error" }, "They wait for a version that exports _alarm.")] : [];
    const failing = part("Alarms that have failed", failures, failed, "earlier one", "Error");
    this.#alarms.replaceChildren(...part("Alarms", all, alarms, "later one"), ...waiting, ...failing);
  }
}
