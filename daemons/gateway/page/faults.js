// What failed or lied, with the evidence and the repair.

import { call } from "./api.js";
import { byId, el, list, saveButton, setText, span, time } from "./dom.js";

const SHOWN = 30;

const WHO = { 1: "a worker", 2: "the primary", 3: "a backup", 4: "the control plane" };

function what({ type, pod, set, how }) {
  if (type === 4) return "The control plane ended. Workers and replicas went on.";
  const who = `${pod}, ${WHO[type]} of ${set},`;
  return { killed: `${who} ended.`, stopped: `${who} did not answer any more.`, lying: `${who} lied.` }[how];
}

function evidence(fault) {
  if (fault.how !== "lying") return fault.seen;
  const kinds = fault.kinds.join(", ").replaceAll("-", " ");
  return fault.proven_by ? `${kinds}, proven by ${fault.proven_by}` : `${kinds}, seen by ${fault.accusers.join(", ")}`;
}

/** What was done about a fault, in words. */
export function repair({ type, done, alone, replaced_ms: ms }) {
  if (done === "noted") return "Nothing was done, because one accusation is not enough.";
  if (done === "removed") return "It was removed, because it was no longer needed.";
  const took = ms == null ? (type === 4 ? "" : ", not ready yet") : ` in ${span(ms)}`;
  if (alone) return `Another replica took its place${took}.`;
  if (done === "waiting") return "Its function waits for an operator.";
  return done === "replaced" ? `Its whole worker set was replaced${took}.` : `It was restarted${took}.`;
}

/** Shows the latest faults, as `/v1/faults` lists them, oldest first. */
export function showFaults(faults) {
  const latest = faults.slice(-SHOWN).reverse();
  const none = "No worker or replica has failed or lied yet.";
  list(
    byId("fault-list"),
    latest.length ? latest : [none],
    (fault) => (fault.id ? `${fault.id} ${fault.proven_by}` : fault),
    (fault) => (fault.id ? newFault(fault) : el("li", { class: "quiet" }, fault)),
    (element, fault) => fault.id && updateFault(element, fault),
  );
}

function newFault(fault) {
  const proof = () => call(`v1/faults/${fault.id}/proof`, { raw: true });
  return el(
    "li",
    {},
    time(fault.at_ms),
    el("p", {}, el("strong", {}, what(fault))),
    el("p", {}, el("span"), " ", fault.proven_by && saveButton("Save the proof", `proof-${fault.id}.json`, proof)),
    el("p"),
  );
}

function updateFault(element, fault) {
  element.dataset.how = fault.how;
  setText(element.children[2].firstChild, `Evidence: ${evidence(fault)}.`);
  setText(element.lastChild, repair(fault));
}
