// Sends the same requests to programs behind Apache's mod_cgi, and to their modules behind a gateway.
const assert = require("node:assert/strict");
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const net = require("node:net");
const os = require("node:os");
const path = require("node:path");
const { after, before, test } = require("node:test");
const { setTimeout: pause } = require("node:timers/promises");
const { gzipSync } = require("node:zlib");
const { LOGIN, PROGRAMS, up } = require("./platform.cjs");

const NAMES = ["probe", "echo", "login", "pages"];
const PAGE = fs.readFileSync(path.join(__dirname, "../../../docs/programs.md"), "utf8").split("## Differences from Apache")[1];

/** Variables and headers about the server, its files or the connection. */
const OF_SERVERS = [
  ...["SERVER_SOFTWARE", "SERVER_ADDR", "SERVER_ADMIN", "SERVER_SIGNATURE", "HTTP_CONNECTION", "PATH", "PATH_TRANSLATED"],
  ...["SCRIPT_FILENAME", "DOCUMENT_ROOT", "CONTEXT_PREFIX", "CONTEXT_DOCUMENT_ROOT"],
  ...["Server", "Transfer-Encoding", "Content-Security-Policy", "X-Content-Type-Options"],
];

const say = (output) => `/f/probe?say=${Buffer.from(output).toString("hex").replace(/../g, "%$&")}`;
const FORM = { "content-type": "application/x-www-form-urlencoded" };

/** Each request with its headers and its body. */
const SAME = [
  ["GET /f/probe/"],
  ["GET /f/probe/a%20b/%C3%BC/100%25?x=%20&y=a+b&z"],
  ["GET /f/probe/a%3Fb/a%23b/a%2Fb;c=1"],
  ["GET /f/probe/x", { host: "example.com", accept: ["a/b", "c/d"], cookie: "a=1; b=2", "x-empty": "" }],
  ["GET /f/probe/x", { authorization: "Basic YWRhOnB3", proxy: "evil", x_forged: "1", "x.forged": "1" }],
  ["POST /f/probe/x", FORM, "a=1&b=2"],
  ["POST /f/probe/x", { "content-length": 0 }],
  ["PUT /f/probe/x", { "content-type": "a/b" }, Buffer.from(Array.from({ length: 70_000 }, (_, at) => at))],
  ["POST /f/probe/x", { "content-encoding": "gzip" }, gzipSync("hook")],
  ["DELETE /f/probe/x"],
  ["PATCH /f/probe/x", {}, "{}"],
  ["PROPFIND /f/probe/x", { depth: 1, "content-length": 0 }],
  ["OPTIONS /f/probe/x", { origin: "https://example.org", "access-control-request-method": "PUT" }],
  [`OPTIONS ${say("Status: 204\nAccess-Control-Allow-Origin: *\n\n")}`, { origin: "https://example.org" }],
  [`HEAD ${say("Content-Type: text/plain\n\n")}`],
  [`HEAD ${say("Content-Type: text/plain\nContent-Length: 5000\n\n")}`],
  [`GET ${say("Status: 204\n\n")}`],
  [`GET ${say('Status: 304\nETag: "1"\n\n')}`],
  [`GET ${say("Status: 418 Teapot\r\nContent-Type: a/b\r\nContent-Location: /mine\r\n\r\ntea\r\n")}`],
  [`GET ${say("Content-Type: a/b\nSet-Cookie: a=1\nSet-Cookie: b=2; Path=/\nVary: a\n\n")}`],
  [`GET ${say("Status: 301\nContent-Type: a/b\nLocation: /there\n\nmoved")}`],
  ["GET /f/echo"],
  ["POST /f/echo/a%3Fb?c=%23", { cookie: "a=1" }, "body"],
  ["GET /f/login/"],
  ["HEAD /f/login/page.js"],
  ["GET /f/login/me"],
  ["POST /f/login/login", FORM, "name=Ada&password=open+sesame"],
  ["POST /f/login/login", FORM, "name=Ada&password=wrong"],
  ["DELETE /f/login/me"],
  ["GET /f/pages/", { authorization: "Basic YWRhOnB3" }],
  ["GET /f/pages/items/%3Ca%3Fb%23c%2Fd"],
  ["POST /f/pages/items", FORM, "name=tea"],
  ["PUT /f/pages/items", {}, "tea"],
  ["GET /f/pages/file.txt", { range: "bytes=2-4" }],
  ["HEAD /f/pages/file.txt"],
  ["GET /f/pages/file.txt", { "if-modified-since": "Sun, 09 Sep 2001 01:46:40 GMT" }],
];

