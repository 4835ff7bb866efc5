import assert from "node:assert/strict";
import { test } from "node:test";
import { state } from "quorate/state";
import { call, request, reset, upgrade } from "quorate/testing";
import { attempt, FAILURES, read, SUCCESSES } from "./calls.ts";

for (const [name, [, output, value]] of Object.entries(SUCCESSES)) {
  test(`${name} is committed`, async () => assert.deepEqual([await call(attempt, name), read(name)], [output, value]));
}

for (const [name, [, message]] of Object.entries(FAILURES)) {
  test(`${name} is undone`, async () => {
    assert.match(await call(attempt, name).catch(String), new RegExp(message));
    assert.equal(read(name), undefined);
  });
}

test("the paths that a gateway refuses don't reach the program", async () => {
  for (const [path, status] of Object.entries({ "/a%0Ab": 400, "/%E9": 400, "/%C3%A9": 200, "/5%": 200 })) {
    assert.equal((await request({ fetch: () => new Response() }, path)).status, status, path);
  }
});

test("simultaneous calls take turns", async () => {
  reset();
  await Promise.allSettled(["lateTimer", "timer", "rejection"].map((name) => call(attempt, name)));
  assert.deepEqual([...state.entries()], [["timer", "late"]]);
});

test("a failed step undoes the whole migration", async () => {
  const migrate = () => state.set("migrated", "yes");
  await assert.rejects(
    upgrade({ migrate, _migrate_step: (cursor) => (cursor ? 2 : "1") }),
    /returns a string or nothing/,
  );
  assert.equal(read("migrated"), undefined);
  assert.equal(await upgrade({ migrate, _migrate_step: (cursor) => (cursor === "\n\n" ? null : `${cursor}\n`) }), 3);
  assert.equal(read("migrated"), "yes");
});
