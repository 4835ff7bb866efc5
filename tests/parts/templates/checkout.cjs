// Uses the template `checkout` as its README and its tutorial describe: templates-checkout.cjs CHROMIUM
// It runs in a new project named `shop`, with `quorate` on the PATH. With SCREENSHOTS=FOLDER, it saves the tutorial's picture.
// SEED=TEXT chooses other orders and other faults of the provider in provider.cjs.
const assert = require("node:assert/strict");
const { execFile, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const readline = require("node:readline");
const { after, before, test } = require("node:test");
const { setTimeout: pause } = require("node:timers/promises");
const { isDeepStrictEqual, promisify } = require("node:util");
const { chromium } = require("playwright-core");
const { FAULTS, Provider } = require("./provider.cjs");

/** @typedef {{ url: string, pid: number, stop(signal: NodeJS.Signals): Promise<number | null> }} Platform */
/** @typedef {{ id: string, topic: string, data: string }} ShopEvent */
/** @typedef {{ status: string, reason: string | null }} Order */
/** @typedef {import("playwright-core").Page} Page */

const PATIENCE_MS = 120_000;
const BUILD_MS = 900_000;
const DOCUMENTED_URL = "http://127.0.0.1:7400";
const README = fs.readFileSync("README.md", "utf8");
const TUTORIAL = fs.readFileSync(path.join(__dirname, "../../../docs/checkout.md"), "utf8");

const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "quorate-checkout-"));
/** @type {Set<Platform["stop"]>} */
const running = new Set();
/** @type {import("playwright-core").Browser} */
let browser;
/** @type {Platform} */
let dev;

/**
 * Returns the code blocks of a text in some languages.
 * @param {string} text
 * @param {string[]} languages
 */
function blocks(text, ...languages) {
  const all = [...text.matchAll(/^```(\w+)\n(.*?)^```$/gms)];
  return all.filter(([, language]) => languages.includes(language)).map(([, , code]) => code);
}

/**
 * Returns the commands of a text that begin in this way.
 * @param {string} text
 * @param {string} beginning
 */
const commands = (text, beginning) =>
  blocks(text, "sh")
    .flatMap((block) => block.split("\n"))
    .filter((line) => line.startsWith(beginning));

/** Runs a command in the project, and returns its output. */
async function shell(/** @type {string} */ command, input = "") {
  const ending = promisify(execFile)("sh", ["-c", command], { timeout: BUILD_MS });
  // A command that needs no input may have ended already.
  ending.child.stdin?.on("error", () => {}).end(input);
  return (await ending).stdout;
}

/**
 * Asks until the answer is the expected one. Its pauses do not keep this process alive once the platforms have stopped.
 * @param {() => Promise<unknown>} ask
 * @param {unknown} expected
 */
async function becomes(ask, expected, patienceMs = PATIENCE_MS) {
  for (const end = Date.now() + patienceMs; ; await pause(100, undefined, { ref: false })) {
    const found = await ask().catch((error) => error);
    if (isDeepStrictEqual(found, expected) || Date.now() > end) return assert.deepEqual(found, expected);
  }
}

/**
 * Starts a platform, and waits for a line that says it is ready. Its `stop` signals all of its processes for SIGKILL.
 * @param {string[]} args
 * @param {RegExp} ready
 * @returns {Promise<Platform>}
 */
async function start(args, ready) {
  const child = spawn("quorate", args, { detached: true, stdio: ["ignore", "pipe", "pipe"] });
  const ended = once(child, "close").then(([code]) => code);
  /** @type {Platform["stop"]} */
  const stop = (signal) => {
    if (running.delete(stop)) process.kill(Number(child.pid) * (signal === "SIGKILL" ? -1 : 1), signal);
    return ended;
  };
  running.add(stop);
  let url = "";
  await new Promise((done, fail) => {
    setTimeout(fail, BUILD_MS, new Error(`quorate ${args[0]} has not printed ${ready}`)).unref();
    ended.then((code) => fail(new Error(`quorate ${args[0]} has ended with ${code}`)), fail).finally(() => running.delete(stop));
    for (const output of [child.stdout, child.stderr]) {
      readline.createInterface(output).on("line", (line) => {
        console.error(line);
        url ||= /http:\/\/127\.0\.0\.1:\d+/.exec(line)?.[0] ?? "";
        if (ready.test(line)) done(undefined);
        if (line.startsWith("error")) fail(new Error(line));
      });
    }
  });
  return { url, pid: Number(child.pid), stop };
}

