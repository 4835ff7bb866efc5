// The versions of one function, newest first.

import { bytes, el, list, setText, table, time } from "./dom.js";

/** Its settings, and the limits in which it differs from the current version. */
function settings({ public: isPublic, content_type, environment, send_to, requests_at_once, undo_5xx, limits }, current) {
  const other = Object.entries(limits).filter(([name, limit]) => limit !== current.limits[name]);
  const own = other.map(([name, limit]) => `${name} ${name === "fuel" ? limit : bytes(limit)}`);
  const variables = environment?.variables.length && `variables ${environment.variables.join(", ")}`;
  const receivers = send_to?.length && `sends to ${send_to.join(", ")}`;
  const pace = requests_at_once && `requests at once ${requests_at_once}`;
  return [isPublic && "public", undo_5xx && "undoes 5xx", content_type, variables, receivers, pace, ...own].filter(Boolean).join("; ");
}

function role({ current, next, refused }, { version, untried }) {
  if (version === current) return "current";
  if (version === next) return "next";
  if (version === refused?.version) return "refused";
  return untried ? "never ran" : "";
}

function row(one) {
  return el(
    "tr",
    {},
    el("th", { scope: "row" }, `${one.version} `, el("span", { class: "badge" })),
    el("td", {}, time(one.deployed_ms)),
    el("td", {}, el("code", { title: `SHA-256 ${one.sha256}` }, one.sha256.slice(0, 8)), " ", el("small", {}, bytes(one.bytes))),
    el("td"),
  );
}

export class Versions {
  #table = table("versions", "Version", "Deployed", "Module", "Settings");

  element = el("div", {}, el("h4", {}, "Versions"), el("div", { class: "tall", tabindex: 0 }, this.#table));

  /** Shows those of a function, as `/v1/functions` lists it. */
  show(deployed) {
    const current = deployed.versions.find(({ version }) => version === deployed.current);
    const update = (row, one) => {
      const badge = row.querySelector(".badge");
      setText(badge, (badge.dataset.kind = role(deployed, one)));
      setText(row.lastChild, settings(one, current) || "–");
    };
    list(this.#table.tBodies[0], deployed.versions.toReversed(), (one) => `${one.version} ${one.deployed_ms}`, row, update);
  }
}
