// Creates and updates elements. Texts always stay texts: nothing here parses markup.

const SVG = "http://www.w3.org/2000/svg";

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  element.append(...children.flat().filter((child) => child != null && child !== false));
  return element;
}

/** An element with attributes, listeners (`onclick`) and children. */
export function el(name, attributes = {}, ...children) {
  return fill(document.createElement(name), attributes, children);
}

/** The same for the elements of an SVG. */
export function svg(name, attributes = {}, ...children) {
  return fill(document.createElementNS(SVG, name), attributes, children);
}

export const byId = (id) => document.getElementById(id);

/** Changes a text only if it differs, so that screen readers and selections are left alone. */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * Makes the children of `parent` those of `items`, and keeps the elements of items that stay, with their focus.
 * `create` makes an element once, and `update` changes it each time.
 */
export function list(parent, items, keyOf, create, update = () => {}) {
  const known = (parent.known ??= new Map());
  const keys = new Set(items.map(keyOf));
  for (const [key, element] of known) {
    if (!keys.has(key)) {
      element.remove();
      known.delete(key);
    }
  }
  let before = null;
  for (const item of items) {
    const key = keyOf(item);
    let element = known.get(key);
    if (!element) known.set(key, (element = create(item)));
    update(element, item);
    const place = before ? before.nextSibling : parent.firstChild;
    if (place !== element) parent.insertBefore(element, place);
    before = element;
  }
}

/** `1 replica`, `2 replicas`. */
export const count = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;

/** A time span as people say it: `3.2 ms`, `420 ms`, `2.4 s`. */
export function span(ms) {
  if (ms < 10) return `${ms.toFixed(1)} ms`;
  return ms < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}

/** How long something has waited: `40 s`, `12 min`, `3 h 5 min`, `2 d 7 h`. */
export function age(ms) {
  const [seconds, minutes, hours, days] = [1, 60, 3600, 86_400].map((unit) => Math.floor(Math.max(ms, 0) / 1000 / unit));
  if (days > 0) return `${days} d ${hours % 24} h`;
  if (hours > 0) return `${hours} h ${minutes % 60} min`;
  return minutes > 0 ? `${minutes} min` : `${seconds} s`;
}

/** `312 bytes`, `1.5 KiB`, `12.0 MiB`. */
export function bytes(number) {
  if (number < 1024) return count(number, "byte");
  return number < 1 << 20 ? `${(number / 1024).toFixed(1)} KiB` : `${(number / (1 << 20)).toFixed(1)} MiB`;
}

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });
const date = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

/** The time of day, with the date unless that is today. */
export function moment(ms) {
  const at = new Date(ms);
  // A function can set an alarm for later than any date.
  if (Number.isNaN(at.getTime())) return `${ms} ms after 1970`;
  return (at.toDateString() === new Date().toDateString() ? clock : date).format(at);
}

/** The same as an element. */
export const time = (ms) => el("time", { datetime: new Date(ms).toJSON(), title: new Date(ms).toJSON() }, moment(ms));

/** A table with these columns, and an empty body. */
export function table(kind, ...columns) {
  return el("table", { class: kind }, el("thead", {}, el("tr", {}, columns.map((name) => el("th", { scope: "col" }, name)))), el("tbody"));
}

/** What stands in place of an answer. The style sheet shows its second part while the platform is away. */
export function pending(text) {
  return el("p", { class: "quiet" }, text, el("span", { class: "while-away" }, " The platform does not answer; this goes on when it is back."));
}

/** Asks before something that can't be undone, and returns whether the visitor has chosen the button with this `verb`. */
export function confirmed(question, paragraphs, verb) {
  const button = (text, attributes) => el("button", { type: "button", onclick: () => dialog.close(text), ...attributes }, text);
  const dialog = el(
    "dialog",
    { role: "alertdialog", "aria-labelledby": "question", "aria-describedby": "consequences" },
    el("h2", { id: "question" }, question),
    el("div", { id: "consequences" }, paragraphs.map((text) => el("p", {}, text))),
    el("div", { class: "row" }, button("Cancel", { autofocus: true }), button(verb, { class: "danger" })),
  );
  document.body.appendChild(dialog).showModal();
  return new Promise((done) => (dialog.onclose = () => (dialog.remove(), done(dialog.returnValue === verb))));
}

/** A button that offers the text which `read` fetches as a file, or says why it can't. */
export function saveButton(label, name, read) {
  const onclick = async () => {
    try {
      const url = URL.createObjectURL(new Blob([await read()], { type: "application/json" }));
      el("a", { href: url, download: name }).click();
      setTimeout(() => URL.revokeObjectURL(url), 60_000);
      setText(button, label);
    } catch (error) {
      setText(button, `${label}: ${error.message}`);
    }
  };
  const button = el("button", { type: "button", class: "small", onclick }, label);
  return button;
}