/** Runs `quorate dev` until it has deployed all three functions. */
const develop = (/** @type {string} */ address) => start(["dev", "--listen", address], /at http:\/\/shop\.localhost:\d+\/ /);

/**
 * Sends a request to the shop. That is safe to repeat, so it does until the shop itself answers.
 * @param {Platform} on
 * @param {string} route
 * @param {unknown} [body]
 */
async function ask(on, route, body) {
  const options = body ? { method: "POST", body: JSON.stringify(body) } : {};
  let text = "";
  await becomes(async () => {
    const response = await fetch(`${on.url}/f/shop${route}`, options);
    text = await response.text();
    return [200, 201].includes(response.status) || `${response.status} ${text}`;
  }, true);
  return JSON.parse(text);
}

/** @type {(on: Platform) => Promise<{ seats: Record<string, string>, cursor: string }>} */
const seats = (on) => ask(on, "/seats");

/** @type {(on: Platform, id: string, seat: string, card: string) => Promise<Order>} */
const place = (on, id, seat, card) => ask(on, `/orders/${id}`, { seat, name: "Ada", card });

/**
 * Reads the shop's events from the API, up to the first one for which `isLast` holds.
 * @param {Platform} on
 * @param {string} cursor
 * @param {(event: ShopEvent) => boolean} isLast
 */
async function eventsUntil(on, cursor, isLast) {
  const { body } = await fetch(`${on.url}/v1/functions/shop/events?after=${cursor}`, { signal: AbortSignal.timeout(PATIENCE_MS) });
  assert.ok(body);
  /** @type {ShopEvent[]} */
  const events = [];
  let rest = "";
  for await (const text of body.pipeThrough(new TextDecoderStream())) {
    const parts = (rest + text).split("\n\n");
    rest = parts.pop() ?? "";
    for (const part of parts) {
      const { id, event: topic, data } = Object.fromEntries(part.split("\n").map((line) => line.split(/: (.*)/)));
      if (topic === undefined || topic === "quorate cursor") continue;
      assert.notEqual(topic, "reset");
      events.push({ id, topic, data });
      if (isLast({ id, topic, data })) return events;
    }
  }
  assert.fail(`the stream has ended after ${JSON.stringify(events)}`);
}

/**
 * Waits for the end of an order that was placed after a cursor. It returns the statuses without repetitions, and the reason.
 * @param {Platform} on
 * @param {string} cursor
 * @param {string} id
 */
async function course(on, cursor, id) {
  const isOwn = (/** @type {ShopEvent} */ event) => event.topic === `order/${id}`;
  const events = await eventsUntil(on, cursor, (event) => isOwn(event) && /"(confirmed|failed|refunded|review)"/.test(event.data));
  /** @type {Order[]} */
  const orders = events.filter(isOwn).map(({ data }) => JSON.parse(data));
  return `${[...new Set(orders.map(({ status }) => status))].join(" ")}: ${orders.at(-1)?.reason ?? "sold"}`;
}

/** @type {(on: Platform, id: string, seat: string, card: string) => Promise<string>} */
async function order(on, id, seat, card) {
  const { cursor } = await seats(on);
  await place(on, id, seat, card);
  return course(on, cursor, id);
}

/** Waits until no message is under way. A dead letter would stay. */
async function settled(/** @type {Platform} */ on) {
  const listed = async (/** @type {string} */ name) => JSON.parse(await shell(`quorate outbox ${name} list --json --url ${on.url}`));
  await becomes(async () => [await listed("shop"), await listed("shop_stock")], [[], []]);
}

/**
 * Opens the shop in a window of its own, and waits until it follows the events. An error in the page fails the test.
 * @param {import("node:test").TestContext} t
 * @param {string} url
 */
