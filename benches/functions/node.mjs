// Serves a module in Node.js: node node.mjs MODULE PORT
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { call } from "./call.mjs";

const [file, port] = process.argv.slice(2);
const module = await WebAssembly.compile(await readFile(file));

createServer((request, response) => {
  const { method = "GET", url = "/", headers } = request;
  /** @type {Buffer[]} */
  const input = [];
  request.on("data", (part) => input.push(part));
  request.on("end", () => {
    const output = call(module, method, new URL(url, `http://${headers.host}`), Buffer.concat(input));
    response.end(Buffer.concat(output));
  });
}).listen(Number(port), "127.0.0.1");
