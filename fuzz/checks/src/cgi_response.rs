//! The output of a program: no header leads into a second line of the HTTP response, and the body stays whole.

use quorate_formats::cgi::{Response, is_server_error};

/// Checks one input.
pub fn check(output: &[u8]) {
    let Ok(Response { status, headers, body }) = Response::parse(output) else {
        return assert!(is_server_error(output));
    };
    assert!(output.strip_suffix(body).is_some_and(|head| head.ends_with(b"\n")));
    assert!(status.is_none_or(|status| (200..1000).contains(&status)));

    let mut written = status.map(|status| format!("Status: {status}\r\n")).unwrap_or_default().into_bytes();
    for (name, value) in &headers {
        assert!(name.iter().all(u8::is_ascii_graphic) && !value.iter().any(|byte| b"\0\r\n".contains(byte)));
        written.extend([name, &b": "[..], value, b"\r\n"].concat());
    }
    written.extend([b"\r\n", body].concat());
    let again = Response::parse(&written).expect("it is well-formed");
    assert_eq!((again.status, again.headers, again.body), (status, headers, body));
}
