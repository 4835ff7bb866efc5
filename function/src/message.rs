//! Messages to other functions, HTTP servers and SQS queues.
//!
//! A message belongs to the call that sends it: if the call fails, nothing is sent. No call waits for a [`Reply`]. The
//! platform passes it to a later call of the module's export `_reply`, which has an empty [`caller`](crate::caller).
//!
//! ```
//! use quorate_function::{
//!     export,
//!     message::{Message, Outcome, Reply},
//!     state,
//!     testing::{self, Response},
//! };
//!
//! export!(order, note as _reply);
//!
//! fn order(seat: &str) {
//!     state::set(seat, "asked");
//!     Message::to("stock.reserve").body(seat).tag(seat).send();
//! }
//!
//! fn note(reply: Reply) {
//!     match reply.outcome() {
//!         Outcome::Ok => state::set(reply.tag(), "reserved"),
//!         Outcome::Refused => state::set(reply.tag(), "taken"),
//!         Outcome::Unknown => state::set(reply.tag(), "in doubt"),
//!     }
//! }
//!
//! testing::call(order, "12a").unwrap();
//! testing::reply(note, &testing::sent()[0], Response::refused("12a is taken")).unwrap();
//! assert_eq!(state::get("12a").unwrap(), b"taken");
//! ```
//!
//! | target | receiver |
//! | --- | --- |
//! | `stock.reserve` | an export of a stateful function. It gets the messages of each sender exactly once and in order |
//! | `site` | a stateful program, which gets the body as its input, and no CGI variables |
//! | `https://api.example.com/charges` | an HTTP server. Each attempt has the same `Idempotency-Key` |
//! | `sqs:shipping` | an SQS queue |
//!
//! The deployment lists the targets that it may reach in `send_to`, and sending to another one fails the call. A target has
//! up to 2,048 bytes and a body up to 64 KiB. A call sends and [emits](crate::event) at most 256 times, and `migrate` and
//! `_snapshot` can do neither. A module that sends messages keeps [state](crate::state).
//!
//! A message becomes a dead letter for the operator if `_reply` fails, or if the module has no `_reply` and the outcome is
//! not [`Outcome::Ok`].

use crate::{alarm::milliseconds, fail, host};
use std::{borrow::Cow, time::Duration};

/// Sends a message without options, and returns its id.
pub fn send(target: impl AsRef<str>, body: impl AsRef<[u8]>) -> String {
    Message::to(target).body(body).send()
}

/// A message with options, which together have up to 8 KiB. An option or header that is set twice has the later value.
///
/// ```
/// use quorate_function::{message::Message, testing};
///
/// Message::to("https://api.example.com/orders/17")
///     .method("PUT")
///     .header("Content-Type", "application/json")
///     .secret_header("Authorization", "Bearer {API_KEY}")
///     .body(r#"{"seats":2}"#)
///     .send();
/// assert_eq!(testing::sent()[0].header("content-type"), Some("application/json"));
/// ```
#[derive(Clone, Debug)]
#[must_use = "a message is only sent by `send`"]
pub struct Message {
    target: String,
    body: Vec<u8>,
    options: Vec<(String, String)>,
}

impl Message {
    /// Begins a message with an empty body.
    pub fn to(target: impl AsRef<str>) -> Self {
        Self { target: target.as_ref().to_owned(), body: Vec::new(), options: Vec::new() }
    }

    /// Sets the receiver's input, or the body of the HTTP request or SQS message.
    pub fn body(self, body: impl AsRef<[u8]>) -> Self {
        Self { body: body.as_ref().to_vec(), ..self }
    }

    /// Sets a text of up to 1,024 bytes that comes back as [`Reply::tag`]. The receiver does not see it.
    pub fn tag(self, tag: impl AsRef<str>) -> Self {
        self.with(":tag", tag.as_ref())
    }

    /// Delays the message until a time since 1970, like [`now`](crate::now), which is rounded up to whole milliseconds. A
    /// time in the past counts as now.
    pub fn at(self, time: Duration) -> Self {
        self.with(":at", &milliseconds(time).to_string())
    }

    /// Sets the method of an HTTP request. The default is `POST`.
    pub fn method(self, method: impl AsRef<str>) -> Self {
        self.with(":method", method.as_ref())
    }

    /// Sets a header of an HTTP request, or an attribute of an SQS message. A name that begins with `:` fails the call.
    ///
    /// There is no default `Content-Type`. The default `Idempotency-Key` is the id of the message.
    pub fn header(self, name: impl AsRef<str>, value: impl AsRef<str>) -> Self {
        self.with(header_name(name.as_ref()), value.as_ref())
    }