async function visit(t, url) {
  const page = await browser.newPage({ viewport: { width: 560, height: 560 } });
  page.setDefaultTimeout(PATIENCE_MS);
  /** @type {Error[]} */
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  t.after(() => page.close().then(() => assert.deepEqual(errors, [])));
  await page.goto(url);
  await page.getByText("Live", { exact: true }).waitFor();
  return page;
}

const ownHost = () => dev.url.replace("127.0.0.1", "shop.localhost");

/** @type {(page: Page, seat: string, card: string) => Promise<void>} */
async function buy(page, seat, card) {
  await page.getByText(seat, { exact: true }).click();
  await page.getByLabel("Name").fill("Ada");
  await page.getByLabel("Card").selectOption(card);
  await page.getByRole("button", { name: "Buy for €25.00" }).click();
}

/** @type {(page: Page, seat: string, status: string) => Promise<void>} */
const shows = (page, seat, status) => page.locator(`#seats .${status}`, { hasText: seat }).waitFor();

/**
 * Adds an EventSource to a page, which nothing but the browser reconnects. The result returns what it has received.
 * @param {Page} page
 * @param {string} id the order that it follows beside the seats
 * @param {string} cursor
 */
async function record(page, id, cursor) {
  const received = await page.evaluateHandle(
    async ([id, cursor]) => {
      /** @type {ShopEvent[]} */
      const events = [];
      const source = new EventSource(`${location.pathname}events?order=${id}&after=${cursor}`);
      for (const topic of ["seat", `order/${id}`, "reset", "message"]) {
        source.addEventListener(topic, ({ lastEventId, data }) => events.push({ id: lastEventId, topic, data }));
      }
      await new Promise((opened) => source.addEventListener("open", opened));
      return events;
    },
    [id, cursor],
  );
  return () => received.jsonValue();
}

