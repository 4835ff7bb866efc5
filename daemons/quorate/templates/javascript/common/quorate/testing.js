// A stand-in for the platform in Node.js. There is one for each file of tests, so await each call before the next.

import { createHmac } from "node:crypto";
import { bytes, text } from "./call.js";
import { encode, receive, run, serve, variableOf } from "./host/calls.js";

const BODY_BYTES_MAX = 65_536;

let world;

/** Begins a test: without entries, alarms, messages, events, variables and caller, and with a clock that stands still. */
export function reset() {
  world = { entries: new Map(), alarms: new Map(), variables: {}, caller: "", time: Date.now(), calls: 0 };
  Object.assign(world, { sent: [], events: [] });
}
reset();

/** These set what later calls see. `setTime` takes milliseconds since 1970 or a `Date`, and rings no alarm. */
export const setCaller = (name) => void (world.caller = name);
export const setVariable = (name, value) => void (world.variables[name] = value);
export const setTime = (time) => void (world.time = +time);

async function attempt(act, input, seen) {
  const { entries, alarms, sent, events, variables, caller } = world;
  Object.assign(world, { entries: new Map(entries), alarms: new Map(alarms), input: bytes(input), output: [] }, seen);
  Object.assign(world, { sent: [...sent], events: [...events], effects: { count: 0, bytes: 0 } });
  world.calls++;
  try {
    await act();
    return Buffer.concat(world.output);
  } catch (error) {
    Object.assign(world, { entries, alarms, sent, events });
    throw error;
  } finally {
    Object.assign(world, { variables, caller, reply: undefined, effects: undefined });
  }
}

/** Calls a function as the platform would, and returns its output. If it throws, it changes and sends nothing. */
export const call = async (exported, input = "") => text(await attempt(() => run(exported), input));

/** Sends a request to a handler, and returns `{ status, headers, body }`. Names of headers are in small letters. */
export async function send(handler, address, { method = "GET", headers = {}, body = "" } = {}) {
  const [path, ...query] = address.split("?");
  const variables = { ...world.variables, REQUEST_METHOD: method, PATH_INFO: decodeURIComponent(path) };
  variables.QUERY_STRING = query.join("?");
  for (const [name, value] of Object.entries(headers)) variables[variableOf(name)] = value;
  const output = await attempt(() => serve(handler), body, { variables });
  const end = output.indexOf("\n\n");
  const lines = output.toString("utf8", 0, end).split("\n").map((line) => line.split(/: (.*)/));
  const { status, ...rest } = Object.fromEntries(lines.map(([name, value]) => [name.toLowerCase(), value]));
  return { status: Number(status), headers: rest, body: output.toString("utf8", end + 2) };
}

/**
 * Lets milliseconds pass, calls a handler for each alarm that becomes due, the earliest first, and returns their names.
 * If a call throws, the others still happen, and then this throws its error.
 */
export async function advance(ms, handler) {
  const [end, rung, errors] = [world.time + ms, [], []];
  for (let atOnce = 0; ; atOnce++) {
    const [name, at] = [...world.alarms].sort((a, b) => a[1] - b[1] || (a[0] < b[0] ? -1 : 1))[0] ?? [];
    if (!(at <= end)) break;
    if (at > world.time) [world.time, atOnce] = [at, 0];
    if (atOnce > 10_000) throw new Error(`alarms keep ringing while no time passes, now ${name}`);
    world.alarms.delete(name);
    await attempt(() => run(handler), name, { caller: "" }).catch((error) => errors.push(error));
    rung.push(name);
  }
  world.time = end;
  if (errors.length) throw errors[0];
  return rung;
}

/**
 * Returns the messages of all successful calls, the oldest first. Each has its `id`, its `target`, the options of `send`,
 * and its `body` as a `Uint8Array`, which `text()` and `json()` decode. Nothing delivers them, and only the platform checks
 * that a target is well formed, is allowed, and takes the options.
 */
export const sent = () => [...world.sent];

/** Returns the events of all successful calls as `{ topic, data, cursor }`, the oldest first. */
export const events = () => [...world.events];

function outcomeOf(status = 200) {
  if (status >= 200 && status < 300) return "ok";
  return status >= 300 && status < 500 && ![408, 425, 429].includes(status) ? "refused" : "unknown";
}

/**
 * Calls a handler with the reply to a message of `sent()`, as the platform calls `_reply`. Without `outcome`, an HTTP
 * `status` decides it, and without both it is "ok". If the handler throws, it changes and sends nothing.
 *
 * @param {Function} handler
 * @param {{ id: string, target: string, tag: string }} message
 * @param {{ status?: number, outcome?: "ok" | "refused" | "unknown", headers?: Record<string, string>, body?: unknown }} [response]
 */
export async function reply(handler, message, { status, outcome = outcomeOf(status), headers = {}, body = "" } = {}) {
  if (!["ok", "refused", "unknown"].includes(outcome)) throw new TypeError(`no reply has the outcome ${outcome}`);
  const [{ id, target, tag }, whole] = [message, encode(body)];
  const input = whole.slice(0, BODY_BYTES_MAX);
  const fields = { id, target, tag, outcome, status, truncated: input.length < whole.length };
  await attempt(() => receive(handler), input, { caller: "", reply: { fields, headers } });
}