    /// Sets a header of an HTTP request from a template such as `Bearer {API_KEY}`. The platform inserts the environment
    /// variable at each attempt, so its value is never stored with the message.
    pub fn secret_header(self, name: impl AsRef<str>, template: impl AsRef<str>) -> Self {
        self.with(&format!(":secret:{}", header_name(name.as_ref())), template.as_ref())
    }

    /// Has the platform sign each attempt of an HTTP request as Standard Webhooks describes. `variable` is the name of the
    /// environment variable that holds the secret (`whsec_…`).
    pub fn signed(self, variable: impl AsRef<str>) -> Self {
        self.with(":sign", variable.as_ref())
    }

    /// Sets the message group in an SQS FIFO queue.
    pub fn group(self, group: impl AsRef<str>) -> Self {
        self.with(":group", group.as_ref())
    }

    /// Queues the message, and returns its id, which is a UUID. The platform sends it once the call has succeeded.
    pub fn send(self) -> String {
        host::send(&self.target, &self.body, &self.options)
    }

    fn with(mut self, name: &str, value: &str) -> Self {
        self.options.retain(|(other, _)| !other.eq_ignore_ascii_case(name));
        self.options.push((name.to_owned(), value.to_owned()));
        self
    }
}

/// Keeps a user's text from becoming an option.
fn header_name(name: &str) -> &str {
    if name.starts_with(':') {
        fail("the name of a header can't begin with `:`");
    }
    name
}

/// What has become of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The receiver has executed it exactly once, or the HTTP status is 2xx.
    Ok,
    /// It has had no effect: the receiver has failed or has no such export, or the HTTP status is 3xx or 4xx and no
    /// earlier attempt can have arrived. The platform retries after 408, 425 and 429, as it does after 5xx and network errors.
    Refused,
    /// It may or may not have had an effect: an HTTP request was turned down after an attempt that may have arrived, was
    /// redirected with 302 or 303 unless it only reads, or was still failing after 24 hours. Or an operator has restored a state
    /// or dropped the message.
    Unknown,
}

/// The reply to a message. A function that is [exported](crate::export) as `_reply` can take it as its parameter.
#[derive(Debug)]
pub struct Reply {
    id: String,
    target: String,
    tag: String,
    outcome: Outcome,
    status: Option<u16>,
    is_truncated: bool,
    body: Vec<u8>,
}

impl Reply {
    /// Returns the reply that this call handles, or `None` outside `_reply`.
    #[must_use]
    pub fn current() -> Option<Self> {
        Some(Self {
            id: field(":id")?,
            target: field(":target")?,
            tag: field(":tag").unwrap_or_default(),
            outcome: match field(":outcome")?.as_str() {
                "ok" => Outcome::Ok,
                "refused" => Outcome::Refused,
                _ => Outcome::Unknown,
            },
            status: field(":status").and_then(|status| status.parse().ok()),
            is_truncated: field(":truncated").is_some(),
            body: crate::input(),
        })
    }

    /// Returns the id of the message, as [`Message::send`] did.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the target of the message.
    #[must_use]
    pub fn target(&self) -> &str {
        &self.target
    }

    /// Returns the [tag](Message::tag) of the message, which is empty if it had none.
    #[must_use]
    pub fn tag(&self) -> &str {
        &self.tag
    }

    /// Returns whether the message has had an effect.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Returns the status of the HTTP response, if one came.
    #[must_use]
    pub fn status(&self) -> Option<u16> {
        self.status
    }

    /// Returns a header of the HTTP response. The case of the name does not matter.
    #[must_use]
    pub fn header(&self, name: impl AsRef<str>) -> Option<String> {
        Some(name.as_ref()).filter(|name| !name.starts_with(':')).and_then(field)
    }

    /// Returns the receiver's output or error message, the body of the HTTP response, or the reason why the outcome is
    /// unknown. A number that the receiver has returned arrives as text.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// Returns the body as text. Bytes that are not UTF-8 become U+FFFD, so that a receiver can't make `_reply` fail.
    #[must_use]
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }

    /// Returns whether the body was cut at 64 KiB.
    #[must_use]
    pub fn is_truncated(&self) -> bool {
        self.is_truncated
    }
}

fn field(name: &str) -> Option<String> {
    host::reply(name).map(|value| String::from_utf8_lossy(&value).into_owned())
}
