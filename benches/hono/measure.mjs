// Measures Quorate with four replicas and workerd in turns, in the folder that `run` has prepared. The processor time is that
// of all processes of a server.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import { createRequire } from "node:module";
import path from "node:path";
import readline from "node:readline";
import { text } from "node:stream/consumers";
import { parseArgs } from "node:util";

/** @typedef {{ url: string, pid: number, compiled?: () => number }} Server */

const { QUORATE = "", FORMER } = process.env;
const [CLIENTS, REPLICAS] = [8, 4];
const WARM_UP_MS = 1_200_000;
const TICK_MICROS = 1e6 / Number(execFileSync("getconf", ["CLK_TCK"]));
const REQUESTS = [
  { name: "text", route: "/hello/Ada", body: "", expected: "Hello, Ada!" },
  {
    name: "JSON with Zod",
    route: "/orders",
    body: '{"email":"ada@example.com","pieces":2}',
    expected: '{"cents":5000}',
  },
];

const { values } = parseArgs({ options: { turns: { type: "string" }, seconds: { type: "string" } } });
const [turns, seconds] = [Number(values.turns ?? 5), Number(values.seconds ?? 2)];
assert.ok(turns >= 1 && seconds > 0, "--turns and --seconds are positive numbers");

/** @type {(() => Promise<unknown>)[]} */
const stops = [];

/**
 * Starts a server, and returns its process id, its first line, and how many of its replicas run machine code.
 * @param {string} program
 * @param {string} words
 */
async function start(program, words) {
  const child = spawn(program, words.split(" "), { stdio: ["ignore", "pipe", "pipe"] });
  const ended = once(child, "close");
  stops.push(async () => child.kill() && ended);
  let compiled = 0;
  readline.createInterface(child.stderr).on("line", (line) => {
    if (line.includes("machine code has taken over")) compiled++;
    else console.error(line);
  });
  const [line] = await Promise.race([once(readline.createInterface(child.stdout), "line"), ended]);
  assert.equal(typeof line, "string", `${program} has ended`);
  return { pid: Number(child.pid), line, compiled: () => compiled };
}

/**
 * @param {string} program
 * @param {string} name that of its module
 */
async function startQuorate(program, name) {
  fs.writeFileSync("quorate.toml", 'durability = "disk"\nfunctions.default.sets_max = 1\ntimeouts.wait = "5m"\n');
  const { pid, line, compiled } = await start(
    program,
    `up --listen 127.0.0.1:0 --data ${name}-data --config quorate.toml --log warn,quorate_wasm=info`,
  );
  execFileSync(program, ["deploy", `${name}.wasm`, "--url", line]);
  return { pid, url: `${line}/f/${name}`, compiled };
}

async function startWorkerd() {
  const config = `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [(name = "main", worker = (compatibilityDate = "2026-01-01",
        modules = [(name = "worker", esModule = embed "worker.js")]))],
      sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")]);`;
  fs.writeFileSync("config.capnp", config);
  const { pid, line } = await start(
    createRequire(path.resolve("package.json"))("workerd").default,
    "serve config.capnp --control-fd 1",
  );
  return { pid, url: `http://127.0.0.1:${JSON.parse(line).port}` };
}

/** Returns the processor time of a process and its descendants. @param {number} root */
function micros(root) {
  const all = fs
    .readdirSync("/proc")
    .filter(Number)
    .flatMap((pid) => {
      try {
        const fields = fs.readFileSync(`/proc/${pid}/stat`, "utf8").replace(/.*\) /s, "").split(" ").map(Number);
        return { pid: Number(pid), parent: fields[1], ticks: fields[11] + fields[12] };
      } catch {
        return []; // it has ended
      }
    });
  const family = all.filter(({ pid }) => pid === root);
  for (const { pid } of family) family.push(...all.filter(({ parent }) => parent === pid));
  return TICK_MICROS * family.reduce((sum, { ticks }) => sum + ticks, 0);
}

const median = (/** @type {number[]} */ all) => all.toSorted((a, b) => a - b)[all.length >> 1];

/**
 * Returns the mean processor time and the median latency of a request, in microseconds.
 * @param {Server} server
 * @param {(typeof REQUESTS)[number]} request
 * @param {number} clients
 */
async function turn({ url, pid }, { route, body, expected }, clients) {
  const agent = new http.Agent({ keepAlive: true });
  const [before, end, latencies] = [micros(pid), performance.now() + 1000 * seconds, /** @type {number[]} */ ([])];
  const client = async () => {
    for (let began = performance.now(); began < end; began = performance.now()) {
      const [response] = await once(
        http.request(url + route, { agent, method: body ? "POST" : "GET" }).end(body),
        "response",
      );
      assert.equal(await text(response), expected);
      latencies.push(1000 * (performance.now() - began));
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  agent.destroy();
  return { cpu: (micros(pid) - before) / latencies.length, latency: median(latencies) };
}

try {
  const ours = await startQuorate(QUORATE, "hono");
  /** @type {Record<string, Server>} */
  const others = { workerd: await startWorkerd() };
  if (FORMER) others["former release"] = await startQuorate(FORMER, "former");
  const servers = [ours, ...Object.values(others)];
  // Only turns in machine code count.
  for (const server of servers) {
    while (server.compiled && server.compiled() < REPLICAS) {
      assert.ok(performance.now() < WARM_UP_MS, "the replicas have not compiled the module");
      await turn(server, REQUESTS[1], 1);
    }
  }
  console.log(
    "| request to Hono | beside | CPU µs, four replicas | the other | ratio | latency µs of one client | the other |",
  );
  console.log("| --- | --- | ---: | ---: | ---: | ---: | ---: |");
  for (const request of REQUESTS) {
    for (const server of servers) await turn(server, request, CLIENTS);
    /** @type {{ cpu: number[], latency: number[] }[]} */
    const rounds = [];
    while (rounds.length < turns) {
      const [cpu, latency] = /** @type {number[][]} */ ([[], []]);
      for (const server of servers) cpu.push((await turn(server, request, CLIENTS)).cpu);
      for (const server of servers) latency.push((await turn(server, request, 1)).latency);
      rounds.push({ cpu, latency });
    }
    for (const [before, name] of Object.keys(others).entries()) {
      const other = before + 1;
      const rows = rounds.map(({ cpu, latency }) => [
        cpu[0],
        cpu[other],
        cpu[0] / cpu[other],
        latency[0],
        latency[other],
      ]);
      const cells = rows[0].map((_, at) => median(rows.map((row) => row[at])).toFixed(at === 2 ? 2 : 0));
      console.log(`| ${[request.name, name, ...cells].join(" | ")} |`);
    }
  }
} finally {
  await Promise.all(stops.map((stop) => stop()));
}
