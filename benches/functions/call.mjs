// Calls a module as Quorate does: in a new instance for each request, with the imports that the examples use.
const NO_FILE = 8;
const encoder = new TextEncoder();
const EXIT = Symbol("the program has ended with status 0");

/**
 * WebAssembly turns a missing result into 0, which means success in WASI.
 * @typedef {Record<string, (...parameters: number[]) => number | void>} Imports
 */
/** @typedef {{ memory: WebAssembly.Memory, _initialize?(): void, _snapshot?(): void, _start(): void }} Exports */

/**
 * Returns the parts of the output.
 * @param {WebAssembly.Module} module
 * @param {string} method
 * @param {URL} url
 * @param {Uint8Array} input
 */
export function call(module, method, { pathname, host }, input) {
  const variables = [`REQUEST_METHOD=${method}`, "SERVER_PROTOCOL=HTTP/1.1", `HTTP_HOST=${host}`, `REQUEST_URI=${pathname}`];
  variables.push(`PATH_INFO=${pathname}`);
  /** @type {string[]} */
  let environment = [];
  /** @type {Uint8Array[]} */
  const output = [];
  /** @type {(at: number, length: number) => Uint8Array<ArrayBuffer>} */
  const bytes = (at, length) => new Uint8Array(exports.memory.buffer, at, length);
  const view = () => new DataView(exports.memory.buffer);
  /** @type {(at: number, number: number) => void} */
  const put = (at, number) => view().setUint32(at, number, true);
  /** @type {(texts: () => string[]) => Imports} */
  const list = (texts) => ({
    sizes(count, size) {
      put(count, texts().length);
      put(size, texts().join("\0").length + Math.sign(texts().length));
    },
    get(places, at) {
      texts().forEach((text, index) => {
        put(places + 4 * index, at);
        at += encoder.encodeInto(`${text}\0`, bytes(at, text.length + 1)).written;
      });
    },
  });
  const [args, environ] = [list(() => ["function"]), list(() => environment)];
  /** @type {Imports} */
  const wasi = {
    args_sizes_get: args.sizes,
    args_get: args.get,
    environ_sizes_get: environ.sizes,
    environ_get: environ.get,
    clock_time_get: (_clock, _precision, at) => view().setBigUint64(at, BigInt(Date.now()) * 1_000_000n, true),
    random_get: (at, length) => void crypto.getRandomValues(bytes(at, length)),
    fd_fdstat_get: (_fd, at) => void bytes(at, 24).fill(0),
    fd_write(fd, places, count, written) {
      let total = 0;
      for (let place = places; place < places + 8 * count; place += 8) {
        const part = bytes(view().getUint32(place, true), view().getUint32(place + 4, true));
        if (fd === 1) output.push(part.slice());
        total += part.length;
      }
      put(written, total);
    },
    proc_exit(status) {
      throw status === 0 ? EXIT : new Error(`exit status ${status}`);
    },
  };
  /** @type {Imports} */
  const quorate = {
    input(to, capacity) {
      bytes(to, capacity).set(input.subarray(0, capacity));
      return input.length;
    },
    output: (from, length) => void output.push(bytes(from, length).slice()),
    fail(from, length) {
      throw new Error(new TextDecoder().decode(bytes(from, length)));
    },
  };
  const wasi_snapshot_preview1 = new Proxy(wasi, { get: (known, name) => known[String(name)] ?? (() => NO_FILE) });
  const exports = /** @type {Exports} */ (new WebAssembly.Instance(module, { quorate, wasi_snapshot_preview1 }).exports);
  try {
    exports._initialize?.();
    exports._snapshot?.();
    environment = variables;
    exports._start();
  } catch (error) {
    if (error !== EXIT) throw error;
  }
  return output;
}
