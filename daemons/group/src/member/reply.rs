//! What a member's front sends back.

use bytes::Bytes;
use hyper::{Response, StatusCode, header};
use serde::Serialize;

pub(super) type Reply = Response<Bytes>;

/// An error as in RFC 9457. No client believes it.
pub(super) struct Problem(StatusCode, String);

impl Problem {
    pub(super) fn reply(self) -> Reply {
        let problem = serde_json::json!({ "status": self.0.as_u16(), "detail": self.1 });
        reply(self.0, "application/problem+json", problem.to_string())
    }
}

pub(super) fn reply(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Reply {
    // Calls are signed, and there are no cookies, so any page may ask.
    let reply = Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, kind)
        .header(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    reply.body(body.into()).expect("the headers are valid")
}

pub(super) fn json(value: &impl Serialize) -> Reply {
    reply(StatusCode::OK, "application/json", serde_json::to_vec(value).expect("plain data serialises"))
}

pub(super) fn problem(status: StatusCode, detail: impl ToString) -> Problem {
    Problem(status, detail.to_string())
}
