// Gives a body of text or bytes its stream only when somebody asks for it, because a stream takes much of a small request's fuel.
//
// Request and Response take these functions from undici when they are loaded, so this file has to come before them.

import bodies, { type Body, type State } from "undici/lib/web/fetch/body.js";
import { version } from "undici/package.json";
import { engine } from "../../internal/engine.js";

if (version !== "8.14.1")
  throw new Error(`bodies.ts and fetch.ts depend on the inside of undici 8.14.1, not ${version}`);

const original = { ...bodies };

class LazyBody implements Body {
  #stream: ReadableStream | undefined;
  /** Whether it was read without a stream. */
  isRead = false;
  source: string | Uint8Array;

  constructor(source: string | Uint8Array) {
    this.source = source;
  }

  static without(state: State): LazyBody | undefined {
    return state.body instanceof LazyBody && !state.body.#stream ? state.body : undefined;
  }

  get length() {
    return (typeof this.source === "string" ? engine.web.encode(this.source) : this.source).length;
  }

  get stream() {
    if (!this.#stream) {
      this.#stream = original.extractBody(this.isRead ? "" : this.source)[0].stream;
      if (this.isRead) this.#stream.getReader().read();
    }
    return this.#stream;
  }

  set stream(stream: ReadableStream) {
    this.#stream = stream;
  }

  /** Returns nothing if undici has to do it: refuse a second reading, or drop a byte order mark. */
  read(): string | undefined {
    const { source } = this;
    if (this.isRead || source[0] === 0xef || source[0] === "\ufeff") return undefined;
    this.isRead = true;
    return typeof source === "string" ? source : engine.web.decodeLossy(source);
  }

  /** Returns a copy, or nothing if undici has to refuse a second reading. */
  readBytes(): Uint8Array | undefined {
    if (this.isRead) return undefined;
    this.isRead = true;
    return new Uint8Array(typeof this.source === "string" ? engine.web.encode(this.source) : this.source);
  }
}

bodies.extractBody = (source, keepalive) => {
  if (typeof source === "string") return [new LazyBody(source), "text/plain;charset=UTF-8"];
  if (source instanceof Uint8Array && source.length > 0) return [new LazyBody(new Uint8Array(source)), null];
  return original.extractBody(source, keepalive);
};

bodies.bodyUnusable = (state) => LazyBody.without(state)?.isRead ?? original.bodyUnusable(state);

bodies.mixinBody = (type, stateOf, isOfType) => {
  original.mixinBody(type, stateOf, isOfType);
  const { arrayBuffer, text, json } = type.prototype;
  const lazy = (owner: unknown) => (isOfType(owner) ? LazyBody.without(stateOf(owner)) : undefined);
  const read = (owner: unknown) => lazy(owner)?.read();
  Object.assign(type.prototype, {
    arrayBuffer() {
      const content = lazy(this)?.readBytes();
      return content === undefined ? arrayBuffer.call(this) : Promise.resolve(content.buffer);
    },
    text() {
      const content = read(this);
      return content === undefined ? text.call(this) : Promise.resolve(content);
    },
    json() {
      const content = read(this);
      return content === undefined ? json.call(this) : Promise.try(JSON.parse, content);
    },
  });
};
