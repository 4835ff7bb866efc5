// What QuickJS runs before the snapshot.

import { receive, run, serve } from "./calls.js";

function show(value) {
  if (typeof value !== "object" || value instanceof Error) return String(value);
  try {
    return JSON.stringify(value);
  } catch {
    return String(value);
  }
}

const log = (...values) => quorateHost.log(values.map(show).join(" "));
globalThis.console = { log, debug: log, info: log, warn: log, error: log };

// The generator of QuickJS is seeded before the snapshot, and would give each call the same numbers.
Math.random = quorateHost.random;

// A function refuses a call with a plain `Error`. Everything else is a mistake, whose author needs its place.
function fail(error, isProgram) {
  if (error?.constructor === Error && !isProgram) quorateHost.fail(error.message);
  const frames = String(error?.stack).split("\n").filter((frame) => frame.includes("src/"));
  const place = /src\/.+:\d+:\d+/.exec(frames[0]);
  if (frames.length > 1) log([show(error), ...frames].join("\n"));
  quorateHost.fail(place ? `${show(error)} at ${place[0]}` : show(error));
}

const script = await import("../../src/index.js").catch((error) => fail(error, true));

globalThis.quorateRun = async (name) => {
  try {
    await (name === "default" ? serve : name === "_reply" ? receive : run)(script[name]);
  } catch (error) {
    fail(error, name === "default");
  }
};
