// Uses the pages of programs in Chromium: an ordinary application, and a hostile one beside it.
const assert = require("node:assert/strict");
const { execSync } = require("node:child_process");
const { after, before, test } = require("node:test");
const { setTimeout: pause } = require("node:timers/promises");
const { chromium } = require("playwright-core");
const { LOGIN, up } = require("./platform.cjs");

let browser, platform;

const at = (host) => `http://${host}:${platform.port}`;
const say = (output) => `?say=${Buffer.from(output).toString("hex").replace(/../g, "%$&")}`;

/** Logs in at the application, and returns the page. */
async function logIn(host) {
  const page = await (await browser.newContext()).newPage();
  await page.goto(at(host));
  await page.getByText("Hello, stranger! Visit 1").waitFor();
  await page.getByLabel("Name").fill("Ada");
  await page.getByLabel("Password").fill(LOGIN.PASSWORD);
  await page.getByRole("button", { name: "Log in" }).click();
  await page.getByText("Hello, Ada! Visit 2").waitFor();
  return page;
}

/** Submits a form from the open page, and returns the text of the answer. */
async function submit(page, action) {
  const send = (action) => document.body.appendChild(Object.assign(document.createElement("form"), { method: "post", action })).submit();
  await Promise.all([page.waitForURL(action), page.evaluate(send, action)]);
  return page.locator("body").textContent();
}

before(async () => {
  const args = ["--no-sandbox", "--host-resolver-rules=MAP *.apps.test 127.0.0.1"];
  browser = await chromium.launch({ executablePath: execSync("command -v chromium", { encoding: "utf8" }).trim(), args });
  platform = await up("gateway.domain=apps.test");
  platform.deploy("login");
  platform.deploy("login", "--name", "größe", "--public");
  platform.deploy("probe", "--public");
  platform.deploy("probe", "--name", "evil", "--public");
});

after(() => Promise.all([browser?.close(), platform?.stop()]));

test("an application has a form, a login, a module script, fetch and storage", async () => {
  for (const host of ["login.localhost", "größe.localhost", "größe.apps.test"]) await logIn(host);
});

test("a form works on a page that hides its address", async () => {
  platform.deploy("probe", "--name", "shy");
  const page = await browser.newPage();
  await page.goto(`${at("shy.localhost")}/${say("Content-Type: text/html\nReferrer-Policy: no-referrer\n\n<body>")}`);
  assert.match(await submit(page, `${at("shy.localhost")}/form`), /^HTTP_ORIGIN=null$/m);
});

test("a hostile program reaches neither the API, nor the page, nor another program", async () => {
  const page = await logIn("login.localhost");
  const hostile = () => page.goto(`${at("evil.localhost")}/${say("Content-Type: text/html\n\n<body>")}`);
  await hostile();
  const others = ["127.0.0.1", "localhost", "nobody.localhost"].map(at);
  const seen = await page.evaluate(async ([others, login]) => {
    const read = (url, options) => fetch(url, options).then((answer) => answer.text(), () => "refused");
    const seen = { own: await read("/v1/functions"), me: await read(`${login}/me`, { credentials: "include" }), cookies: document.cookie, api: [] };
    for (const gateway of others) {
      seen.api.push(await read(`${gateway}/v1/functions`), await read(`${gateway}/v1/functions/login`, { method: "DELETE" }));
      for (const referrerPolicy of ["", "no-referrer"]) {
        await read(`${gateway}/v1/expressions`, { method: "POST", mode: "no-cors", referrerPolicy, body: '{"expression": "1+2"}' });
      }
      const frame = document.body.appendChild(Object.assign(document.createElement("iframe"), { src: gateway }));
      await new Promise((loaded) => (frame.onload = loaded));
      seen.api.push(frame.contentDocument ? "read" : "refused");
    }
    return seen;
  }, [others, at("login.localhost")]);
  assert.match(seen.own, /^PATH_INFO=\/v1\/functions$/m);
  assert.deepEqual([seen.me, seen.cookies, seen.api], ["refused", "", Array(9).fill("refused")]);
  assert.match(await submit(page, `${others[0]}/v1/queues/inbound/redrive`), /foreign-page/);
  const metrics = await (await fetch(`${others[0]}/metrics`)).text();
  assert.deepEqual(metrics.match(/(?<=route="\/v1\/expressions".*)status=.*/g), ['status="403"} 6']);

  // Its page outlives it.
  await hostile();
  platform.run("functions", "remove", "evil");
  assert.equal(await page.evaluate(async () => (await fetch("/v1/functions")).status), 404);
});

test("programs of one domain don't get or use each other's cookies", async () => {
  platform.deploy("probe", "--name", "evil", "--public");
  const page = await (await browser.newContext()).newPage();
  const [own, evil] = ["probe.apps.test", "evil.apps.test"].map(at);
  const visit = (origin, headers = "") => page.goto(`${origin}/${say(`Content-Type: text/html\n${headers}\n<body>`)}`);
  await visit(own, "Set-Cookie: session=1; Domain=apps.test; SameSite=Strict\n");
  assert.match(await submit(page, `${own}/form`), /^HTTP_COOKIE=session=1$/m);
  await visit(evil);
  assert.equal(await page.evaluate(() => document.cookie), "");
  assert.doesNotMatch(await submit(page, `${own}/form`), /HTTP_COOKIE/);
  await visit(evil, "Referrer-Policy: no-referrer\n");
  assert.doesNotMatch(await submit(page, `${own}/form`), /HTTP_COOKIE/);
});

test("with tokens, a public application works as before, and another one asks for a token", async () => {
  platform.run("tokens", "make", "owner", "--scope", "admin");
  const page = await browser.newPage();
  while ((await page.goto(at("login.localhost"))).status() !== 401) await pause(100);
  await logIn("größe.apps.test");
});
