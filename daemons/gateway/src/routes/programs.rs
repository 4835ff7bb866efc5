//! Programs over HTTP: `/f/NAME/any/path?query` answers with what the program writes, as web servers do with CGI programs
//! (RFC 3875).
//!
//! A request is one like any other. Its expression calls the program with two texts: the environment variables that
//! describe the request, and the body.

use super::repeats::VARIABLES;
use super::requests::{accepted, location, request_id, submit, take_result, text_of, unknown};
use crate::api::Problem;
use crate::{
    access::Caller,
    extract::Path,
    gateway::Gateway,
    problem::{MALFORMED_ANSWER, MALFORMED_PATH, NOT_A_PROGRAM},
    serve::Client,
};
use axum::{
    extract::{Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use quorate_dag::{Value, normal_name};
use std::{collections::BTreeMap, fmt::Write, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Headers about the connection. They are not the program's to see or to set.
const OF_THE_CONNECTION: [HeaderName; 8] = [
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::PROXY_AUTHENTICATE,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
];

/// Answers a request with any method.
pub(super) async fn run(
    State(gateway): State<Arc<Gateway>>,
    Path(place): Path<BTreeMap<String, String>>,
    Caller(caller): Caller,
    request: Request,
) -> Result<Response, Problem> {
    let arrived = Instant::now();
    let (head, body) = request.into_parts();
    let name = place.get("function").map(|name| normal_name(name).into_owned()).unwrap_or_default();
    let callee = gateway.callees.find(gateway.engine.store(), &name).await?;
    let callee = callee.ok_or_else(|| unknown(&name))?;
    if callee.shape.export != "_start" {
        return Err(NOT_A_PROGRAM.with(format!("call `{name}` with POST /v1/functions/{name}")));
    }
    let bytes_max = usize::try_from(callee.limits.input).unwrap_or(usize::MAX);
    let body = gateway.bodies.read(&head.headers, body, (bytes_max, "the function's limit of input")).await?;
    let path = place.get("path").map(String::as_str);
    let variables = variables(&name, path, &caller, &head, body.len())?;
    let text = |bytes: &[u8]| Value::from_text(bytes).to_string();
    let request = quorate_request::Request {
        expression: format!("{name}({VARIABLES}, body)"),
        parameters: [(VARIABLES.into(), text(variables.as_bytes())), ("body".into(), text(&body))].into(),
        digits: None,
        receipt: false,
        functions: [(name, quorate_request::Callee { shape: callee.shape.clone().for_request(), ..callee })]
            .into(),
        caller,
    };
    let id = request_id(&head.headers)?;
    let wait = preferred_wait(&head.headers, gateway.config.timeouts.wait);
    let mut record = submit(&gateway, id, request, wait).await?;
    if record.outcome.is_none() {
        return Ok(accepted(&gateway, &head.headers, &record));
    }
    let result = take_result(&gateway, &head.headers, &mut record, arrived).map_err(|problem| {
        // Whatever the client sent, the program should have answered.
        let status = if problem.status == 422 { StatusCode::BAD_GATEWAY.as_u16() } else { problem.status };
        Problem { status, ..problem }
    })?;
    let mut response = answer(&text_of(&result).unwrap_or_default()).map_err(|problem| {
        let kept = if record.request.uses_state() {
            "; it has ended well, so its changes of the state took effect"
        } else {
            ""
        };
        Problem { detail: problem.detail + kept, id: Some(id), ..problem }
    })?;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_LOCATION, location(&head.headers, id));
    // A program's page may do what it likes, but not act as one of the gateway's.
    let sandbox = "sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts";
    headers.append(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(sandbox));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Ok(response)
}

/// How long to wait for the answer. `Prefer: respond-async` asks for none, and `Prefer: wait=5` for five seconds
/// (RFC 7240).
fn preferred_wait(headers: &HeaderMap, longest: Duration) -> Option<Duration> {
    let preferences = headers.get_all("prefer").iter().filter_map(|value| value.to_str().ok());
    let mut wait = Some(longest);
    for preference in preferences.flat_map(|value| value.split([',', ';'])).map(str::trim) {
        if preference.eq_ignore_ascii_case("respond-async") {
            wait = None;
        } else if let Some(seconds) = preference.strip_prefix("wait=").and_then(|text| text.parse().ok()) {
            wait = wait.map(|_| Duration::from_secs(seconds).min(longest));
        }
    }
    wait
}

/// The environment variables for a request, a line for each (RFC 3875, section 4.1).
fn variables(
    name: &str,
    path: Option<&str>,
    caller: &str,
    head: &Parts,
    length: usize,
) -> Result<String, Problem> {
    let path = path.map(|path| format!("/{path}")).unwrap_or_default();
    if path.contains(char::is_control) {
        return Err(MALFORMED_PATH.with("the path has control characters"));
    }
    let text =
        |name: &HeaderName| head.headers.get(name).map(HeaderValue::as_bytes).map(String::from_utf8_lossy);
    let host = text(&header::HOST).unwrap_or_default();
    // An IPv6 address in brackets has colons, too.
    let (server, port) = match host.rsplit_once(':') {
        Some((server, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => (server, port),
        _ => (&*host, "80"),
    };
    let client = head.extensions.get::<Client>().map(|client| client.0.to_string()).unwrap_or_default();
    let mut lines = String::new();
    let mut set = |variable: &str, value: &str| writeln!(lines, "{variable}={value}").expect("it is a text");
    set("GATEWAY_INTERFACE", "CGI/1.1");
    set("SERVER_SOFTWARE", "quorate");
    set("SERVER_PROTOCOL", "HTTP/1.1");
    set("SERVER_NAME", server);
    set("SERVER_PORT", port);
    set("REQUEST_METHOD", head.method.as_str());
    set("SCRIPT_NAME", &format!("/f/{name}"));
    set("PATH_INFO", &path);
    set("QUERY_STRING", head.uri.query().unwrap_or_default());
    set("REMOTE_ADDR", &client);
    if !caller.is_empty() {
        set("AUTH_TYPE", "Bearer");
        set("REMOTE_USER", caller);
    }
    if length > 0 {
        set("CONTENT_LENGTH", &length.to_string());
    }
    if let Some(value) = text(&header::CONTENT_TYPE) {
        set("CONTENT_TYPE", &value);
    }
    for header in head.headers.keys() {
        // The token is not for the program. `HTTP_PROXY` would be taken for a setting, and a `_` for a `-`.
        let is_hidden = [header::AUTHORIZATION, header::CONTENT_TYPE].contains(header)
            || OF_THE_CONNECTION.contains(header)
            || header == "proxy"
            || header.as_str().contains('_');
        if !is_hidden {
            let separator = if header == header::COOKIE { "; " } else { ", " };
            let values = head.headers.get_all(header).iter();
            let values: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
            let variable = header.as_str().to_uppercase().replace('-', "_");
            set(&format!("HTTP_{variable}"), &values.join(separator));
        }
    }
    Ok(lines)
}

/// The response that a program wrote: headers, an empty line, and the body (RFC 3875, section 6).
fn answer(output: &[u8]) -> Result<Response, Problem> {
    let malformed = |what: String| {
        let example = "`Content-Type: text/plain`";
        MALFORMED_ANSWER
            .with(format!("{what}; a program writes headers such as {example}, an empty line and the body"))
    };
    let (mut rest, mut status, mut headers) = (output, None, HeaderMap::new());
    loop {
        let end = rest.iter().position(|byte| *byte == b'\n');
        let end = end.ok_or_else(|| malformed("its output has no empty line after the headers".into()))?;
        let line = rest[..end].trim_ascii_end();
        rest = &rest[end + 1..];
        if line.is_empty() {
            break;
        }
        let header = line.iter().position(|byte| *byte == b':').and_then(|colon| {
            let value = HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?;
            Some((HeaderName::from_bytes(&line[..colon]).ok()?, value))
        });
        let shown = String::from_utf8_lossy(line);
        let (name, value) =
            header.ok_or_else(|| malformed(format!("its line `{shown:.80}` is no header")))?;
        if name == "status" {
            let code = value.as_bytes().get(..3).and_then(|code| StatusCode::from_bytes(code).ok());
            let code = code.filter(|code| !code.is_informational());
            status =
                Some(code.ok_or_else(|| malformed(format!("its line `{shown:.80}` has no status code")))?);
        } else if !OF_THE_CONNECTION.contains(&name) {
            headers.append(name, value);
        }
    }
    if headers.is_empty() && status.is_none() {
        return Err(malformed("its output begins with an empty line".into()));
    }
    let usual = if headers.contains_key(header::LOCATION) { StatusCode::FOUND } else { StatusCode::OK };
    let mut response = (status.unwrap_or(usual), rest.to_vec()).into_response();
    response.headers_mut().remove(header::CONTENT_TYPE); // that of all bytes
    response.headers_mut().extend(headers);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_formats::environment::{EnvironmentError, VariableChanges};

    fn answered(output: &str) -> (u16, Vec<(String, String)>) {
        let response = answer(output.as_bytes()).expect("it is an answer");
        let headers = response.headers().iter();
        let headers = headers.map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()));
        (response.status().as_u16(), headers.collect())
    }

    #[test]
    fn a_program_sets_status_and_headers() {
        let header = |name: &str, value: &str| vec![(name.to_owned(), value.to_owned())];
        assert_eq!(answered("Content-Type: text/plain\n\nhi"), (200, header("content-type", "text/plain")));
        assert_eq!(answered("Status: 404 Not Found\r\n\r\n"), (404, vec![]));
        assert_eq!(answered("location: /elsewhere\n\n"), (302, header("location", "/elsewhere")));
        assert_eq!(answered("Connection: close\nStatus:204\n\n"), (204, vec![]));
    }

    #[test]
    fn other_output_is_explained() {
        for (output, cause) in [
            ("", "no empty line"),
            ("hello", "no empty line"),
            ("hello\n\n", "`hello` is no header"),
            ("\nhello", "begins with an empty line"),
            ("Status: fine\n\n", "no status code"),
            ("Status: 100\n\n", "no status code"),
        ] {
            let problem = answer(output.as_bytes()).expect_err(output);
            assert!(problem.detail.contains(cause) && problem.status == 502, "{problem:?}");
        }
    }

    #[test]
    fn a_program_sees_the_request_without_the_token() {
        let request = Request::builder()
            .method("PUT")
            .uri("/f/shop/a%20b?x=1&y")
            .header("host", "[::1]:7400")
            .header("authorization", "Bearer secret")
            .header("proxy", "evil")
            .header("x_forged", "1")
            .header("x-signature", "abc")
            .header("content-type", "text/plain")
            .header("cookie", "a=1")
            .header("cookie", "b=2");
        let (head, ()) = request.body(()).expect("it is a request").into_parts();
        let lines = variables("shop", Some("a b"), "ada", &head, 7).expect("it is well-formed");
        let expected = "GATEWAY_INTERFACE=CGI/1.1 SERVER_SOFTWARE=quorate SERVER_PROTOCOL=HTTP/1.1 \
             SERVER_NAME=[::1] SERVER_PORT=7400 REQUEST_METHOD=PUT SCRIPT_NAME=/f/shop PATH_INFO=/a b \
             QUERY_STRING=x=1&y REMOTE_ADDR= AUTH_TYPE=Bearer REMOTE_USER=ada CONTENT_LENGTH=7 CONTENT_TYPE=text/plain HTTP_HOST=[::1]:7400 \
             HTTP_X_SIGNATURE=abc HTTP_COOKIE=a=1; b=2 ";
        assert_eq!(lines.replace('\n', " "), expected);
        assert_eq!(variables("shop", Some("a\nHTTP_X=1"), "", &head, 0).expect_err("refused").status, 400);
    }

    #[test]
    fn a_function_has_no_variables_of_its_own_that_describe_requests() {
        let request = Request::builder().uri("/f/shop").header("content-type", "a/b").header("x-a", "1");
        let (head, ()) = request.body(()).expect("it is a request").into_parts();
        let lines = variables("shop", None, "ada", &head, 7).expect("it is well-formed");
        for (name, _) in lines.lines().filter_map(|line| line.split_once('=')) {
            let own = VariableChanges::from([(name.to_owned(), Some(String::new()))]);
            assert_eq!(own.to_variables(), Err(EnvironmentError::OfRequests(name.to_owned())));
        }
    }

    #[test]
    fn a_client_says_how_long_it_waits() {
        let longest = Duration::from_secs(45);
        for (prefer, wait) in [
            ("", Some(45)),
            ("respond-async", None),
            ("respond-async, wait=10", None),
            ("wait=10", Some(10)),
            ("wait=900", Some(45)),
            ("return=minimal", Some(45)),
        ] {
            let headers =
                HeaderMap::from_iter([(HeaderName::from_static("prefer"), HeaderValue::from_static(prefer))]);
            assert_eq!(preferred_wait(&headers, longest), wait.map(Duration::from_secs), "{prefer}");
        }
    }
}
