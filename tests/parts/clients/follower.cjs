// Follows a rare topic with the npm package `eventsource`, whose first stream ends before any event: follower.cjs FUNCTION_URL
const assert = require("node:assert/strict");
const { EventSource } = require("eventsource");

const url = process.argv[2];
let connections = 0;

/** Emits an event with the topic `r`. */
async function emit(/** @type {string} */ data) {
  assert.equal((await fetch(`${url}.emit?wait=60`, { method: "POST", body: `r${data}` })).status, 200);
}

const source = new EventSource(`${url}/events?topic=r`, {
  async fetch(input, { headers, signal }) {
    connections += 1;
    if (connections === 2) await emit("while away");
    const response = await fetch(input, { headers, signal });
    if (connections > 1) {
      await emit("after that");
      return response;
    }
    const beginning = await response.body?.getReader().read();
    return new Response(beginning?.value, response);
  },
});

/** @type {string[]} */
const heard = [];
for (const name of ["r", "reset", "message"]) {
  source.addEventListener(name, ({ data }) => {
    heard.push(data);
    if (data !== "after that") return;
    assert.deepEqual(heard, ["while away", "after that"]);
    process.exit(0);
  });
}
