// A stand-in for the platform in Node.js. There is one for each file of tests, so await each call before the next.

import { createHmac } from "node:crypto";
import { bytes, text } from "./call.js";
import { run, serve, variableOf } from "./host/calls.js";

let world;

/** Begins a test: without entries, alarms, variables and caller, and with a clock that stands still. */
export function reset() {
  world = { entries: new Map(), alarms: new Map(), variables: {}, caller: "", time: Date.now(), calls: 0 };
}
reset();

/** These set what later calls see. `setTime` takes milliseconds since 1970 or a `Date`, and rings no alarm. */
export const setCaller = (name) => void (world.caller = name);
export const setVariable = (name, value) => void (world.variables[name] = value);
export const setTime = (time) => void (world.time = +time);

async function attempt(act, input, seen) {
  const { entries, alarms, variables, caller } = world;
  Object.assign(world, { entries: new Map(entries), alarms: new Map(alarms), input: bytes(input), output: [] }, seen);
  world.calls++;
  try {
    await act();
    return Buffer.concat(world.output);
  } catch (error) {
    Object.assign(world, { entries, alarms });
    throw error;
  } finally {
    Object.assign(world, { variables, caller });
  }
}

/** Calls a function as the platform would, and returns its output. If it throws, it changes nothing. */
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
  hmac: (key, message) => createHmac("sha256", key).update(message).digest(),
};