// The platforms have their own process groups, so Ctrl-C does not reach them.
process.on("exit", () => {
  for (const stop of running) stop("SIGKILL");
  fs.rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

before(async () => {
  browser = await chromium.launch({ executablePath: process.argv[2] });
  dev = await develop("127.0.0.1:0");
  // On a busy machine, the first start of the other two functions could outlast a hold.
  await becomes(async () => (await fetch(`${dev.url}/f/shop_provider/`)).status, 401);
  await shell(`quorate call shop_stock.release '{"seat":"A1","order":"none"}'`);
});

after(async () => {
  await browser?.close();
  await Promise.all([...running].map((stop) => stop("SIGTERM")));
});

test("the tutorial's code is in the project", { skip: !fs.existsSync("Cargo.toml") && "the tutorial is in Rust" }, () => {
  const flat = (/** @type {string} */ code) => code.replace(/^ +/gm, "");
  const files = ["shop", "stock"].flatMap((folder) => [
    `${folder}/function.toml`,
    ...fs.readdirSync(`${folder}/src`).map((name) => `${folder}/src/${name}`),
  ]);
  const sources = [README, ...files.map((file) => fs.readFileSync(file, "utf8"))].map(flat);
  // An empty line in the tutorial may stand for code that it leaves out.
  const excerpts = blocks(TUTORIAL, "rust", "js", "toml").flatMap((block) => block.split("\n\n"));
  assert.ok(excerpts.length > 0);
  assert.deepEqual(excerpts.filter((excerpt) => !sources.some((source) => source.includes(flat(excerpt)))), []);
});

/** Places the order that a text describes, and returns its course. */
async function asWritten(/** @type {string} */ text, /** @type {string} */ id) {
  const { cursor } = await seats(dev);
  const [placing, asking] = commands(text, "curl ").map((command) => command.replace(DOCUMENTED_URL, dev.url));
  await shell(placing);
  const taken = await course(dev, cursor, id);
  assert.ok(taken.includes(`${JSON.parse(await shell(asking)).status}:`));
  return taken;
}

test("a payment that outlasts its hold is refunded", async () => {
  const expected = "holding charging pending refunding refunded: The hold expired during the payment.";
  assert.equal(await asWritten(TUTORIAL, "late"), expected);
});

// The following tests rely on this, because a busy machine, a browser or a restart may take longer than a short hold.
test("a saved .env deploys the stock again, with longer holds", async () => {
  fs.writeFileSync("stock/.env", "HOLD_SECONDS=600\n");
  await becomes(async () => (await (await fetch(`${dev.url}/v1/functions/shop_stock`)).json()).current, 2);
});

test("each order takes the course that its card and its seat call for", async () => {
  assert.equal(await asWritten(README, "first"), "holding charging selling confirmed: sold");
  const others = await Promise.all([
    order(dev, "second", "A1", "good"),
    order(dev, "declined", "A2", "declined"),
    order(dev, "slow", "A3", "slow-1"),
  ]);
  assert.deepEqual(others, [
    "holding failed: The seat is not available.",
    "holding charging failed: The card was declined.",
    "holding charging pending selling confirmed: sold",
  ]);
  assert.equal((await place(dev, "first", "A1", "good")).status, "confirmed");
  await settled(dev);
  const taken = Object.entries((await seats(dev)).seats).filter(([, status]) => status !== "free");
  assert.deepEqual(Object.fromEntries(taken), { A1: "sold", A3: "sold" });
});

test("the page updates by itself, on the shop's hostname and below /f/", async (t) => {
  const [own, sandboxed] = [await visit(t, `${ownHost()}/`), await visit(t, `${dev.url}/f/shop/`)];
  await buy(sandboxed, "C4", "good");
  await sandboxed.getByText("The seat is yours.").waitFor();
  await shows(own, "C4", "sold");

  await buy(own, "B5", "slow-5");
  await Promise.all([shows(sandboxed, "B5", "held"), own.getByText("Waiting for your bank").waitFor()]);
  const { SCREENSHOTS } = process.env;
  if (SCREENSHOTS) await own.screenshot({ path: path.join(SCREENSHOTS, "checkout.png"), fullPage: true, animations: "disabled" });
  await own.getByText("The seat is yours.").waitFor();
  await shows(sandboxed, "B5", "sold");
  await own.reload();
  await own.getByText("B5 for Ada").waitFor();

  await sandboxed.getByRole("button", { name: "Buy another ticket" }).click();
  await sandboxed.getByRole("button", { name: "Buy for" }).waitFor();
  await buy(sandboxed, "C5", "declined");
  await sandboxed.getByText("The card was declined. You were not charged.").waitFor();
});

for (const [signal, row] of /** @type {const} */ ([["SIGKILL", "C"], ["SIGTERM", "D"]])) {
  test(`an EventSource gets each event once across ${signal} and a restart`, async (t) => {
    await settled(dev);
    const [{ cursor }, followed] = [await seats(dev), `${signal}-followed`];
    const [online, away] = [await visit(t, `${dev.url}/f/shop/`), await visit(t, `${ownHost()}/`)];
    const recordings = [await record(online, followed, cursor), await record(away, followed, cursor)];

    // The platform stops amid these orders, once both windows have an event from which to continue.
    await place(dev, followed, `${row}1`, "slow-2");
    for (const received of recordings) await becomes(async () => (await received()).length > 0, true);
    await Promise.all([place(dev, `${signal}-bad`, `${row}2`, "declined"), place(dev, `${signal}-good`, `${row}3`, "good")]);
    assert.equal(await dev.stop(signal), signal === "SIGKILL" ? null : 0);

    // One window comes back only after more events, so it certainly has some to catch up on.
    await away.context().setOffline(true);
    dev = await develop(new URL(dev.url).host);
    await place(dev, `${signal}-next`, `${row}7`, "good");
    for (const id of [followed, `${signal}-good`, `${signal}-next`]) assert.match(await course(dev, cursor, id), /confirmed: sold/);
    // If the charge was under way when the platform stopped, it is in doubt although the provider declines it.
    assert.match(
      await course(dev, cursor, `${signal}-bad`),
      /^holding charging (failed: The card was declined|refunding refunded: The payment could not be confirmed)/,
    );
    const missed = await recordings[1]();
    await away.context().setOffline(false);
    assert.match(await order(dev, `${signal}-last`, `${row}8`, "good"), /confirmed: sold/);
    await settled(dev);

    const end = await seats(dev);
    const all = await eventsUntil(dev, cursor, ({ id }) => id === end.cursor);
    const [epoch, number] = cursor.split("-");
    assert.deepEqual(all.map(({ id }) => id), all.map((_, index) => `${epoch}-${Number(number) + index + 1}`));
    const expected = all.filter(({ topic }) => ["seat", `order/${followed}`].includes(topic));
    assert.ok(missed.every(({ data }) => !data.includes(`"${row}7"`)));
    for (const received of recordings) await becomes(received, expected);
    for (const page of [online, away]) {
      for (const [seat, status] of Object.entries(end.seats)) await shows(page, seat, status);
    }
    t.diagnostic(`${missed.length} events before the restart, and ${expected.length - missed.length} after it`);
  });
}

test("the documented command deploys the shop to a platform that allows the provider", async () => {
  const [command] = commands(TUTORIAL, "quorate deploy");
  assert.deepEqual(commands(README, "quorate deploy"), [command]);
  /** @type {(settings: string) => Promise<Platform>} */
  const up = (settings) => {
    fs.writeFileSync(`${scratch}/quorate.toml`, settings);
    return start(["up", "--listen", "127.0.0.1:0", "--data", `${scratch}/data`, "--config", `${scratch}/quorate.toml`], /^http/);
  };
  // The stand-in that `quorate dev` runs is this platform's provider.
  const deploy = (/** @type {Platform} */ { url }) =>
    shell(command.replace("https://quorate.example.com", url).replace("https://pay.example.com", `${dev.url}/f/shop_provider`), "development");

  const closed = await up("");
  await assert.rejects(deploy(closed), /`outbound.allow` does not list/);
  await closed.stop("SIGTERM");

  const [settings] = blocks(README, "toml");
  const production = await up(settings.replace("https://pay.example.com", dev.url));
  await deploy(production);
  assert.equal(await order(production, "deployed", "A1", "good"), "holding charging selling confirmed: sold");
  assert.equal((await fetch(`${production.url}/v1/functions/shop_provider`)).status, 404);
  await settled(production);
  await settled(dev);
});

/**
 * Deploys the shop to a platform of its own, which pays through a provider. Both end with the test.
 * @param {import("node:test").TestContext} t
 * @param {string} [seed]
 */
async function openShop(t, seed) {
  const provider = new Provider("live", seed);
  const url = await provider.listen();
  t.after(() => provider.close());
  const folder = fs.mkdtempSync(`${scratch}/shop-`);
  fs.writeFileSync(`${folder}/quorate.toml`, `[outbound]\nallow = ["${url}"]\n`);
  const platform = await start(["up", "--listen", "127.0.0.1:0", "--data", `${folder}/data`, "--config", `${folder}/quorate.toml`], /^http/);
  t.after(() => platform.stop("SIGTERM"));
  const quorate = (/** @type {string} */ command, input = "") => shell(`quorate ${command} --url ${platform.url}`, input);
  await quorate(`deploy --env PAYMENT_URL=${url} --secret PAYMENT_KEY`, "live");
  return { provider, platform, quorate, folder };
}

/** @type {(pid: number, ancestor: number) => boolean} */
function descends(pid, ancestor) {
  const parent = Number(/^PPid:\s*(\d+)/m.exec(fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]);
  return parent === ancestor || (parent > 1 && descends(parent, ancestor));
}

/**
 * Kills a process of a platform as soon as one with this role is ready.
 * @param {Platform} on
 * @param {string} role a daemon, and for a worker or a replica its function and state, as the status names them
 */
async function kill(on, role) {
  await becomes(async () => {
    /** @type {{ daemon: string, function?: string, state: string, pid?: number, primary?: boolean }[]} */
    const processes = await (await fetch(`${on.url}/v1/status`)).json();
    const ready = processes.filter((one) => one.state === "ready" && [one.daemon, `${one.daemon} of ${one.function}`].includes(role));
    const pid = (ready.find((one) => one.primary) ?? ready[0])?.pid;
    // The status may still list a process that has ended, and whose id another one has.
    return (pid !== undefined && descends(pid, on.pid) && process.kill(pid, "SIGKILL")) || `no ${role} is ready`;
  }, true);
}

test("a restored shop does not charge again for an order that it has forgotten", async (t) => {
  const { provider, platform, quorate, folder } = await openShop(t);
  await seats(platform);
  await quorate(`functions save shop ${folder}/shop.state`);
  assert.match(await order(platform, "forgotten", "A1", "good"), /confirmed: sold/);
  await settled(platform);

  await quorate(`functions restore shop ${folder}/shop.state`);
  await quorate("outbox shop resume");
  assert.equal(await order(platform, "forgotten", "A1", "good"), "holding charging selling confirmed: sold");
  assert.equal(provider.money("forgotten"), "paid");
});

test("each charge ends with a seat, a refund or a review, while the provider fails and processes are killed", async (t) => {
  const ORDERS = 48;
  const BUYERS = 8;
  const ORDER_MS = 600_000;
  const REQUESTS_PER_KILL = 10;
  const CARDS = ["good", "good", "good", "good", "slow-3", "slow-3", "slow-3600", "declined", "declined-3"];
  // The scheduler shares its process with the gateway, and all pods start again with it.
  const WORKER = "worker of shop-s1";
  const VICTIMS = [WORKER, "replica of shop-s1", "worker of shop-stock-s1", "scheduler", WORKER, "replica of shop-stock-s1", WORKER];
  /** @type {Record<string, string[]>} Where the money of an order can be, by its final status. */
  const MONEY = {
    confirmed: ["paid"],
    failed: ["never charged"],
    refunded: ["never charged", "returned"],
    review: ["never charged", "pending", "paid", "being returned", "returned"],
  };
  const { SEED = "1" } = process.env;
  const { provider, platform, quorate } = await openShop(t, SEED);
  await quorate("set shop_stock --env HOLD_SECONDS=30");
  const before = await seats(platform);

  // The provider's requests set the pace, so that processes die while payments are under way.
  let requests = 0;
  let kills = 0;
  let killing = Promise.resolve();
  provider.on("request", () => {
    if (++requests % REQUESTS_PER_KILL || kills === VICTIMS.length) return;
    const victim = VICTIMS[kills++];
    killing = killing.then(() => kill(platform, victim));
  });

  const names = Object.keys(before.seats);
  const orders = Array.from({ length: ORDERS }, (_, index) => ({ id: `o${index}`, seat: names[index % names.length], status: "" }));
  const waiting = orders.values();
  const buy = async () => {
    for (const order of waiting) {
      await place(platform, order.id, order.seat, provider.draw(`card ${order.id}`, CARDS));
      // The stream of events breaks off when the gateway dies.
      await becomes(() => course(platform, before.cursor, order.id).then(() => order.id), order.id, ORDER_MS);
      order.status = (await ask(platform, `/orders/${order.id}`)).status;
    }
  };
  await Promise.all(Array.from({ length: BUYERS }, buy));
  await killing;
  await settled(platform);

  const books = orders.map((order) => ({ ...order, money: provider.money(order.id) }));
  const entries = books.map(({ status, money }) => `${status} and ${money}`);
  const totals = [...new Set(entries)].sort().map((entry) => `${entries.filter((other) => other === entry).length} ${entry}`);
  t.diagnostic(`SEED=${SEED}: ${requests} requests, ${kills} kills, ${provider.denied.size} charges denied; ${totals.join(", ")}`);
  assert.deepEqual(books.filter(({ status, money }) => !MONEY[status].includes(money)), []);

  const withStatus = (/** @type {string} */ status) => books.filter((order) => order.status === status);
  const end = await seats(platform);
  const taken = Object.entries(end.seats).filter(([, status]) => status !== "free");
  assert.deepEqual(taken.sort(), withStatus("confirmed").map(({ seat }) => [seat, "sold"]).sort());
  for (const { id, seat } of withStatus("confirmed")) assert.equal(JSON.parse(await quorate(`state shop_stock --key ${seat}`)), id);
  const events = await eventsUntil(platform, before.cursor, ({ id }) => id === end.cursor);
  const reviews = events.filter(({ topic }) => topic === "review").map(({ data }) => data);
  assert.deepEqual(reviews.sort(), withStatus("review").map(({ id }) => id).sort());

  // Correct books prove little unless all of this has happened.
  assert.deepEqual(provider.faults, new Set(FAULTS));
  assert.ok(kills === VICTIMS.length && provider.denied.size > 0);
  assert.ok(entries.includes("confirmed and paid") && entries.includes("refunded and returned"));
});
