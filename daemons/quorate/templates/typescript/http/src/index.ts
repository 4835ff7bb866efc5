// Answers HTTP requests with Hono (https://hono.dev).

import { Hono } from "hono";

const PAGE = `<!doctype html>
<title>{{name}}</title>
<h1>{{name}}</h1>
<p>Add <code>hello/Ada</code> to the address of this page.</p>
`;

const app = new Hono();

app.get("/", (c) => c.html(PAGE));
app.get("/hello/:name", (c) => c.text(`Hello, ${c.req.param("name")}!\n`));
app.notFound((c) => c.text("Not found\n", 404));

export default app;
