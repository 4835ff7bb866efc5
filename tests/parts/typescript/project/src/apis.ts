// Uses of the web APIs, whose results have to be those of Node.js.

import { outcomes } from "./outcomes.ts";

const utf8 = (text: string) => new TextEncoder().encode(text);
const base64 = (bytes: ArrayBuffer) => btoa(String.fromCharCode(...new Uint8Array(bytes)));
export const sha256 = async (bytes: BufferSource) => base64(await crypto.subtle.digest("SHA-256", bytes));

const streamOf = <T>(...chunks: T[]) =>
  new ReadableStream<T>({ pull: (output) => (chunks.length ? output.enqueue(chunks.shift() as T) : output.close()) });

const HMAC = { name: "HMAC", hash: "SHA-384" };

/** Uses each body in all pairs of ways. One call has the fuel for only a few bodies. */
function inAnyOrder(...sources: BodyInit[]) {
  const uses: ((owner: Request) => unknown)[] = [
    (owner) => owner.text(),
    (owner) => owner.json(),
    (owner) => owner.clone().text(),
    (owner) => new Request(owner).text(),
    async (owner) => [...(await owner.bytes())],
    async (owner) => [...new Uint8Array(await owner.arrayBuffer())],
    (owner) => [owner.bodyUsed, owner.body?.locked],
    (owner) => void owner.body?.getReader(),
  ];
  const both = (body: BodyInit, ...pair: typeof uses) => {
    const owner = new Request("http://a.example", { method: "POST", body });
    return outcomes(...pair.map((use) => () => use(owner)));
  };
  return Promise.all(sources.flatMap((body) => uses.flatMap((first) => uses.map((next) => both(body, first, next)))));
}

