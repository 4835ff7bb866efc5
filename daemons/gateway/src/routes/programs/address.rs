//! Which program a request is for: one at a host of its own, such as `shop.localhost`, or one below `/f/`.
//!
//! Its own host gives a program an origin in browsers, so its pages need no sandbox. The gateway therefore serves nothing else
//! there, not even after the program was removed: its pages may still be open.

use crate::{
    api::Problem, forwarded, gateway::Gateway, origins, problem::WithDetail, routes::requests::unknown,
};
use axum::http::{HeaderMap, request::Parts};
use percent_encoding::percent_decode_str;
use quorate_config::GatewayConfig;
use quorate_dag::normal_name;
use quorate_formats::function::name_of_label;
use quorate_records::deployed;
use quorate_request::ProblemKind;

/// The place of a request in a program.
#[derive(Clone, Debug)]
pub(crate) struct Address {
    pub(super) name: String,
    pub(super) is_own_host: bool,
    /// The beginning of the path that leads to the program, as the client has sent it.
    pub(super) script: String,
    /// The rest of the path, decoded.
    pub(super) path: String,
}

impl Address {
    /// The address of a request whose path begins with `/f/`.
    pub(super) fn of_path(path: &str, headers: &HeaderMap) -> Result<Self, Problem> {
        let below = path.strip_prefix("/f/").unwrap_or_default();
        let (name, rest) = below.split_at(below.find('/').unwrap_or(below.len()));
        let script = format!("{}/f/{name}", forwarded::prefix(headers));
        Ok(Self {
            name: normal_name(&decoded(name)?).into_owned(),
            is_own_host: false,
            script,
            path: decoded(rest)?,
        })
    }

    /// The address of a request for the host of a program; `None` if its host is the gateway's.
    pub(crate) async fn of_host(gateway: &Gateway, head: &Parts) -> Result<Option<Self>, Problem> {
        let Some((label, is_local)) =
            origins::host(head).and_then(|host| label(&gateway.config.gateway, host))
        else {
            return Ok(None);
        };
        // This asks the store even while a restore waits, when operators must still reach the gateway itself.
        let store = gateway.engine.store();
        let name = match name_of_label(label) {
            Some(name) if !is_local || gateway.callees.record(store, &name).await?.is_some() => name,
            Some(name) if deployed::is_known(store, &name).await? => name,
            // People also reach the gateway itself by names below `localhost`.
            _ if is_local => return Ok(None),
            _ => return Err(unknown(label)),
        };
        let (script, path) = (forwarded::prefix(&head.headers), decoded(head.uri.path())?);
        Ok(Some(Self { name, is_own_host: true, script, path }))
    }
}

/// The first label of a host that a program can have, and whether it stands before `localhost`.
pub(super) fn label<'a>(config: &GatewayConfig, host: &'a str) -> Option<(&'a str, bool)> {
    let (label, domain) = split_port(host).0.trim_end_matches('.').split_once('.')?;
    let is_local = domain.eq_ignore_ascii_case("localhost");
    let is_one = is_local || config.domain.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(domain));
    (is_one && !origins::is_listed(&config.origins, host)).then_some((label, is_local))
}

/// Whether the page of another program has sent a request. Browsers take all hosts of a domain for one site, so they send the
/// cookies of one program with the requests of another, whatever `SameSite` says.
pub(super) fn is_from_neighbour(config: &GatewayConfig, head: &Parts) -> bool {
    let own = origins::host(head).unwrap_or_default();
    match origins::text(head, "origin").map(|origin| origin.split_once("://")) {
        None => false,
        // A page can hide its origin, and without HTTPS, browsers don't tell its site either.
        Some(None) => !matches!(origins::text(head, "sec-fetch-site"), Some("same-origin" | "cross-site")),
        Some(Some((_, page))) => {
            let [(page_name, page_port), (own_name, own_port)] = [page, own].map(split_port);
            // A proxy may have removed the port.
            !page_name.eq_ignore_ascii_case(own_name)
                && own_port.is_none_or(|port| page_port == Some(port))
                && label(config, page).is_some()
        }
    }
}

/// The name and the port of a host.
pub(super) fn split_port(host: &str) -> (&str, Option<&str>) {
    // An IPv6 address in brackets has colons, too.
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => (name, Some(port)),
        _ => (host, None),
    }
}

/// A part of a path as a variable has it.
pub(super) fn decoded(path: &str) -> Result<String, Problem> {
    let text = percent_decode_str(path)
        .decode_utf8()
        .map_err(|_| ProblemKind::MalformedPath.with("the path is not UTF-8"))?;
    if text.contains(char::is_control) {
        return Err(ProblemKind::MalformedPath.with("the path has control characters"));
    }
    Ok(text.into_owned())
}
