// How a call reaches a function and its result the caller, on the platform and in tests.

import { bytes, text, variable } from "../call.js";

export const encode = (value) =>
  bytes(typeof value === "string" || value instanceof Uint8Array ? value : JSON.stringify(value));

export async function run(exported) {
  const input = quorateHost.decode(quorateHost.input());
  if (input === undefined) throw new Error("the input is not UTF-8");
  const result = await exported(input.replace(/\r?\n$/, ""));
  if (result !== undefined) quorateHost.output(encode(result));
}

export async function receive(handler) {
  const { text: decoded, ...fields } = quorateHost.reply();
  await handler({
    ...fields,
    header: (name) => quorateHost.replyHeader(name),
    body: quorateHost.input(),
    text: () => decoded,
    json: () => JSON.parse(decoded),
  });
}

function parseQuery(query) {
  const decode = (part) => {
    try {
      return decodeURIComponent(part.replaceAll("+", " "));
    } catch {
      return part;
    }
  };
  const pairs = query.split("&").filter(Boolean).map((pair) => pair.split("="));
  return Object.fromEntries(pairs.map(([name, ...value]) => [decode(name), decode(value.join("="))]));
}

/** The variable in which a CGI program finds a header. */
export function variableOf(header) {
  const name = header.toUpperCase().replaceAll("-", "_");
  return name === "CONTENT_TYPE" || name === "CONTENT_LENGTH" ? name : `HTTP_${name}`;
}

export async function serve(handler) {
  const input = quorateHost.input();
  const answer = await handler({
    method: variable("REQUEST_METHOD"),
    path: variable("PATH_INFO") || "/",
    query: parseQuery(variable("QUERY_STRING") ?? ""),
    header: (name) => variable(variableOf(name)),
    body: input,
    text: () => text(input),
    json: () => JSON.parse(text(input)),
  });
  if (typeof answer !== "object" || answer === null) throw new TypeError("expected an answer: { status, headers, body }");
  const { status = 200, headers = {}, body = "" } = answer;
  const lines = [`Status: ${status}`];
  for (const [name, values] of Object.entries(headers)) lines.push(...[values].flat().map((value) => `${name}: ${value}`));
  if (lines.some((line) => /[\r\n]/.test(line))) throw new TypeError("a header of the answer has a line break");
  if (!lines.some((line) => /^content-type:/i.test(line))) {
    const other = body instanceof Uint8Array ? "application/octet-stream" : "application/json";
    lines.push(`Content-Type: ${typeof body === "string" ? "text/plain; charset=utf-8" : other}`);
  }
  quorateHost.output(bytes(`${lines.join("\n")}\n\n`));
  quorateHost.output(encode(body));
}
