// Serves a module in workerd.
import module from "module.wasm";
import { call } from "./call.mjs";

export default {
  async fetch(request) {
    const input = new Uint8Array(await request.arrayBuffer());
    return new Response(new Blob(call(module, request.method, new URL(request.url), input)));
  },
};
