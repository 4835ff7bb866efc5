// An ordinary application of Hono and Zod, which knows nothing of Quorate. It has to respond as it does in Node.js.

import { zValidator } from "@hono/zod-validator";
import { Hono } from "hono";
import { basicAuth } from "hono/basic-auth";
import { bodyLimit } from "hono/body-limit";
import { deleteCookie, getCookie, getSignedCookie, setCookie, setSignedCookie } from "hono/cookie";
import { cors } from "hono/cors";
import { etag } from "hono/etag";
import { html } from "hono/html";
import { HTTPException } from "hono/http-exception";
import { jwt, sign } from "hono/jwt";
import { logger } from "hono/logger";
import { streamSSE, streamText } from "hono/streaming";
import { timeout } from "hono/timeout";
import { z } from "zod";
import { APIS, sha256 } from "./apis.ts";

const Order = z.object({
  email: z.email(),
  pieces: z.coerce.number().int().positive(),
  site: z.url().optional(),
  day: z.iso.date().default("2026-01-01"),
});

const app = new Hono<{ Bindings: { SECRET: string } }>();

app.get("/", (c) => c.html(html`<p>${c.req.query("say")}</p>`));
app.get("/hello/:name", (c) => c.text(`Hello, ${c.req.param("name")}!`));
app.all("/request/*", async (c) => {
  const { pathname, search } = new URL(c.req.url);
  const own = [...c.req.raw.headers].filter(([name]) => name.startsWith("x-"));
  return c.json([
    c.req.method,
    pathname,
    search,
    c.req.queries(),
    own,
    await c.req.raw.clone().text(),
    await c.req.text(),
  ]);
});
app.post("/json", zValidator("json", Order), (c) => c.json(c.req.valid("json"), 201));
app.post("/form", zValidator("form", Order), (c) => c.json(c.req.valid("form"), 201));
app.post("/upload", async (c) => {
  const describe = async (value: string | File) =>
    value instanceof File ? [value.name, value.type, value.size, await sha256(await value.arrayBuffer())] : value;
  const fields = Object.entries(await c.req.parseBody({ all: true }));
  return c.json(
    await Promise.all(fields.map(async ([name, all]) => [name, await Promise.all([all].flat().map(describe))])),
  );
});
app.post("/echo", (c) => new Response(c.req.raw.body, { headers: { "Content-Type": "application/octet-stream" } }));
app.post("/small", bodyLimit({ maxSize: 4 }), async (c) => c.text(await c.req.text()));
app.get("/cookies", async (c) => {
  setCookie(c, "plain", "Zoë; 1", { expires: new Date(0), httpOnly: true });
  deleteCookie(c, "old");
  await setSignedCookie(c, "signed", "ada", c.env.SECRET);
  return c.json([getCookie(c), await getSignedCookie(c, c.env.SECRET)]);
});
app.get("/token", async (c) =>
  c.text(await sign({ sub: "Zoë", exp: Number(c.req.query("exp")) }, c.env.SECRET, "HS512")),
);
app.use("/private", (c, next) => jwt({ secret: c.env.SECRET, alg: "HS512" })(c, next));
app.get("/private", (c) => c.json(c.get("jwtPayload")));
app.get("/basic", basicAuth({ username: "ada", password: "pässword" }), (c) => c.text("in"));
app.all(
  "/middleware",
  logger(() => {}),
  cors(),
  etag(),
  timeout(60_000),
  (c) => c.text("same"),
);
app.get("/stream", (c) =>
  streamText(c, async (stream) => {
    await stream.writeln("one");
    await stream.sleep(5);
    await stream.write("two");
  }),
);
app.get("/events", (c) => streamSSE(c, (stream) => stream.writeSSE({ event: "a", data: "b\nc" })));
app.get("/redirect", (c) => c.redirect("/hello/Zoë€", 303));
app.get("/empty", (c) => c.body(null, 204, { "X-Name": "Zoë" }));
app.get("/teapot", () => {
  throw new HTTPException(418, { message: "tea" });
});
app.get("/apis", (c) => c.json(Object.keys(APIS)));
app.get("/apis/:name", async (c) => c.json([await APIS[c.req.param("name")]()]));

export default app;
