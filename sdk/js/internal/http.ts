// How an HTTP request reaches a default export through CGI, on the platform and in tests.

import { text } from "../call.js";
import { encode, run } from "./calls.js";
import { type Data, engine, type Pair, type Variables } from "./engine.js";
import { onRequest, onResponse } from "./errors.js";

export interface Context {
  /** The call ends only when this promise is fulfilled, and fails if it is rejected. */
  waitUntil(promise: Promise<unknown>): void;
}

/** A default export in the form of the web APIs. A Hono application is one. */
export interface Program<V = Variables, C = Context> {
  /** The path of the request's URL begins after the program's prefix, which is in `variables.SCRIPT_NAME`. */
  fetch(request: Request, variables: V, context: C): Response | Promise<Response>;
  /** Handles the messages and calls to the program's own name that are not HTTP requests. */
  message?(input: string): unknown;
}

/** What a default export receives if it is a function. */
export interface SimpleRequest {
  /** This is `undefined` if the call is not an HTTP request. */
  method: string | undefined;
  path: string;
  query: Record<string, string>;
  header(name: string): string | undefined;
  body: Uint8Array;
  text(): string;
  json(): unknown;
}

/** A body that is neither a string nor a `Uint8Array` is sent as JSON. */
export interface SimpleResponse {
  status?: number;
  headers?: Record<string, string | string[]>;
  body?: unknown;
}

type SimpleHandler = (request: SimpleRequest) => SimpleResponse | Response | Promise<SimpleResponse | Response>;
/** Frameworks have types of their own for the variables and the context. */
export type AnyProgram = Program<never, never>;
export type Handler = AnyProgram | SimpleHandler;

const hasNoPrefix = (variable: string) => variable === "CONTENT_TYPE" || variable === "CONTENT_LENGTH";

/** The variable in which a CGI program finds a header. */
export function variableOf(header: string): string {
  const name = header.toUpperCase().replaceAll("-", "_");
  return hasNoPrefix(name) ? name : `HTTP_${name}`;
}

// In the web APIs, each character of a header stands for one byte.
export const toByteString = (bytes: Uint8Array) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
// A regular expression that looks for ASCII would take a hundred times the fuel.
export const fromByteString = (text: string): Data =>
  engine.web.encode(text).length === text.length ? text : Uint8Array.from(text, (one) => one.charCodeAt(0));

function headersOf(variables: Variables): Pair[] {
  const headers: Pair[] = [];
  for (const variable of Object.keys(variables)) {
    const name = variable.startsWith("HTTP_") ? variable.slice("HTTP_".length) : hasNoPrefix(variable) && variable;
    if (!name) continue;
    const value = variables[variable] ?? "";
    const encoded = engine.web.encode(value);
    headers.push([
      name.toLowerCase().replaceAll("_", "-"),
      encoded.length === value.length ? value : toByteString(encoded),
    ]);
  }
  return headers;
}

/** Returns the path after the program's prefix as the client has written it, so that `%2F` is not a slash. */
function pathOf({ PATH_INFO = "", REQUEST_URI = "", SCRIPT_NAME = "" }: Variables): string {
  if (PATH_INFO && REQUEST_URI === SCRIPT_NAME + PATH_INFO && !PATH_INFO.includes("%") && !PATH_INFO.includes("?"))
    return PATH_INFO;
  const [whole = ""] = REQUEST_URI.split("?", 1);
  const written = `/${whole.split("/").slice(SCRIPT_NAME.split("/").length).join("/")}`;
  if (written === PATH_INFO && !written.includes("%")) return written;
  const unescaped = written.replace(/(%[\da-f]{2})+/gi, (escapes) => engine.web.parseQuery(escapes)[0]?.[0] ?? "");
  // A deployment can override REQUEST_URI.
  return unescaped === PATH_INFO ? written : PATH_INFO.replace(/[%?#\\]/g, encodeURIComponent);
}

function urlOf(variables: Variables): string {
  const { REQUEST_SCHEME = "http", SERVER_NAME = "localhost", HTTP_HOST, QUERY_STRING } = variables;
  // The header must not be able to change the path.
  const host =
    HTTP_HOST && /^[\w.:[\]-]+$/.test(HTTP_HOST) ? HTTP_HOST : SERVER_NAME.replace(/[/\\?#@]/g, "") || "localhost";
  return `${REQUEST_SCHEME}://${host}${pathOf(variables)}${QUERY_STRING ? `?${QUERY_STRING}` : ""}`;
}

async function respond(response: Response): Promise<void> {
  if (!(response instanceof Response) || response.status === 0) {
    throw new TypeError(`\`fetch\` returns a Response with a status, not ${engine.inspect(response)}`);
  }
  const { headers, body } = engine.partsOf(response);
  let head = `Status: ${response.status}\n`;
  for (const { 0: name, 1: value } of headers) {
    if (name.toLowerCase() === "status")
      throw new TypeError("a response can't have a header named Status, which CGI reserves");
    head += `${name}: ${value}\n`;
  }
  engine.host.output(fromByteString(`${head}\n`));
  engine.host.output(body instanceof Promise ? await body : body);
}

function passThroughOnException(): never {
  throw new TypeError("passThroughOnException is not available in Quorate, where no origin stands behind a function");
}

async function serveProgram(program: Program, variables: Variables): Promise<void> {
  const method = variables.REQUEST_METHOD;
  if (method === undefined) {
    if (!program.message)
      throw new Error("this call is not an HTTP request, and the default export has no method `message`");
    return run(program.message.bind(program));
  }
  const body = method === "GET" || method === "HEAD" ? undefined : engine.host.input();
  const request = engine.requestOf(method, urlOf(variables), () => headersOf(variables), body);
  const awaited: Promise<unknown>[] = [];
  const context = { waitUntil: (promise: Promise<unknown>) => void awaited.push(promise), passThroughOnException };
  onRequest(request);
  const response = await program.fetch(request, variables, context);
  await respond(response);
  onResponse(response);
  for (const promise of awaited) await promise;
}

async function serveSimply(handler: SimpleHandler, variables: Variables): Promise<void> {
  const input = engine.host.input();
  const answer = await handler({
    method: variables.REQUEST_METHOD,
    path: variables.PATH_INFO || "/",
    query: Object.fromEntries(engine.web.parseQuery(variables.QUERY_STRING ?? "")),
    header: (name) => variables[variableOf(name)],
    body: input,
    text: () => text(input),
    json: () => JSON.parse(text(input)),
  });
  if (answer instanceof Response) return respond(answer);
  if (typeof answer !== "object" || answer === null)
    throw new TypeError("expected an answer: { status, headers, body }");
  const { status = 200, headers = {}, body = "" } = answer;
  const lines = [`Status: ${status}`];
  for (const [name, values] of Object.entries(headers))
    lines.push(...[values].flat().map((value) => `${name}: ${value}`));
  if (lines.some((line) => /[\r\n]/.test(line))) throw new TypeError("a header of the answer has a line break");
  if (!lines.some((line) => /^content-type:/i.test(line))) {
    const other =
      body instanceof Uint8Array || body instanceof ArrayBuffer ? "application/octet-stream" : "application/json";
    lines.push(`Content-Type: ${typeof body === "string" ? "text/plain; charset=utf-8" : other}`);
  }
  engine.host.output(`${lines.join("\n")}\n\n`);
  engine.host.output(encode(body));
}

export function serve(handler: Handler): Promise<void> {
  const variables = engine.host.variables();
  return "fetch" in handler ? serveProgram(handler as Program, variables) : serveSimply(handler, variables);
}
