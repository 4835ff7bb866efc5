// Which replica lied, and about which request.
//
// A result does not wait for the last replica, so its worker reports a wrong answer only afterwards, as a fault of its set.
// The lie belongs to the last request that this set had begun by then.

import { el, setText } from "./dom.js";

/** How long after the end of a request a lie about it can be reported. */
const REPORTED_MS = 3000;

/** For the id of each fault, the fault and the request that it is about. */
let lies = new Map();

const indexOf = (pod) => Number(pod.split("-").at(-1));

const isOutvoted = (fault) => fault.kinds?.includes("wrong-answer");

/** What a liar did, in words. */
export const lieOf = (fault) => `Replica ${indexOf(fault.pod)} of ${fault.set} lied${isOutvoted(fault) ? " and was outvoted" : ""}.`;

const faultsOf = (id) => [...lies.values()].filter(({ request }) => request.id === id).map(({ fault }) => fault);

/** Whether a replica of a set lied about a request. */
export const hasLied = (id, set, index) => faultsOf(id).some((fault) => fault.set === set && indexOf(fault.pod) === index);

/** A paragraph that says who lied about a request, as soon as that is known. */
export function lieNote(id) {
  const note = el("p", { class: "lie", "data-request": id });
  update(note);
  return note;
}

function update(note) {
  const said = faultsOf(note.dataset.request).map(lieOf);
  note.hidden = said.length === 0;
  setText(note, said.join(" "));
}

/** Takes what `/v1/faults` and `/v1/requests` list, and brings all notes up to date. */
export function showLies(faults, requests) {
  const found = faults.filter(isOutvoted).map((fault) => {
    const fits = ({ sets, at_ms, elapsed_ms }) =>
      sets.includes(fault.set) && at_ms <= fault.at_ms && fault.at_ms < at_ms + elapsed_ms + REPORTED_MS;
    // The request may have left the list since.
    const fitting = [...requests.filter(fits), lies.get(fault.id)?.request].filter(Boolean);
    return [fault.id, { fault, request: fitting.sort((a, b) => b.at_ms - a.at_ms)[0] }];
  });
  lies = new Map(found.filter(([, { request }]) => request));
  document.querySelectorAll(".lie[data-request]").forEach(update);
}