/** Each request with what the page says about it, and the names of what differs. */
const DIFFERENT = [
  ["`PATH_INFO` to an empty string", ["PATH_INFO"], "GET /f/probe"],
  ["`//`, `.` and `..`", ["PATH_INFO"], "GET /f/probe/a//b/../c"],
  ["control characters", ["status"], "GET /f/probe/a%09b"],
  ["listed in `Connection`", ["HTTP_X_HOP"], "GET /f/probe/", { connection: "x-hop", "x-hop": 1 }],
  ["`Proxy-Authorization`", ["HTTP_PROXY_AUTHORIZATION"], "GET /f/probe/", { "proxy-authorization": "Basic YQ==" }],
  ["chunked", ["CONTENT_LENGTH", "HTTP_TRANSFER_ENCODING"], "POST /f/probe/", { "transfer-encoding": "chunked" }, "a"],
  ["`Location` without `Status`", ["status"], `GET ${say("Location: /f/probe/\n\n")}`],
  ["malformed response", ["status"], `GET ${say("no header\n\n")}`],
  ["conditional request", ["status"], `GET ${say('Content-Type: a/b\nETag: "1"\n\ntea')}`, { "if-none-match": '"1"' }],
];

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "quorate-apache-"));
let apache, platform;

async function startApache() {
  const free = net.createServer().listen(0, "127.0.0.1");
  await once(free, "listening");
  const { port } = free.address();
  await once(free.close(), "close");
  // Apache does not answer as root.
  fs.chmodSync(folder, 0o755);
  NAMES.forEach((name) => fs.copyFileSync(`${PROGRAMS}/${name}`, `${folder}/${name}`));
  const modules = ["mpm_prefork", "authz_core", "alias", "cgi", "env"];
  const settings = [
    ...modules.map((name) => `LoadModule ${name}_module /usr/lib/apache2/modules/mod_${name}.so`),
    ...[`Listen 127.0.0.1:${port}`, "ServerName localhost", `PidFile ${folder}/pid`, `ErrorLog ${folder}/log`, "User nobody", "Group nogroup"],
    ...[`DocumentRoot ${folder}`, `ScriptAlias /f/ ${folder}/`, "AllowEncodedSlashes On"],
    // Apache otherwise drops the length that a program states.
    ...["SetEnv ap_trust_cgilike_cl 1", "<Directory />", "CGIPassAuth On", "</Directory>", "<Files login>"],
    ...Object.entries(LOGIN).map(([name, value]) => `SetEnv ${name} "${value}"`),
    "</Files>\n",
  ];
  fs.writeFileSync(`${folder}/apache.conf`, settings.join("\n"));
  // When it ends, it signals its whole process group.
  const child = spawn("/usr/sbin/apache2", ["-DFOREGROUND", "-f", `${folder}/apache.conf`], { stdio: "inherit", detached: true });
  const ended = once(child, "exit");
  while (!(await ask(port, "GET /").catch(() => assert.equal(child.exitCode, null)))) await pause(20);
  return { port, stop: () => (child.kill("SIGTERM"), ended) };
}

/** What a client learns from an answer: its status, its headers and its body, and the variables that the probe has listed. */
async function ask(port, line, headers = {}, body = undefined) {
  const [method, target] = line.split(" ");
  const options = { host: "127.0.0.1", port, method, path: target, headers: { host: "localhost:7400", ...headers }, agent: false };
  const [answer] = await once(http.request(options).end(body), "response");
  const seen = { ...answer.headers, status: answer.statusCode, body: Buffer.concat(await answer.toArray()).toString("latin1") };
  if (seen.body.includes("GATEWAY_INTERFACE=")) {
    const end = seen.body.indexOf("\n\n");
    for (const [, name, value] of seen.body.slice(0, end).matchAll(/^([^=\n]+)=(.*)$/gm)) seen[name] = value;
    Object.assign(seen, { body: seen.body.slice(end), REMOTE_PORT: /^\d+$/.test(seen.REMOTE_PORT) });
  }
  for (const name of [...OF_SERVERS, "Date", "Connection", "ap_trust_cgilike_cl"]) {
    delete seen[name === name.toUpperCase() ? name : name.toLowerCase()];
  }
  // Apache sends a body of unknown length in chunks.
  if (method !== "HEAD" && ![204, 304].includes(seen.status)) delete seen["content-length"];
  return seen;
}

const both = (request) => Promise.all([platform, apache].map(({ port }) => ask(port, ...request)));

before(async () => {
  platform = await up();
  NAMES.forEach((name) => platform.deploy(name, "--public"));
  apache = await startApache();
});

after(async () => {
  await Promise.all([apache?.stop(), platform?.stop()]);
  fs.rmSync(folder, { recursive: true });
});

for (const request of SAME) {
  test(`both answer ${decodeURIComponent(request[0]).replace(/\s+/g, " ")} in the same way`, async () => {
    const [ours, theirs] = await both(request);
    assert.deepEqual(ours, theirs);
    assert.ok(ours.status < 500, ours.body);
  });
}

for (const [words, names, ...request] of DIFFERENT) {
  test(`the page has the difference: ${words}`, async () => {
    const [ours, theirs] = await both(request);
    const all = Object.keys({ ...ours, ...theirs }).filter((name) => String(ours[name]) !== String(theirs[name]));
    assert.deepEqual(all.includes("status") ? ["status"] : all.sort(), names, JSON.stringify([ours, theirs]));
    assert.ok(PAGE.includes(words));
  });
}

test("the page names the variables and headers that are not compared", () => {
  assert.deepEqual(OF_SERVERS.filter((name) => !PAGE.includes(`\`${name}\``)), []);
});
