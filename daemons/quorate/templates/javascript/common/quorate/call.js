// What every call can use.

/** Returns a variable of the deployment, or `undefined`. There are none while the scripts are loaded. */
export const variable = (name) => globalThis.quorateHost?.variable(name);

/** Returns the milliseconds since 1970 on which the replicas have agreed. Unlike `Date.now()`, a test can set it. */
export const now = () => quorateHost.now();

/** Returns a string in UTF-8, or a `Uint8Array` as it is. */
export function bytes(value) {
  if (value instanceof Uint8Array) return value;
  if (typeof value !== "string") throw new TypeError(`expected a string or a Uint8Array, not ${typeof value}`);
  return quorateHost.encode(value);
}

/** Returns the string in a `Uint8Array` of UTF-8. */
export function text(bytes) {
  const decoded = quorateHost.decode(bytes);
  if (decoded === undefined) throw new TypeError("the bytes are not UTF-8");
  return decoded;
}