export const APIS: Record<string, () => unknown> = {
  urls() {
    const parts = (url: URL) => [
      url,
      url.origin,
      url.protocol,
      url.username,
      url.password,
      url.host,
      url.hostname,
      url.port,
      url.pathname,
      url.search,
      url.hash,
    ];
    const texts = [
      "HTTPS://a:b@Bücher.example:443/a/../b c?q=ü #ö",
      "//[::1]:81",
      "../x",
      "?",
      "mailto:a@b",
      "http://0x7f.1",
      "http://a b",
      "\ud83d",
    ];
    return outcomes(
      ...texts.map((text) => () => parts(new URL(text, "http://base.example/a/b/c"))),
      () => new URL("/a"),
      () => URL.canParse("a"),
    );
  },
  changedUrl() {
    const url = new URL("http://a.example/?x=1");
    const { searchParams } = url;
    Object.assign(url, { protocol: "https", port: "no", pathname: "a b", search: "y=2", hash: "h", username: "@" });
    searchParams.append("z", "a b&ü~");
    const before = url.href;
    for (const name of [...searchParams.keys()]) searchParams.delete(name);
    return [before, url];
  },
  queries() {
    const query = new URLSearchParams("?b=1&a=%zz&b=2&c&=d&e=%ff+%C3%BC&&a=0");
    const before = [[...query], query.getAll("b"), query.get("none"), query.has("b", "3"), query.size];
    query.set("b", "\ud83d");
    query.sort();
    return [before, `${query}`, [...new URLSearchParams(query).values()], `${new URLSearchParams({ a: "*" })}`];
  },
  encodings() {
    const decoder = new TextDecoder();
    return outcomes(
      () => [...utf8("a\ud83db\ude00😀\0")],
      () => new TextEncoder().encodeInto("😀a€", new Uint8Array(7)),
      () =>
        [...utf8("\ufeffa😀\ufeff"), 0xe2]
          .map((byte) => decoder.decode(Uint8Array.of(byte), { stream: true }))
          .concat(decoder.decode()),
      () => new TextDecoder("utf8", { ignoreBOM: true }).decode(utf8("\ufeffa")),
      () => decoder.decode(new DataView(Uint8Array.of(1, 0xed, 0xa0, 0x80, 65).buffer, 1)),
      () => new TextDecoder("utf-8", { fatal: true }).decode(Uint8Array.of(255)),
      () => atob(" /w "),
      () => btoa("€"),
    );
  },
  requests: () =>
    outcomes(
      () => [
        ...new Headers([
          ["B", " 1 "],
          ["b", "2"],
          ["Set-Cookie", "x"],
          ["set-cookie", "y"],
        ]),
      ],
      () => new Headers({ a: "1\nb: 2" }),
      () => new Headers({ "a b": "1" }),
      () => ["post", "PATCH", "query"].map((method) => new Request("http://a.example", { method }).method),
      () => new Request(new Request("http://a.example", { method: "PUT", body: "a" })).text(),
      () => new Request("http://a.example", { body: "a" }),
      () => new Response("a", { status: 204 }),
      () => Response.json({ a: 1 }).json(),
      () => new Response("\ufeff[1]").json(),
      () => new Response("").text(),
      async () => {
        const response = new Response("a");
        return [response.bodyUsed, await response.text(), response.bodyUsed, await outcomes(() => response.text())];
      },
    ),
  textsInAnyOrder: () => inAnyOrder("", '["ä\ud83d"]', "\ufeff\ufeff1"),
  bytesInAnyOrder: () => inAnyOrder(utf8("\ufeff{}"), Uint8Array.of(0x22, 0xff, 0x22)),
  unusualArguments() {
    const inits: unknown[] = [
      ...[null, 1, { status: "201" }, { status: 65_737 }, { status: 200.5 }, { status: null }, { statusText: "Fine" }],
      ...[
        null,
        { a: 1 },
        { a: "ü" },
        { a: "€" },
        { "a b": "c" },
        { a: "b\nc" },
        { [Symbol()]: "a" },
        [["a", " b "]],
      ].map((headers) => ({ headers })),
    ];
    const parts = (response: Response) => [response.status, response.statusText, [...response.headers]];
    return outcomes(
      ...inits.map((init) => () => parts(new Response("a", init as ResponseInit))),
      () => Response.prototype.text.call({}),
      () => {
        const bytes = utf8("kept");
        const response = new Response(bytes);
        bytes.fill(0);
        return response.text();
      },
    );
  },
  async blobs() {
    const blob = new Blob(["ä", Uint16Array.of(0x4241), new Blob(["c"])], { type: "Text/Plain" });
    const form = new FormData();
    form.append("f", blob, "ü.txt");
    form.append("empty", new Blob());
    const file = (await new Response(form).formData()).get("f") as File;
    return [blob.size, blob.type, await blob.slice(-3, -1).text(), `${file}`, file.name, await file.text()];
  },
  streams() {
    const bytes = streamOf("a\ud83d", "\ude00", "\ud83d").pipeThrough(new TextEncoderStream());
    return new Response(bytes.pipeThrough(new TextDecoderStream()).pipeThrough(new TextEncoderStream())).text();
  },
  clones() {
    const value = {
      map: new Map([[1n, new Set([new Date(5)])]]),
      bytes: Uint8Array.of(1, 2).subarray(1),
      error: new RangeError("a"),
      own: {},
    };
    value.own = value;
    const copy = structuredClone(value);
    const facts = [
      copy.own === copy,
      copy.map === value.map,
      [...(copy.map.get(1n) ?? [])],
      [...copy.bytes],
      `${copy.error}`,
    ];
    return outcomes(
      () => facts,
      () => structuredClone(utf8),
    );
  },
  async cryptography() {
    const { subtle } = crypto;
    const key = await subtle.importKey("raw", utf8("key"), HMAC, true, ["sign"]);
    const jwk = await subtle.exportKey("jwk", key);
    return outcomes(
      ...["sha-1", "SHA-256", "SHA-384", "SHA-512", "MD5"].map(
        (name) => () => subtle.digest(name, utf8("a")).then(base64),
      ),
      () => [jwk.k, jwk.alg, jwk.kty, key.type, `${key}`],
      async () =>
        base64(await subtle.sign("HMAC", await subtle.importKey("jwk", jwk, HMAC, false, ["sign"]), utf8("a"))),
      () => subtle.verify("HMAC", key, utf8(""), utf8("a")),
      () => subtle.importKey("jwk", jwk, HMAC, false, ["verify"]),
      () => subtle.importKey("raw", utf8(""), HMAC, false, ["sign"]),
      async () =>
        (await subtle.exportKey("raw", (await subtle.generateKey(HMAC, true, ["sign"])) as CryptoKey)).byteLength,
      () => /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/.test(crypto.randomUUID()),
      () => crypto.getRandomValues(new Uint8Array(65_537)),
    );
  },
  signals() {
    const [controller, seen] = [new AbortController(), [] as unknown[]];
    const request = new Request("http://a.example", { signal: AbortSignal.any([controller.signal]) });
    request.signal.onabort = ({ type }) => seen.push(type, request.signal.reason.name);
    controller.abort();
    controller.abort();
    return seen;
  },
  timers: () =>
    new Promise((resolve) => {
      const order: string[] = [];
      clearTimeout(setTimeout(() => order.push("cleared")));
      setTimeout((word: string) => queueMicrotask(() => order.push(word)), 1, "first");
      const interval = setInterval(() => {
        if (order.push("again") < 4) return;
        clearInterval(interval);
        setTimeout(resolve, 5, order);
      }, 1);
      queueMicrotask(() => order.push("job"));
    }),
  dates: () =>
    ["2026-03-01T12:00:00+01:00", "Sun, 01 Mar 2026 12:00:00 GMT", "2026-03-01", "never"].map((text) =>
      new Date(text).toUTCString(),
    ),
};
