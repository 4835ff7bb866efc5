//! Tells an observer about each change that a client sends, so that it can account for one whose response never comes.

use super::{Client, ClientError};
use hyper::{Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use serde::de::IgnoredAny;

/// What has become of the latest change that a client has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeEvent {
    /// It is about to leave, and may take effect from now on. These arguments of `quorate` show whether it has.
    Sent(String),
    /// The platform has made it.
    Made,
    /// The platform has said how it has failed.
    Failed,
}

impl Client {
    /// Reports each request that can change something to `observer`. Calls and submissions are the exception, because
    /// [`unsettled`](Self::unsettled) has the key that gets their outcome.
    pub fn observe_changes(&mut self, observer: fn(ChangeEvent)) {
        self.observer = observer;
    }

    /// The arguments of `quorate` that show the outcome of a request, if it is such a change.
    pub(super) fn inquiry<B>(&self, request: &Request<B>) -> Option<String> {
        if request.method() == Method::GET || request.headers().contains_key("idempotency-key") {
            return None;
        }
        let (uri, is_deletion) = (request.uri(), request.method() == Method::DELETE);
        inquiry(uri.path().strip_prefix(&self.base)?, uri.query().unwrap_or_default(), is_deletion)
    }

    /// Reports what a response says about the change. After 202 and after most errors of a server, it may still take effect.
    pub(super) fn note_response(&self, status: StatusCode, body: &[u8]) {
        if status.is_success() {
            if status != StatusCode::ACCEPTED {
                (self.observer)(ChangeEvent::Made);
            }
        } else if self.understand::<IgnoredAny>(status, body).as_ref().is_err_and(ClientError::is_refusal) {
            (self.observer)(ChangeEvent::Failed);
        }
    }
}

fn inquiry(path: &str, query: &str, is_deletion: bool) -> Option<String> {
    let word = |escaped: &str| quoted(&percent_decode_str(escaped).decode_utf8_lossy());
    let option = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    Some(match Vec::from_iter(path.split('/').skip(2))[..] {
        ["functions"] if option("dry_run") == Some("true") => return None,
        ["functions"] => option("name")
            .map_or_else(|| "functions list".into(), |name| format!("functions show {}", word(name))),
        ["functions", _] if is_deletion => "functions list".into(),
        ["functions", name] | ["functions", name, "current" | "versions", ..] => {
            format!("functions show {}", word(name))
        }
        ["functions", name, "backup"] => format!("state {}", word(name)),
        ["functions", name, "outbox"] => format!("outbox {}", word(name)),
        ["functions", _, "copies", _] => "functions states".into(),
        ["triggers", name, "failures"] => format!("triggers failures {}", word(name)),
        ["queues", name, "redrive"] => format!("dlq list {}", word(name)),
        ["inject"] => "faults".into(),
        _ => "status".into(),
    })
}

/// A text as one argument in a shell.
#[must_use]
pub fn quoted(text: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "_-./:".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}
