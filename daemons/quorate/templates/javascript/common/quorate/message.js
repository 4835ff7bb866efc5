// Messages to other functions, HTTP servers and SQS queues. A call that fails sends none.
//
// No call waits for a reply. The platform passes it to a later call of the function `_reply` of src/index.js, as an object:
//
//   id, target, tag   those of the message
//   outcome           "ok" if it took effect, "refused" if it did not, or "unknown"
//   status            the status of the HTTP response, or `undefined`
//   header(name)      a header of that response, or `undefined`
//   body              the output, error message or HTTP body as a `Uint8Array`; `text()` and `json()` decode it
//   truncated         whether the body was cut at 64 KiB
//
// A message becomes a dead letter if `_reply` throws, or if there is no `_reply` and the outcome is not "ok".

import { encode } from "./host/calls.js";

globalThis.quorateFeatures?.add("message");

function string(value, what) {
  if (value === undefined || typeof value === "string") return value;
  throw new TypeError(`${what} of a message is a string, not ${typeof value}`);
}

function pairs(headers) {
  return Object.entries(headers).map(([name, value]) => {
    if (name.startsWith(":")) throw new TypeError("the name of a header can't begin with `:`");
    return [name, String(value)];
  });
}

/**
 * Queues a message, and returns its id. The target is `function.export`, the name of a stateful program, a URL or
 * `sqs:QUEUE`, and `send_to` in function.toml has to allow it. The body has up to 64 KiB. It is a string, a `Uint8Array`, or
 * any other value, which is sent as JSON. The options together have up to 8 KiB:
 *
 *   tag             a string of up to 1024 bytes that comes back in the reply
 *   at              the milliseconds since 1970, or the `Date`, before which it is not sent
 *   method          the HTTP method; the default is POST
 *   headers         an object of HTTP headers or SQS attributes; there is no default `Content-Type`
 *   secretHeaders   HTTP headers such as `{ Authorization: "Bearer {API_KEY}" }`, into which the platform inserts variables
 *   sign            the name of a variable with a Standard Webhooks secret, with which the platform signs each attempt
 *   group           the message group in an SQS FIFO queue
 *
 * @param {string} target
 * @param {unknown} [body]
 * @param {{ tag?: string, at?: number | Date, method?: string, headers?: Record<string, unknown>,
 *   secretHeaders?: Record<string, string>, sign?: string, group?: string }} [options]
 * @returns {string}
 */
export function send(target, body = "", { tag, at, method, headers = {}, secretHeaders = {}, sign, group, ...rest } = {}) {
  const [unknown] = Object.keys(rest);
  if (unknown !== undefined) throw new TypeError(`a message has no option ${unknown}`);
  if (at !== undefined && !Number.isFinite(+at)) throw new TypeError(`the time of a message is a number or a Date, not ${at}`);
  return quorateHost.send(string(target ?? null, "the target"), encode(body), {
    tag: string(tag, "the tag"),
    at: at === undefined ? undefined : Math.max(0, Math.ceil(at)),
    method: string(method, "the method"),
    headers: pairs(headers),
    secretHeaders: pairs(secretHeaders),
    sign: string(sign, "the signing variable"),
    group: string(group, "the group"),
  });
}
