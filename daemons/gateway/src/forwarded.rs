//! What proxies say about the way that a request has taken. A client can say the same, so none of it replaces a token.

use axum::http::{HeaderMap, Version, header, request::Parts};
use percent_encoding::percent_decode_str;
use quorate_config::GatewayConfig;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The connection on which a request came: from the client, or from a proxy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    pub(crate) has_tls: bool,
}

impl Peer {
    pub(crate) fn of(head: &Parts) -> Self {
        let unknown = Self { address: (Ipv4Addr::UNSPECIFIED, 0).into(), has_tls: false };
        head.extensions.get().copied().unwrap_or(unknown)
    }
}

/// The elements of a header that is a list. One that is not ASCII is empty, and hides none that a proxy has appended.
pub(crate) fn listed<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let values = headers.get_all(name).into_iter();
    let elements = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    elements
        .map(|element| str::from_utf8(element).ok().filter(|text| text.is_ascii()).unwrap_or_default().trim())
}

/// What shows that a proxy has passed a request on, if anything does.
pub(crate) fn sign(head: &Parts) -> Option<&str> {
    let mut names = head.headers.keys().map(header::HeaderName::as_str);
    let of_proxy =
        |name: &&str| name.starts_with("x-forwarded-") || matches!(*name, "forwarded" | "via" | "x-real-ip");
    // nginx adds no header unless it is told to. A client of HTTP/1.0 has no reason to send this one.
    let is_of_nginx = head.version == Version::HTTP_10
        && listed(&head.headers, "connection").any(|option| option.eq_ignore_ascii_case("close"));
    names.find(of_proxy).or(is_of_nginx.then_some("HTTP/1.0 with `Connection: close`"))
}

/// The beginning of the path that proxies have removed (`X-Forwarded-Prefix`). The outermost one comes first.
pub(crate) fn prefix(headers: &HeaderMap) -> String {
    // Two slashes, or a backslash, would begin another host's address.
    let parts = listed(headers, "x-forwarded-prefix").map(|part| part.trim_matches(['/', '\\']));
    // A program sees it decoded.
    let is_path = |decoded: &str| !decoded.starts_with(['/', '\\']) && !decoded.contains(['?', '#']);
    parts
        .filter(|part| !part.is_empty() && !part.contains([' ', '\t']))
        .filter(|part| is_path(&percent_decode_str(part).decode_utf8_lossy()))
        .flat_map(|part| ["/", part])
        .collect()
}

/// Whether the client has used HTTPS.
pub(crate) fn is_https(head: &Parts) -> bool {
    // The first element is about the client's own connection (RFC 7239, section 4).
    let pairs = listed(&head.headers, "forwarded").take(1).flat_map(|element| element.split(';'));
    let mut pairs = pairs.filter_map(|pair| pair.split_once('='));
    let standard = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case("proto")).map(|(_, value)| value);
    match listed(&head.headers, "x-forwarded-proto").next().or(standard) {
        Some(scheme) => scheme.trim_matches('"').eq_ignore_ascii_case("https"),
        None => Peer::of(head).has_tls,
    }
}

/// The address that tells one caller without a token from another. That of a proxy stands for the one that it has added to
/// `X-Forwarded-For`. With IPv6, a client has a whole network of 64 bits.
pub(crate) fn client(config: &GatewayConfig, head: &Parts) -> IpAddr {
    let parse =
        |text: &str| text.parse().or_else(|_| text.parse().map(|with_port: SocketAddr| with_port.ip())).ok();
    let mut earlier: Vec<_> = listed(&head.headers, "x-forwarded-for").collect();
    let mut client = Peer::of(head).address.ip().to_canonical();
    while config.is_proxy(client)
        && let Some(address) = earlier.pop().and_then(parse)
    {
        client = address.to_canonical();
    }
    match client {
        IpAddr::V6(address) if !address.is_loopback() => {
            Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into()
        }
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;

    fn head(peer: &str, name: &str, value: &str) -> Parts {
        let peer = Peer { address: peer.parse().expect("an address"), has_tls: false };
        Request::builder().extension(peer).header(name, value).body(()).expect("a request").into_parts().0
    }

    #[test]
    fn only_private_addresses_speak_for_a_client() {
        for (peer, forwarded_for, expected) in [
            ("203.0.113.7:1", "198.51.100.1", "203.0.113.7"),
            ("127.0.0.1:1", "", "127.0.0.1"),
            ("127.0.0.1:1", "198.51.100.1, 203.0.113.7", "203.0.113.7"),
            ("[::ffff:10.0.0.1]:1", "198.51.100.1, 203.0.113.7:4711, 192.168.0.1", "203.0.113.7"),
            ("[::1]:1", "2001:db8:1:2:3::4", "2001:db8:1:2::"),
        ] {
            assert_eq!(
                client(&GatewayConfig::default(), &head(peer, "x-forwarded-for", forwarded_for)).to_string(),
                expected
            );
        }
    }

    #[test]
    fn a_visitor_from_a_private_network_does_not_choose_its_address_if_it_is_no_proxy() {
        let config = GatewayConfig { proxies: vec!["10.0.1.0/24".into()], ..GatewayConfig::default() };
        let seen =
            |peer| client(&config, &head(peer, "x-forwarded-for", "203.0.113.7, 10.0.2.5")).to_string();
        assert_eq!([seen("10.0.2.9:1"), seen("10.0.1.9:1")], ["10.0.2.9", "10.0.2.5"]);
    }

    #[test]
    fn the_first_proxy_tells_the_scheme() {
        for (name, value, expected) in [
            ("x-forwarded-proto", "HTTPS, http", true),
            ("x-forwarded-proto", "http, https", false),
            ("forwarded", "for=192.0.2.60;Proto=\"https\", proto=http", true),
            ("via", "1.1 proxy", false),
        ] {
            assert_eq!(is_https(&head("127.0.0.1:1", name, value)), expected, "{value}");
        }
    }
}
