//! The environment variables that describe a request to a program (RFC 3875, section 4.1).

use super::{
    address::{Address, decoded, is_from_neighbour, split_port},
    answer::OF_THE_CONNECTION,
};
use crate::{
    forwarded::{self, Peer},
    origins,
};
use axum::http::{HeaderName, header, request::Parts};
use quorate_config::GatewayConfig;
use quorate_records::deployed::Version;
use quorate_transport::token::PREFIX;
use std::fmt::Write;

/// A line for each variable. `caller` is the name of the request's token, and `length` that of its body.
pub(super) fn of(
    config: &GatewayConfig,
    address: &Address,
    head: &Parts,
    version: &Version,
    caller: &str,
    length: usize,
) -> String {
    let (is_https, peer) = (forwarded::is_https(head), Peer::of(head).address);
    let (server, port) = split_port(origins::host(head).unwrap_or_default());
    let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
    let mut lines = String::new();
    // A deployment can have variables with the names that are only a custom of web servers.
    let own = version.environment.as_ref().map_or(&[][..], |environment| &environment.variables);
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
        let values = head.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        let value = values.collect::<Vec<_>>().join(if name == header::COOKIE { "; " } else { ", " });
        let is_hidden = match *name {
            // Only a public program has a login of its own, and no program gets one of the platform's tokens.
            header::AUTHORIZATION => !version.settings.public || !caller.is_empty() || value.contains(PREFIX),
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
