// Answers HTTP requests.

const PAGE = `<!doctype html>
<title>{{name}}</title>
<h1>{{name}}</h1>
<p>Add <code>hello/Ada</code> to the address of this page.</p>
`;

export default function serve({ method, path }) {
  if (method === "GET" || method === "HEAD") {
    if (path === "/") return { headers: { "Content-Type": "text/html; charset=utf-8" }, body: PAGE };
    const [, name] = /^\/hello\/([^/]+)$/.exec(path) ?? [];
    if (name) return { body: `Hello, ${name}!\n` };
  }
  return { status: 404, body: "Not found\n" };
}
