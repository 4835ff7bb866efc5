//! Answers HTTP requests as a CGI program: variables describe the request, and the output begins
//! with headers.

use quorate_function::{output, variable};

const TEXT: &str = "text/plain; charset=utf-8";
const PAGE: &str = "<!doctype html>
<title>{{name}}</title>
<h1>{{name}}</h1>
<p>Add <code>hello/Ada</code> to the address of this page.</p>
";

fn main() {
    let method = variable("REQUEST_METHOD").unwrap_or_default();
    let path = variable("PATH_INFO").unwrap_or_default();
    let parts: Vec<_> = path.split('/').skip(1).collect();
    match (method.as_str(), parts.as_slice()) {
        ("GET" | "HEAD", [] | [""]) => answer(200, "text/html; charset=utf-8", PAGE),
        ("GET" | "HEAD", ["hello", name]) if !name.is_empty() => {
            answer(200, TEXT, &format!("Hello, {name}!\n"));
        }
        _ => answer(404, TEXT, "Not found\n"),
    }
}

fn answer(status: u16, content_type: &str, body: &str) {
    output(format!("Status: {status}\n"));
    output(format!("Content-Type: {content_type}\n\n{body}"));
}

#[cfg(test)]
mod tests;
