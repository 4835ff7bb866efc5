// Request, Response, Headers and FormData are those of Node.js, from its library undici.

import "./bodies.js";
// request.js takes a converter from this file without importing it.
import "undici/lib/web/fetch/response.js";
import bodies from "undici/lib/web/fetch/body.js";
import { FormData } from "undici/lib/web/fetch/formdata.js";
import { Headers } from "undici/lib/web/fetch/headers.js";
import { fromInnerRequest, makeRequest, Request } from "undici/lib/web/fetch/request.js";
import { getResponseState, Response } from "undici/lib/web/fetch/response.js";
import { webidl } from "undici/lib/web/webidl/index.js";
import { engine, type Globals, type Pair } from "../../internal/engine.js";
import { defineClasses } from "./define.js";

defineClasses({ FormData, Headers, Request, Response });

// These are short cuts for the usual arguments. All others take undici's way, with its errors.
const { converters } = webidl;
const { BodyInit, ByteString, HeadersInit, ResponseInit } = converters;
const isAscii = (text: unknown) => typeof text === "string" && engine.web.encode(text).length === text.length;
const isPlain = (value: unknown): value is Record<string, unknown> =>
  value != null && Object.getPrototypeOf(value) === Object.prototype;

converters.ByteString = (text, prefix, name) => (isAscii(text) ? text : ByteString(text, prefix, name));
converters.BodyInit = (body, prefix, name) =>
  typeof body === "string" ? body.toWellFormed() : BodyInit(body, prefix, name);
converters.HeadersInit = (given, prefix, name) => {
  if (!isPlain(given)) return HeadersInit(given, prefix, name);
  const values = Object.values(given);
  return values.length === Reflect.ownKeys(given).length && values.every(isAscii)
    ? given
    : HeadersInit(given, prefix, name);
};
converters.ResponseInit = (init) => {
  if (init === undefined) return { status: 200 };
  if (!isPlain(init)) return ResponseInit(init);
  const { headers, status = 200, statusText } = init;
  if (statusText !== undefined || typeof status !== "number" || status !== (status & 0xffff))
    return ResponseInit({ headers, status, statusText });
  return { status, headers: headers === undefined ? headers : converters.HeadersInit(headers) };
};

/** Calls a function before the first use of one of these fields. */
function beforeUse<T extends object>(object: T, names: (keyof T)[], fill: () => void): void {
  const plain = Object.getOwnPropertyDescriptors(object);
  const filled = () => {
    for (const name of names) Object.defineProperty(object, name, plain[name]);
    fill();
    return object;
  };
  for (const name of names) {
    Object.defineProperty(object, name, {
      get: () => filled()[name],
      set(value) {
        filled()[name] = value;
      },
    });
  }
}

/** Makes a request whose headers are read at their first use. */
function blank() {
  const state = makeRequest({ mode: "cors", urlList: [undefined] });
  const request = fromInnerRequest(state, undefined, new AbortController().signal, "request");
  const made = { state, request, headers: (): Pair[] => [] };
  beforeUse(state.headersList, ["headersMap", "cookies"], () => {
    for (const header of made.headers()) state.headersList.append(header[0], header[1], true);
  });
  return made;
}

/** Each call begins with the memory of the build, so its request is made there. */
const spare = [blank()];

export const requestOf: Globals["requestOf"] = (method, url, headers, body) => {
  const made = spare.pop() ?? blank();
  const { state } = made;
  made.headers = headers;
  state.method = method;
  state.url = state.urlList[0] = new URL(url);
  if (body) state.body = bodies.extractBody(body)[0];
  return made.request;
};

export const partsOf: Globals["partsOf"] = (response) => {
  const state = getResponseState(response);
  const source = state.body ? state.body.source : "";
  // Most bodies need not pass through their stream.
  const isAtHand = (typeof source === "string" || source instanceof Uint8Array) && !bodies.bodyUnusable(state);
  return { headers: state.headersList.entriesList, body: isAtHand ? source : response.bytes() };
};
