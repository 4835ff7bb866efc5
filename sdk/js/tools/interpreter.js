// Compiles engine/interpreter/ to WebAssembly.

import fs from "node:fs";
import path from "node:path";
import { execute, Failure, licences } from "./system.js";

const TARGET = "wasm32-wasip1";
const ZIG = "python3 -m ziglang";

/** Builds a copy of the crate. The module is the same in any folder. @param {string} cwd */
export function compileInterpreter(cwd) {
  /** @type {(command: string, failure?: string) => string} */
  const ask = (command, failure) => execute(command.split(" "), { cwd }, failure);
  ask("cargo --version", "Rust is missing; install it from https://rustup.rs");
  if (!fs.existsSync(ask(`rustc --print target-libdir --target ${TARGET}`))) {
    throw new Failure(`the target ${TARGET} is missing; install it with \`rustup target add ${TARGET}\``);
  }
  ask(`${ZIG} version`, "Zig is missing; install it with `pip install ziglang`");
  console.error("compiling the JavaScript engine, once for all projects on this machine");

  /** @type {{ packages: { source: string | null, manifest_path: string }[], target_directory: string }} */
  const { packages, target_directory } = JSON.parse(
    ask(`cargo metadata --locked --format-version 1 --filter-platform ${TARGET}`),
  );
  const crates = packages.filter(({ source }) => source).map((crate) => path.dirname(crate.manifest_path));
  // The messages of panics have the paths of source files.
  const registries = new Set(crates.map((folder) => path.dirname(folder)));
  const library = `${ask("rustc --print sysroot")}/lib/rustlib/src/rust=/rustc/${/commit-hash: (\w+)/.exec(ask("rustc -vV"))?.[1]}`;
  const prefixes = [library, ...[...registries].map((folder) => `${folder}=/crates`)];
  const env = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/CFLAGS|^CARGO_PROFILE_/.test(name))),
    CARGO_ENCODED_RUSTFLAGS: prefixes.map((prefix) => `--remap-path-prefix=${prefix}`).join("\x1f"),
    CARGO_INCREMENTAL: "0",
    CC_wasm32_wasip1: `${ZIG} cc -target wasm32-wasi -O2 -g0`,
    AR_wasm32_wasip1: `${ZIG} ar`,
    CRATE_CC_NO_DEFAULTS: "1",
    RQUICKJS_SYS_NO_WASI_SDK: "1",
  };
  // The relocations tell `wasm.js` where the code calls imports.
  execute(`cargo rustc --locked --release --target ${TARGET} -- -Clink-arg=--emit-relocs`.split(" "), { cwd, env });
  return {
    "interpreter.wasm": fs.readFileSync(`${target_directory}/${TARGET}/release/interpreter.wasm`),
    LICENSES: licences(crates.flatMap((folder) => [folder, `${folder}/quickjs`]).filter(fs.existsSync)),
  };
}
