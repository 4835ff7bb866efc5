import assert from "node:assert/strict";
import { test } from "node:test";
import { request } from "quorate/testing";
import app from "./index.ts";

test("it greets by name", async () => {
  const response = await request(app, "/hello/Ada");
  assert.equal(await response.text(), "Hello, Ada!\n");
});

test("it has one page", async () => {
  assert.equal((await request(app, "/")).headers.get("Content-Type"), "text/html; charset=UTF-8");
  assert.equal((await request(app, "/other")).status, 404);
});
