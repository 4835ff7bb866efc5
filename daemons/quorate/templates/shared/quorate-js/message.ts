// Messages to other functions, HTTP servers and SQS queues. A call that fails sends none.
//
// No call waits for a reply. The platform passes it to a later call of the function `_reply` of the application. A message
// becomes a dead letter if `_reply` throws, or if there is no `_reply` and the outcome is not "ok".

import { encode } from "./internal/calls.js";
import { engine, type Pair } from "./internal/engine.js";

/** Whether a message took effect ("ok"), did not ("refused"), or may have ("unknown"). */
export type Outcome = "ok" | "refused" | "unknown";

/** What `_reply` receives. `id`, `target` and `tag` are those of the message. */
export interface Reply {
  id: string;
  target: string;
  tag: string;
  outcome: Outcome;
  /** The status of the HTTP response. */
  status: number | undefined;
  /** Returns a header of the HTTP response. */
  header(name: string): string | undefined;
  /** The output, the error message or the HTTP body, which `text` and `json` decode. */
  body: Uint8Array;
  text(): string;
  json(): unknown;
  /** Whether the body was cut at 64 KiB. */
  truncated: boolean;
}

/** The options of a message have up to 8 KiB together. */
export interface Options {
  /** A string of up to 1024 bytes that comes back in the reply. */
  tag?: string;
  /** The milliseconds since 1970, or the `Date`, before which the message is not sent. */
  at?: number | Date;
  /** The HTTP method. The default is POST. */
  method?: string;
  /** HTTP headers or SQS attributes. There is no default `Content-Type`. */
  headers?: Record<string, unknown> | Headers;
  /** HTTP headers such as `{ Authorization: "Bearer {API_KEY}" }`, into which the platform inserts variables. */
  secretHeaders?: Record<string, string>;
  /** The name of a variable with a Standard Webhooks secret, with which the platform signs each attempt. */
  sign?: string;
  /** The message group in an SQS FIFO queue. */
  group?: string;
}

function string(value: unknown, what: string): string {
  if (typeof value === "string") return value;
  throw new TypeError(`${what} of a message is a string, not ${typeof value}`);
}

function headerPairs(prefix: string, headers: object): Pair[] {
  const given = Symbol.iterator in headers ? [...(headers as Iterable<Pair>)] : Object.entries(headers);
  return given.map(([name, value]) => {
    if (name.startsWith(":")) throw new TypeError("the name of a header can't begin with `:`");
    return [prefix + name, String(value)];
  });
}

/**
 * Queues a message, and returns its id. The target is `function.export`, the name of a stateful program, a URL or
 * `sqs:QUEUE`, and `send_to` in function.toml has to allow it. The body has up to 64 KiB. It is a string, a `Uint8Array`, or
 * any other value, which is sent as JSON.
 */
export function send(target: string, body: unknown = "", options: Options = {}): string {
  const { at, headers = {}, secretHeaders = {}, ...texts } = options;
  const pairs = [...headerPairs("", headers), ...headerPairs(":secret:", secretHeaders)];
  for (const [name, value] of Object.entries(texts)) {
    if (!["tag", "method", "sign", "group"].includes(name)) throw new TypeError(`a message has no option ${name}`);
    if (value !== undefined) pairs.push([`:${name}`, string(value, `the option ${name}`)]);
  }
  if (at !== undefined) {
    if (!Number.isFinite(+at)) throw new TypeError(`the time of a message is a number or a Date, not ${at}`);
    pairs.push([":at", String(Math.max(0, Math.ceil(+at)))]);
  }
  const distinct = new Map(pairs.map((pair) => [pair[0].toLowerCase(), pair]));
  return engine.host.send(string(target, "the target"), encode(body), [...distinct.values()]);
}
