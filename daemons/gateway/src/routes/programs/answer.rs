//! Turns the output of a program into an HTTP response.

use crate::{api::Problem, bodies::declared_bytes, problem::WithDetail};
use axum::{
    body::{Body, Bytes},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header},
    response::Response,
};
use quorate_formats::cgi;
use quorate_request::ProblemKind;
use std::convert::Infallible;

/// Headers about the connection. They are not the program's to see or to set.
pub(super) const OF_THE_CONNECTION: [HeaderName; 10] = [
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

fn malformed(what: &str) -> Problem {
    let example = "`Content-Type: text/plain`";
    ProblemKind::MalformedAnswer
        .with(format!("{what}; a program writes headers such as {example}, an empty line and the body"))
}

/// The response to a request with this method.
pub(super) fn of(output: Bytes, method: &Method) -> Result<Response, Problem> {
    let written = cgi::Response::parse(&output).map_err(|why| malformed(&why))?;
    let header = |(name, value)| HeaderName::from_bytes(name).ok().zip(HeaderValue::from_bytes(value).ok());
    let mut headers: HeaderMap =
        written.headers.into_iter().map(header).collect::<Option<_>>().expect("they were checked");
    let status = written.status.map(|code| StatusCode::from_u16(code).expect("it has three digits"));
    let output = output.slice_ref(written.body);
    // For HEAD, a program may leave out the body, with or without its length.
    let length = if method == Method::HEAD && output.is_empty() {
        declared_bytes(&headers)
    } else {
        Some(output.len())
    };
    OF_THE_CONNECTION.iter().for_each(|name| _ = headers.remove(name));
    if status == Some(StatusCode::NOT_MODIFIED) {
        // Go guesses one from the empty body, and a cache would take it for that of its copy.
        headers.remove(header::CONTENT_TYPE);
    }
    let usual = if headers.contains_key(header::LOCATION) { StatusCode::FOUND } else { StatusCode::OK };
    headers.extend(length.map(|length| (header::CONTENT_LENGTH, length.into())));
    let body = match length {
        Some(_) if method == Method::HEAD => Body::empty(),
        Some(_) => output.into(),
        // The router would state the length of a body that has one.
        None => Body::from_stream(futures::stream::empty::<Result<Bytes, Infallible>>()),
    };
    let mut response = Response::new(body);
    (*response.status_mut(), *response.headers_mut()) = (status.unwrap_or(usual), headers);
    Ok(response)
}

/// Removes `Domain` from the cookies that a program sets, so that browsers send them to no other host.
pub(super) fn confine_cookies(headers: &mut HeaderMap) {
    let header::Entry::Occupied(mut cookies) = headers.entry(header::SET_COOKIE) else { return };
    let is_domain = |part: &[u8]| {
        part.split(|byte| *byte == b'=')
            .next()
            .is_some_and(|name| name.trim_ascii().eq_ignore_ascii_case(b"domain"))
    };
    for cookie in cookies.iter_mut() {
        // The first part is the cookie itself.
        let parts = cookie.as_bytes().split(|byte| *byte == b';').enumerate();
        let kept: Vec<_> =
            parts.filter(|(at, part)| *at == 0 || !is_domain(part)).map(|(_, part)| part).collect();
        *cookie = HeaderValue::from_bytes(&kept.join(&b';')).expect("its parts were valid");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, test_runner::RngSeed};

    fn answer(output: &str) -> Result<Response, Problem> {
        of(output.to_owned().into(), &Method::GET)
    }

    fn listed(headers: &HeaderMap) -> Vec<String> {
        headers
            .iter()
            .map(|(name, value)| format!("{name}: {}", String::from_utf8_lossy(value.as_bytes())))
            .collect()
    }

    #[test]
    fn a_program_sets_status_and_headers() {
        for (output, status, headers) in [
            (
                "Content-Type: text/plain\nContent-Length: 9\n\nhi",
                200,
                "content-type: text/plain, content-length: 2",
            ),
            ("Status: 404 Not Found\r\n\r\n", 404, "content-length: 0"),
            ("location: /elsewhere\n\n", 302, "location: /elsewhere, content-length: 0"),
            ("Connection: close\nStatus:201\n\n", 201, "content-length: 0"),
        ] {
            let response = answer(output).expect(output);
            assert_eq!(
                (response.status().as_u16(), &*listed(response.headers()).join(", ")),
                (status, headers)
            );
        }
    }

    #[test]
    fn other_output_is_explained() {
        let many: String = (0..40_000).map(|number| format!("x-{number}: 1\n")).collect();
        for (output, cause) in [
            ("", "no empty line"),
            ("hello", "no empty line"),
            ("hello\n\n", "`hello` is no header"),
            ("\nhello", "begins with an empty line"),
            ("Status: fine\n\n", "no status code"),
            ("Status: 100\n\n", "no status code"),
            (&(many + "\n"), "more than 1000 headers"),
        ] {
            let problem = answer(output).expect_err(cause);
            assert!(problem.detail.contains(cause) && problem.status == 502, "{problem:?}");
        }
    }

    #[test]
    fn the_replicas_and_the_gateway_agree_on_what_a_server_error_is() {
        let long = [65_535, 65_536].map(|bytes| format!("{}: b\n\n", "a".repeat(bytes)).into_bytes());
        let usual = b"Status: 200\r\nab: cde\nstatus:599 No\n\n";
        let changed = (0..usual.len())
            .flat_map(|at| (0..=u8::MAX).map(move |byte| [&usual[..at], &[byte], &usual[at + 1..]].concat()));
        for output in changed.chain(long) {
            let status = of(output.clone().into(), &Method::GET)
                .map_or_else(|problem| problem.status, |response| response.status().into());
            assert_eq!(
                cgi::is_server_error(&output),
                (500..600).contains(&status),
                "{}",
                output.escape_ascii()
            );
        }
    }

    #[test]
    fn cookies_lose_their_domain() {
        let output = "Set-Cookie: a=1; DOMAIN = example.com; Path=/\nSet-Cookie: domain=2;domain\n\n";
        let mut response = answer(output).expect("it is an answer");
        confine_cookies(response.headers_mut());
        assert_eq!(listed(response.headers())[..2], ["set-cookie: a=1; Path=/", "set-cookie: domain=2"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_output_is_refused_or_has_its_true_length(
            head in "((Status|Content-Length|Set-Cookie|Transfer-Encoding|a ?): ?(200|7|domain|[;=\t\r\0ß]){0,3}\r?\n){0,4}",
            body in "[a\r\n:]{0,9}",
        ) {
            if let Ok(mut response) = answer(&format!("{head}\n{body}")) {
                confine_cookies(response.headers_mut());
                prop_assert_eq!(declared_bytes(response.headers()), Some(body.len()));
                prop_assert!(!response.headers().contains_key(header::TRANSFER_ENCODING));
            }
        }
    }
}
