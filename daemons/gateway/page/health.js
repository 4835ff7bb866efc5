// The conditions that need an operator's attention, as `/v1/health` lists them.

import { byId, count, el, list, setText } from "./dom.js";

/** The most conditions that are shown at once. */
const SHOWN = 5;

/** A text whose commands are in backticks. */
const withCode = (text) => text.split("`").map((part, index) => (index % 2 ? el("code", {}, part) : part));

/** Shows the conditions, the problems first. */
export function showHealth({ conditions }) {
  const some = conditions.slice(0, SHOWN);
  const left = conditions.length - some.length;
  if (left > 0) some.push({ level: "notice", detail: `\`quorate status\` lists ${count(left, "more condition")}` });
  const box = byId("conditions");
  box.hidden = some.length === 0;
  const draw = ({ level, detail }) => el("li", { "data-level": level }, el("strong"), withCode(` ${detail}.`));
  const label = (element, { level }) => setText(element.firstChild, level === "problem" ? "Problem:" : "Notice:");
  list(box, some, ({ level, detail }) => `${level} ${detail}`, draw, label);
}
