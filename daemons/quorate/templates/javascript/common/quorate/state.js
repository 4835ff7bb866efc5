// What the functions keep between calls: a sorted map. A call that fails changes nothing.
//
// A module keeps state as soon as one of its scripts imports this one.

import { bytes, text } from "./call.js";

globalThis.quorateFeatures?.add("state");

/** Returns the name of the token that the request came with. It is empty if the platform needs none. */
export const caller = () => quorateHost.caller();

/** Returns the id of the request. */
export const requestId = () => quorateHost.request();

function isBefore(a, b) {
  const at = a.findIndex((byte, at) => byte !== b[at]);
  return at < 0 ? a.length < b.length : a[at] < b[at];
}

// An empty bound is none.
function* between(start, end, reverse) {
  const isWithin = (key) => key && !isBefore(key, start) && (!end.length || isBefore(key, end));
  const step = reverse ? quorateHost.previous : quorateHost.next;
  const first = !reverse && start.length && isWithin(start) && quorateHost.get(start);
  if (first) yield [text(start), text(first)];
  for (let key = step(reverse ? end : start); isWithin(key); key = step(key)) {
    yield [text(key), text(quorateHost.get(key))];
  }
}

/** Keys are strings of 1 to 1024 bytes, in the order of their UTF-8. A value has up to 1 MiB. */
export const state = {
  /** Returns a value as a string, or `undefined`. */
  get(key) {
    const value = state.getBytes(key);
    return value && text(value);
  },

  /** Returns a value as a `Uint8Array`, or `undefined`. */
  getBytes: (key) => quorateHost.get(bytes(key)),

  /** Sets a value, which is a string or a `Uint8Array`. */
  set: (key, value) => quorateHost.set(bytes(key), bytes(value)),

  /** Removes an entry, and returns whether there was one. */
  delete: (key) => quorateHost.delete(bytes(key)),

  /** Iterates over `[key, value]` as strings, for the keys that begin with a prefix. */
  entries(prefix = "", { reverse = false } = {}) {
    const start = bytes(prefix);
    const end = start.map((byte, at) => (at === start.length - 1 ? byte + 1 : byte));
    return between(start, end, reverse);
  },

  /** The same for the keys from `start` to before `end`. An empty bound is none. */
  range: (start = "", end = "", { reverse = false } = {}) => between(bytes(start), bytes(end), reverse),
};
