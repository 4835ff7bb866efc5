//! What tests see of messages and events, and how they reply.

use super::run;
use crate::{
    host::{with, Call, BODY_BYTES_MAX},
    Function,
};
use std::{str::from_utf8, time::Duration};

/// A message that was sent, with the options of [`Message`](crate::message::Message).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sent {
    /// The id that sending has returned.
    pub id: String,
    /// The function, URL or queue.
    pub target: String,
    /// The body, which [`text`](Self::text) returns as text.
    pub body: Vec<u8>,
    /// The tag, which is empty if there is none.
    pub tag: String,
    /// The time since 1970 before which it is not delivered.
    pub at: Option<Duration>,
    /// The HTTP method, if it was set.
    pub method: Option<String>,
    /// The names and values of the headers.
    pub headers: Vec<(String, String)>,
    /// The names and templates of the secret headers.
    pub secret_headers: Vec<(String, String)>,
    /// The name of the variable with which it is signed.
    pub signed: Option<String>,
    /// The message group in a FIFO queue.
    pub group: Option<String>,
}

impl Sent {
    pub(crate) fn new(id: String, target: &str, body: &[u8], options: &[(String, String)]) -> Self {
        let mut sent = Self { id, target: target.to_owned(), body: body.to_vec(), ..Self::default() };
        for (name, value) in options.iter().cloned() {
            match name.as_str() {
                ":tag" => sent.tag = value,
                ":at" => sent.at = value.parse().ok().map(Duration::from_millis),
                ":method" => sent.method = Some(value),
                ":sign" => sent.signed = Some(value),
                ":group" => sent.group = Some(value),
                other => match other.strip_prefix(":secret:") {
                    Some(header) => sent.secret_headers.push((header.to_owned(), value)),
                    None => sent.headers.push((name, value)),
                },
            }
        }
        sent
    }

    /// Returns the body as text.
    ///
    /// # Panics
    /// If it is not UTF-8.
    #[must_use]
    #[track_caller]
    pub fn text(&self) -> &str {
        from_utf8(&self.body).expect("the body is text")
    }

    /// Returns the value of a header. The case of the name does not matter.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        find(&self.headers, name)
    }

    /// Returns the template of a secret header. The case of the name does not matter.
    #[must_use]
    pub fn secret_header(&self, name: &str) -> Option<&str> {
        find(&self.secret_headers, name)
    }
}

pub(crate) fn find<'a>(pairs: &'a [(String, String)], name: &str) -> Option<&'a str> {
    pairs.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
}

/// An event that was emitted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The topic, by which clients select events.
    pub topic: String,
    /// The data.
    pub data: String,
    /// The [cursor](crate::event::cursor) after this event.
    pub cursor: String,
}

/// What the receiver of a message does with it in a test. [`reply`] takes it.
#[derive(Clone, Debug)]
#[must_use = "a response is only delivered by `reply`"]
pub struct Response {
    /// The fields of the reply that don't come from the message.
    fields: Vec<(String, String)>,
    body: Vec<u8>,
}

impl Response {
    /// The receiver has succeeded with this output.
    pub fn ok(output: impl AsRef<[u8]>) -> Self {
        Self::new("ok", output.as_ref())
    }

    /// The receiver has failed with this message.
    pub fn refused(message: impl AsRef<[u8]>) -> Self {
        Self::new("refused", message.as_ref())
    }

    /// The platform does not know the outcome, for this reason.
    pub fn unknown(reason: impl AsRef<[u8]>) -> Self {
        Self::new("unknown", reason.as_ref())
    }

    /// An HTTP server has responded. The status decides the [outcome](crate::message::Outcome). One that the platform
    /// retries gives an unknown outcome, as it does after the last attempt.
    pub fn http(status: u16, body: impl AsRef<[u8]>) -> Self {
        let outcome = match status {
            200..=299 => "ok",
            300..=499 if ![408, 425, 429].contains(&status) => "refused",
            _ => "unknown",
        };
        Self::new(outcome, body.as_ref()).with(":status", &status.to_string())
    }

    /// Adds a header of the HTTP response.
    pub fn header(self, name: &str, value: &str) -> Self {
        self.with(name, value)
    }

    fn new(outcome: &str, body: &[u8]) -> Self {
        let kept = &body[..body.len().min(BODY_BYTES_MAX)];
        let response = Self { fields: Vec::new(), body: kept.to_vec() }.with(":outcome", outcome);
        if kept.len() < body.len() {
            response.with(":truncated", "1")
        } else {
            response
        }
    }

    fn with(mut self, name: &str, value: &str) -> Self {
        self.fields.push((name.to_owned(), value.to_owned()));
        self
    }
}

/// Returns all messages that the test's successful calls have sent, the oldest first. Nothing delivers them.
#[must_use]
pub fn sent() -> Vec<Sent> {
    with(|world| world.sent.clone())
}

/// Returns all events that the test's successful calls have emitted, the oldest first.
#[must_use]
pub fn events() -> Vec<Event> {
    with(|world| world.events.clone())
}

/// Calls `handler` with the reply to a message, as the platform calls `_reply`. The [`message`](crate::message) module has an
/// example.
///
/// # Errors
/// As for [`call`](super::call). On the platform, the message would then become a dead letter.
pub fn reply<P>(handler: impl Function<P>, to: &Sent, response: Response) -> Result<(), String> {
    let Response { fields, body } =
        response.with(":id", &to.id).with(":target", &to.target).with(":tag", &to.tag);
    run(handler, Call { is_from_platform: true, reply: fields, input: body, ..Call::default() }).map(drop)
}
