//! No request sets a variable that the gateway vouches for, leads a program's links to another host, or hides its sender from a proxy's
//! gateway.
//!
//! The first line of the input is the request's target, and each other one is a header. All of it is the body, too.

use std::{collections::BTreeMap, net::IpAddr};

use hyper::http::{HeaderValue, Request, request::Parts};
use quorate_dag::{Limits, Value};
use quorate_formats::function::is_free_name;
use quorate_gateway::{fuzz::read_head, program_variables};

fn head(input: &[u8]) -> Option<Parts> {
    let mut lines = input.split(|byte| *byte == b'\n');
    let mut request = Request::builder().uri(lines.next().filter(|target| target.starts_with(b"/"))?);
    for (line, colon) in lines.filter_map(|line| Some((line, memchr::memchr(b':', line)?))).take(100) {
        request = request.header(&line[..colon], line[colon + 1..].trim_ascii());
    }
    Some(request.body(()).ok()?.into_parts().0)
}

fn check_variables(lines: &str) {
    let pairs = lines.lines().map(|line| line.split_once('=').expect("each line is a variable"));
    let variables: BTreeMap<_, _> = pairs.collect();
    assert!(variables.len() == lines.lines().count() && !lines.contains(['\0', '\r']), "{lines:?}");
    assert!(!variables.contains_key("REMOTE_USER") && !variables.contains_key("HTTP_PROXY"), "{lines:?}");
    assert!(variables.get("HTTP_AUTHORIZATION").is_none_or(|value| !value.contains("quorate_")), "{lines:?}");
    let script = variables["SCRIPT_NAME"];
    assert!(
        !script[1..].starts_with(['/', '\\']) && !script.contains(['?', '#']),
        "{script} is no path on this host"
    );
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let body = Value::from_text(input);
    assert_eq!(Value::read(&body.to_string(), &Limits::default()), Ok(body));
    let Some(mut head) = head(input) else { return };
    if let Ok(lines) = program_variables("shop", head.clone(), &[], "", 0) {
        check_variables(&lines);
    }
    let (sender, proxy) = (IpAddr::from([203, 0, 113, 7]), IpAddr::from([10, 0, 0, 1]));
    let (client, program) = read_head(head.clone(), sender);
    assert_eq!(client, sender);
    assert!(program.is_none_or(|name| is_free_name(&name)));

    let claimed = head.headers.get("x-forwarded-for").map_or(&[][..], HeaderValue::as_bytes);
    let appended = HeaderValue::from_bytes(&[claimed, format!(", {sender}").as_bytes()].concat());
    head.headers.insert("x-forwarded-for", appended.expect("both parts are valid"));
    assert_eq!(read_head(head, proxy).0, sender, "the sender hides behind the proxy");
}
