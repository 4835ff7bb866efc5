//! The environment variables that describe a request to a program (RFC 3875, section 4.1).

use super::{
    address::{Address, decoded, is_from_neighbour, split_port},
    answer::OF_THE_CONNECTION,
};
use crate::{
    api::Problem,
    forwarded::{self, Peer},
    origins,
    problem::WithDetail,
};
use axum::http::{HeaderName, HeaderValue, header, request::Parts};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_config::GatewayConfig;
use quorate_request::ProblemKind;
use quorate_transport::token::PREFIX;
use std::{fmt::Write, net::Ipv4Addr};

/// A line for each variable that a gateway on this machine would give to a public program for a request. Its path is that below
/// the program's, and `own` are the names of the program's own variables.
///
/// # Errors
/// When the path is malformed.
pub fn program_variables(
    name: &str,
    mut head: Parts,
    own: &[String],
    caller: &str,
    length: usize,
) -> Result<String, Problem> {
    let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
    let name = utf8_percent_encode(name, NON_ALPHANUMERIC).to_string().replace("%5F", "_");
    head.uri = format!("/f/{name}{target}")
        .parse()
        .map_err(|error| ProblemKind::MalformedPath.with(format!("{error}")))?;
    head.headers.entry(header::HOST).or_insert(HeaderValue::from_static("localhost"));
    head.extensions.insert(Peer { address: (Ipv4Addr::LOCALHOST, 0).into(), has_tls: false });
    let address = Address::of_path(head.uri.path(), &head.headers)?;
    Ok(of(&GatewayConfig::default(), &address, &head, (own, true), caller, length))
}

/// A line for each variable. `own` are the names of the program's own ones, `caller` is that of the request's token, and `length`
/// is that of its body.
pub(super) fn of(
    config: &GatewayConfig,
    address: &Address,
    head: &Parts,
    (own, is_public): (&[String], bool),
    caller: &str,
    length: usize,
) -> String {
    let (is_https, peer) = (forwarded::is_https(head), Peer::of(head).address);
    let (server, port) = split_port(origins::host(head).unwrap_or_default());
    let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
    let mut lines = String::new();
    // A deployment can have variables with the names that are only a custom of web servers.
    let mut set = |variable: &str, value: &str| {
        if !own.iter().any(|name| name == variable) {
            writeln!(lines, "{variable}={value}").expect("it is a text");
        }
    };
    set("GATEWAY_INTERFACE", "CGI/1.1");
    set("SERVER_SOFTWARE", "quorate");
    set("SERVER_PROTOCOL", &format!("{:?}", head.version));
    set("SERVER_NAME", server);
    set("SERVER_PORT", port.unwrap_or(if is_https { "443" } else { "80" }));
    set("REQUEST_SCHEME", if is_https { "https" } else { "http" });
    if is_https {
        set("HTTPS", "on");
    }
    set("REQUEST_METHOD", head.method.as_str());
    set("REQUEST_URI", &(forwarded::prefix(&head.headers) + target));
    set("SCRIPT_NAME", decoded(&address.script).as_ref().unwrap_or(&address.script));
    set("PATH_INFO", &address.path);
    set("QUERY_STRING", head.uri.query().unwrap_or_default());
    set("REMOTE_ADDR", &peer.ip().to_canonical().to_string());
    set("REMOTE_PORT", &peer.port().to_string());
    if !caller.is_empty() {
        set("AUTH_TYPE", "Bearer");
        set("REMOTE_USER", caller);
    }
    if length > 0 || head.headers.contains_key(header::CONTENT_LENGTH) {
        set("CONTENT_LENGTH", &length.to_string());
    }
    for name in head.headers.keys() {
        let values = head.headers.get_all(name).iter().map(text_of);
        let value = values.collect::<Vec<_>>().join(if name == header::COOKIE { "; " } else { ", " });
        let is_hidden = match *name {
            // Only a public program has a login of its own, and no program gets one of the platform's tokens.
            header::AUTHORIZATION => !is_public || !caller.is_empty() || value.contains(PREFIX),
            header::COOKIE => is_from_neighbour(config, head),
            _ => false,
        };
        if name == header::CONTENT_TYPE {
            set("CONTENT_TYPE", &value);
        } else if !is_hidden && is_for_programs(head, name) {
            set(&format!("HTTP_{}", name.as_str().to_uppercase().replace('-', "_")), &value);
        }
    }
    lines
}

/// Whether a header is meant for the program, and has a name that no other one can be taken for.
fn is_for_programs(head: &Parts, name: &HeaderName) -> bool {
    // `HTTP_PROXY` would be taken for a setting, and a `_` for a `-`.
    let is_plain =
        name != "proxy" && name.as_str().bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let mut options = forwarded::listed(&head.headers, "connection");
    is_plain && !OF_THE_CONNECTION.contains(name) && !options.any(|option| name == option)
}

/// Variables are text. A byte that is not UTF-8 is read as Latin-1, in which clients such as Python's and browsers write headers.
fn text_of(value: &HeaderValue) -> String {
    let mut text = String::with_capacity(value.len());
    for chunk in value.as_bytes().utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;

    #[test]
    fn a_header_in_latin_1_gives_the_same_text_as_in_utf_8() {
        for written in ["Zoë Müller".as_bytes(), b"Zo\xeb M\xfcller", b"Zo\xeb M\xc3\xbcller"] {
            let request = Request::get("/").header("x-name", written).body(()).expect("it is a request");
            let lines = program_variables("shop", request.into_parts().0, &[], "", 0).expect("it has a path");
            assert!(lines.contains("\nHTTP_X_NAME=Zoë Müller\n"), "{lines}");
        }
    }
}
