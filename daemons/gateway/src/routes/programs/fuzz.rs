//! The private parsers of a request's head, for the repository's fuzz target.

use super::{address::label, identity, preferred_wait, traceparent};
use crate::{
    access::bearer,
    forwarded::{self, Peer},
    origins,
    routes::events::cursor_of,
};
use axum::http::request::Parts;
use quorate_config::GatewayConfig;
use quorate_formats::function::name_of_label;
use std::{hint::black_box, net::IpAddr, time::Duration};

/// Reads all that the gateway reads without a token. Returns the client's address, and the program that the host names.
#[must_use]
pub fn read_head(mut head: Parts, peer: IpAddr) -> (IpAddr, Option<String>) {
    head.extensions.insert(Peer { address: (peer, 0).into(), has_tls: false });
    let (headers, host) = (&head.headers, origins::host(&head).unwrap_or_default());
    black_box((
        bearer(headers),
        identity(headers).ok(),
        traceparent(headers),
        preferred_wait(headers, Duration::MAX),
    ));
    black_box((cursor_of(&head).ok(), forwarded::sign(&head), origins::is_loopback(host)));
    (
        forwarded::client(&quorate_config::GatewayConfig::default(), &head),
        label(&GatewayConfig::default(), host).and_then(|(label, _)| name_of_label(label)),
    )
}
