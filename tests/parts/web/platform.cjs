// Starts a platform for the tests beside this file. QUORATE names the program, and PROGRAMS the folder with the modules.
const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const readline = require("node:readline");

const { QUORATE, PROGRAMS } = process.env;

/** The variables of the program `login`. */
const LOGIN = { PASSWORD: "open sesame", SESSION_KEY: "a key" };

async function up(...settings) {
  const data = fs.mkdtempSync(path.join(os.tmpdir(), "quorate-web-"));
  const options = ["functions.default.replication=none", ...settings].flatMap((setting) => ["--set", setting]);
  const child = spawn(QUORATE, ["up", "--data", data, "--listen", "127.0.0.1:0", ...options], { stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(child, "exit");
  const [url] = await Promise.race([once(readline.createInterface(child.stdout), "line"), ended]);
  const run = (...words) => execFileSync(QUORATE, [...words, "--data", data], { encoding: "utf8" });
  const variables = Object.entries(LOGIN).flatMap(([name, value]) => ["--env", `${name}=${value}`]);
  return {
    port: new URL(url).port,
    run,
    deploy: (name, ...flags) => run("deploy", `${PROGRAMS}/${name}.wasm`, ...(name === "login" ? variables : []), ...flags),
    stop: async () => (child.kill("SIGTERM"), await ended, fs.rmSync(data, { recursive: true })),
  };
}

module.exports = { LOGIN, PROGRAMS, up };
