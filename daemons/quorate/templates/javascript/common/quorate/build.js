// Builds a module from the scripts in src/ and the interpreter in host/: `node quorate/build.js build/NAME.wasm`.

import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import "./testing.js"; // for scripts that use the platform while they are loaded

const module = process.argv[2];
const folder = path.resolve(path.dirname(module));
const ZIG = "python3 -m ziglang";
const CC = `${ZIG} cc -target wasm32-wasi -Os`;

function stop(message) {
  console.error(`error: ${message}`);
  process.exit(1);
}

function execute(command, rest = [], options = { stdio: "inherit" }) {
  const [program, ...words] = command.split(" ");
  return spawnSync(program, [...words, ...rest], options);
}

const ask = (command) => execute(command, [], { encoding: "utf8" });
if (ask("cargo --version").status !== 0) stop("Rust is missing; install it from https://rustup.rs");
if (!fs.existsSync(ask("rustc --print target-libdir --target wasm32-wasip1").stdout.trim())) {
  stop("the target wasm32-wasip1 is missing; install it with `rustup target add wasm32-wasip1`");
}
if (ask(`${ZIG} version`).status !== 0) stop("Zig is missing; install it with `pip install ziglang`");

// Loading the script shows what it exports, and which features of the host it imports.
globalThis.quorateFeatures = new Set();
const script = await import("../src/index.js");
const isHandler = (name) => name === "_alarm" || name === "_reply";
const isExport = (name) => typeof script[name] === "function" && (isHandler(name) || !name.startsWith("_"));
const exports = Object.keys(script).filter(isExport);
if (!exports.length) stop("src/index.js exports no function");
if (quorateFeatures.has("alarm") && !exports.includes("_alarm")) {
  stop("src/index.js uses alarms, so it has to export a function `_alarm`");
}
// Replies to the messages of an earlier version can arrive when this one sends none.
if (exports.includes("_reply")) quorateFeatures.add("message");

const below = (folder) =>
  fs.readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const name = `${folder}/${entry.name}`;
    return entry.isDirectory() ? below(name) : [name];
  });
const isScript = (name) => /\.m?js$/.test(name) && !/\/\.|\.test\.m?js$|^quorate\/(build|testing)\.js$/.test(name);
const scripts = [...below("quorate"), ...below("src")].filter(isScript).sort();

const quote = JSON.stringify;
fs.mkdirSync(folder, { recursive: true });
fs.writeFileSync(
  `${folder}/scripts.rs`,
  `const SCRIPTS: &[(&str, &str)] = &[${scripts.map((name) => `(${quote(name)}, include_str!(${quote(path.resolve(name))}))`)}];
const EXPORTS: &[&str] = &${quote(exports)};\n`,
);

// Unlike Rust, C can export a function as `open` or `read` without replacing that of the C library.
const exported = (name, at) =>
  `__attribute__((export_name(${quote(name === "default" ? "_start" : name)}))) void export${at}(void) { _call(${at}); }\n`;
fs.writeFileSync(`${folder}/exports.c`, `void _call(int);\n${exports.map(exported).join("")}`);
if (execute(CC, ["-c", `${folder}/exports.c`, "-o", `${folder}/exports.o`]).status !== 0) process.exit(1);

// With CARGO_TARGET_DIR, projects share the compiled interpreter.
const target = process.env.CARGO_TARGET_DIR || `${folder}/cargo`;
const env = {
  ...process.env,
  QUORATE_SCRIPTS: `${folder}/scripts.rs`,
  CC_wasm32_wasip1: CC,
  AR_wasm32_wasip1: `${ZIG} ar`,
  CRATE_CC_NO_DEFAULTS: "1",
  RQUICKJS_SYS_NO_WASI_SDK: "1",
};
const built = execute(
  "cargo rustc --release --target wasm32-wasip1 --manifest-path quorate/host/Cargo.toml",
  ["--target-dir", target, `--features=${[...quorateFeatures]}`, "--", `-Clink-arg=${folder}/exports.o`],
  { stdio: "inherit", env },
);
if (built.status !== 0) process.exit(1);
fs.copyFileSync(`${target}/wasm32-wasip1/release/host.wasm`, module);
process.exit(0); // a timer of the script must not keep the build running
