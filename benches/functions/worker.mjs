// Calls a module in workerd as Quorate does: in a new instance for each request, with the imports that the examples use.
import module from "module.wasm";

const NO_FILE = 8;
const encoder = new TextEncoder();

class Exit {}

export default {
  async fetch(request) {
    const input = new Uint8Array(await request.arrayBuffer());
    const { pathname, host } = new URL(request.url);
    const variables = [`REQUEST_METHOD=${request.method}`, "SERVER_PROTOCOL=HTTP/1.1", `HTTP_HOST=${host}`, `REQUEST_URI=${pathname}`];
    let environment = [];
    const output = [];
    const bytes = (at, length) => new Uint8Array(exports.memory.buffer, at, length);
    const view = () => new DataView(exports.memory.buffer);
    const put = (at, number) => view().setUint32(at, number, true) ?? 0;
    const list = (texts) => ({
      sizes: (count, size) => put(count, texts().length) + put(size, texts().join("\0").length + Math.sign(texts().length)),
      get(places, at) {
        texts().forEach((text, index) => {
          put(places + 4 * index, at);
          at += encoder.encodeInto(`${text}\0`, bytes(at, text.length + 1)).written;
        });
        return 0;
      },
    });
    const [args, environ] = [list(() => ["function"]), list(() => environment)];
    const wasi = {
      args_sizes_get: args.sizes,
      args_get: args.get,
      environ_sizes_get: environ.sizes,
      environ_get: environ.get,
      clock_time_get: (_clock, _precision, at) => view().setBigUint64(at, BigInt(Date.now()) * 1_000_000n, true) ?? 0,
      random_get: (at, length) => (crypto.getRandomValues(bytes(at, length)), 0),
      fd_fdstat_get: (_fd, at) => (bytes(at, 24).fill(0), 0),
      fd_write(fd, places, count, written) {
        let total = 0;
        for (let place = places; place < places + 8 * count; place += 8) {
          const part = bytes(view().getUint32(place, true), view().getUint32(place + 4, true));
          if (fd === 1) output.push(part.slice());
          total += part.length;
        }
        return put(written, total);
      },
      proc_exit(status) {
        throw status === 0 ? new Exit() : new Error(`exit status ${status}`);
      },
    };
    const quorate = {
      input: (to, capacity) => (bytes(to, capacity).set(input.subarray(0, capacity)), input.length),
      output: (from, length) => void output.push(bytes(from, length).slice()),
      fail(from, length) {
        throw new Error(new TextDecoder().decode(bytes(from, length)));
      },
    };
    const wasi_snapshot_preview1 = new Proxy(wasi, { get: (known, name) => known[name] ?? (() => NO_FILE) });
    const { exports } = new WebAssembly.Instance(module, { quorate, wasi_snapshot_preview1 });
    try {
      exports._initialize?.();
      exports._snapshot?.();
      environment = variables;
      exports._start();
    } catch (error) {
      if (!(error instanceof Exit)) throw error;
    }
    return new Response(new Blob(output));
  },
};
