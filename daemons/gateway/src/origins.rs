//! Protects the gateway from web pages that send requests through their visitor's browser.
//!
//! A gateway without tokens relies on being reachable from this machine only. But a browser on this machine
//! reaches it, too, and any web page can make the browser send requests to `127.0.0.1`, or to a domain of the
//! page's own that resolves to it (DNS rebinding). Browsers send the page's origin (`Origin`) and the
//! requested host name (`Host`) with each request, and the gateway refuses unknown ones. A proxy on this machine passes on requests from
//! anywhere, so the gateway refuses those, too.

use super::{access::Access, forwarded, problem::WithDetail};
use crate::api::Problem;
use axum::http::{HeaderName, HeaderValue, Method, header, request::Parts, uri::Authority};
use quorate_request::ProblemKind;
use std::{
    net::IpAddr,
    time::{Duration, Instant},
};
use tower_http::cors::{AllowOrigin, CorsLayer};

/// How long a browser may cache the result of a CORS preflight request.
const REMEMBER: Duration = Duration::from_secs(600);

/// The CORS headers, which tell browsers whose pages may read responses.
pub(super) fn cors(origins: &[String]) -> CorsLayer {
    let origins = origins.iter().filter_map(|origin| HeaderValue::from_str(origin).ok());
    let key = HeaderName::from_static("idempotency-key");
    let last = HeaderName::from_static("last-event-id");
    CorsLayer::new()
        .allow_origin(AllowOrigin::list(origins))
        .allow_methods([Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE])
        .allow_headers([header::AUTHORIZATION, header::CONTENT_TYPE, key, last])
        .expose_headers([header::LOCATION, header::RETRY_AFTER])
        .max_age(REMEMBER)
}

/// The host that a request is for, with its port.
pub(super) fn host(head: &Parts) -> Option<&str> {
    head.uri.authority().map(Authority::as_str).or_else(|| text(head, header::HOST.as_str()))
}

/// The value of a header; empty if it is not ASCII.
pub(super) fn text<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Whether one of these origins has this host and port.
pub(super) fn is_listed(origins: &[String], host: &str) -> bool {
    origins
        .iter()
        .any(|origin| origin.split_once("://").is_some_and(|(_, own)| own.eq_ignore_ascii_case(host)))
}

/// Refuses requests of foreign web pages and of proxies when the gateway requires no tokens.
pub(super) fn check(access: &Access, origins: &[String], head: &Parts) -> Result<(), Problem> {
    // Foreign pages have no token.
    if access.asks_for_tokens(Instant::now()) {
        return Ok(());
    }
    if let Some(sign) = forwarded::sign(head).filter(|_| !access.is_open()) {
        return Err(ProblemKind::Forwarded.with(format!(
            "a proxy has passed this request on ({sign:.80}), and this gateway asks for no token; make one (quorate tokens \
             make), or set gateway.access = \"open\" if the proxy decides who may pass"
        )));
    }
    let host = host(head);
    if let Some(host) =
        host.filter(|host| access.is_local() && !is_loopback(host) && !is_listed(origins, host))
    {
        return Err(ProblemKind::ForeignPage.with(format!(
            "this gateway asks for no token, so it answers on this machine only, as localhost or 127.0.0.1, and \
             not as `{host:.200}`; name that in `gateway.origins`, or make a token (quorate tokens make)"
        )));
    }
    let Some(origin) = text(head, "origin") else { return Ok(()) };
    // A page that hides its address from others sends its forms with the origin `null`.
    let is_own = origin.split_once("://").is_some_and(|(_, page)| Some(page) == host)
        || origin == "null" && text(head, "sec-fetch-site") == Some("same-origin");
    if is_own || origins.iter().any(|allowed| allowed == origin) {
        return Ok(());
    }
    if origin == "null" {
        return Err(ProblemKind::ForeignPage.with(
            "files and sandboxed pages may not use this gateway; open a program at its own host, such as \
             http://shop.localhost:7400/ in place of /f/shop",
        ));
    }
    Err(ProblemKind::ForeignPage.with(format!(
        "pages of `{origin:.200}` may not use this gateway; add the origin to `gateway.origins` to allow it"
    )))
}

/// Whether a `Host` always means this machine, so that no page can point it elsewhere.
pub(super) fn is_loopback(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host().trim_end_matches('.').to_ascii_lowercase();
    let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    name == "localhost" || name.ends_with(".localhost") || address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_this_machine_are_known() {
        for own in [
            "localhost",
            "LOCALHOST:7400",
            "localhost.",
            "127.0.0.1:80",
            "127.1.2.3",
            "[::1]:7400",
            "app.localhost",
        ] {
            assert!(is_loopback(own), "{own}");
        }
        for other in [
            "evil.example",
            "localhost.evil.example",
            "10.0.0.1",
            "127.0.0.1.evil.example",
            "",
            "[::2]",
            "a@localhost.b",
        ] {
            assert!(!is_loopback(other), "{other}");
        }
    }
}