function limit(what, value, least, most) {
  const { length } = bytes(value);
  if (length < least || length > most) throw new RangeError(`${what} has ${least} to ${most} bytes, not ${length}`);
  return value;
}

// Entries are kept in hexadecimal digits, which sort like their bytes.
const toHex = (bytes) => Buffer.from(bytes).toString("hex");
const fromHex = (hex) => (hex === undefined ? undefined : new Uint8Array(Buffer.from(hex, "hex")));
const keyOf = (key, least = 1) => toHex(limit("a key of the state", key, least, 1024));
const nameOf = (name) => limit("the name of an alarm", name, 1, 1000);
const keys = () => [...world.entries.keys()].sort();

// Counts a message or an event whose other parts have `rest` bytes.
function countEffect({ length }, rest) {
  if (length > BODY_BYTES_MAX) throw new RangeError(`a message or an event has at most ${BODY_BYTES_MAX} bytes, not ${length}`);
  if (!world.effects) return;
  if (++world.effects.count > 256) throw new RangeError("a call sends and emits at most 256 times");
  world.effects.bytes += length + rest;
  if (world.effects.bytes > 4 << 20) throw new RangeError(`the call writes over ${4 << 20} bytes to the state`);
}

// The platform gets four bytes of length before each name and each value.
function sizeOf({ headers, secretHeaders, ...others }) {
  const named = (prefix, pairs) => pairs.map(([name, value]) => [prefix + name, value]);
  const all = [...headers, ...named(":secret:", secretHeaders), ...named(":", Object.entries(others))];
  return all.reduce((sum, [name, value]) => sum + (value === undefined ? 0 : 8 + bytes(name + value).length), 0);
}

function queue(target, body, options) {
  const { tag = "", headers, secretHeaders } = options;
  if (!target) throw new RangeError("a message needs a target");
  if (bytes(tag).length > 1024) throw new RangeError(`the tag of a message has at most 1024 bytes, not ${bytes(tag).length}`);
  const size = sizeOf(options);
  if (bytes(target).length > 2048 || size > 8192) {
    throw new RangeError("the target of a message has at most 2048 bytes, and its options at most 8192");
  }
  countEffect(body, bytes(target).length + size);
  const id = `00000000-0000-8000-8000-${(world.sent.length + 1).toString(16).padStart(12, "0")}`;
  const copy = new Uint8Array(body);
  world.sent.push({
    ...options,
    id,
    target,
    tag,
    headers: Object.fromEntries(headers),
    secretHeaders: Object.fromEntries(secretHeaders),
    body: copy,
    text: () => text(copy),
    json: () => JSON.parse(text(copy)),
  });
  return id;
}

function append(topic, data) {
  const { length } = bytes(topic);
  if (length < 1 || length > 200 || /[\p{White_Space}\p{Cc},]|^(\*|error|open|reset)$/u.test(topic)) {
    throw new RangeError("a topic has 1 to 200 bytes without spaces and commas, and is not `*`, `error`, `open` or `reset`");
  }
  if (data.includes("\r")) throw new RangeError("the data of an event is UTF-8 without carriage returns");
  countEffect(bytes(data), length);
  world.events.push({ topic, data, cursor: `0-${world.events.length + 1}` });
}

globalThis.quorateHost = {
  input: () => new Uint8Array(world.input),
  output: (bytes) => void world.output.push(bytes),
  variable: (name) => world.variables[name],
  now: () => world.time,
  encode: (text) => new TextEncoder().encode(text),
  decode(bytes) {
    const text = Buffer.from(bytes).toString();
    return Buffer.from(text).equals(bytes) ? text : undefined;
  },
  get: (key) => fromHex(world.entries.get(keyOf(key))),
  set: (key, value) => void world.entries.set(keyOf(key), toHex(limit("a value of the state", value, 0, 1 << 20))),
  delete: (key) => world.entries.delete(keyOf(key)),
  next: (key) => fromHex(keys().find((other) => other > keyOf(key, 0))),
  previous: (key) => fromHex(keys().findLast((other) => !key.length || other < keyOf(key))),
  caller: () => world.caller,
  request: () => `00000000-0000-7000-8000-${world.calls.toString(16).padStart(12, "0")}`,
  setAlarm: (name, at) => void world.alarms.set(nameOf(name), Math.max(at, world.time)),
  getAlarm: (name) => world.alarms.get(nameOf(name)),
  deleteAlarm: (name) => world.alarms.delete(nameOf(name)),
  send: queue,
  reply: () => ({ ...world.reply.fields, text: Buffer.from(world.input).toString() }),
  replyHeader: (name) => Object.entries(world.reply.headers).find(([own]) => own.toLowerCase() === name.toLowerCase())?.[1],
  emit: append,
  cursor: () => `0-${world.events.length}`,
  hmac: (key, message) => createHmac("sha256", key).update(message).digest(),
};
