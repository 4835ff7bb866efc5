// Signatures. All arguments are strings or `Uint8Array`s.

import { bytes } from "./call.js";

globalThis.quorateFeatures?.add("crypto");

/** Returns the HMAC-SHA-256 of a message in hexadecimal digits. */
export function hmacSha256(key, message) {
  const digest = quorateHost.hmac(bytes(key), bytes(message));
  return Array.from(digest, (byte) => (256 + byte).toString(16).slice(1)).join("");
}

/** Compares in a time that depends only on the lengths. */
export function timingSafeEqual(first, second) {
  const [a, b] = [bytes(first), bytes(second)];
  return a.length === b.length && a.reduce((difference, byte, at) => difference | (byte ^ b[at]), 0) === 0;
}
