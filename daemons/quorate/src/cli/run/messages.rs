//! Shows the messages and events of a call, which `quorate run` does not send, and makes up replies.

use crate::cli::table::cell;
use quorate_formats::state::{RULES, outbox::Cause};
use quorate_pods::state::{cancelled_by, checked};
use quorate_wasm::Outgoing;
use uuid::Uuid;

/// Reads `NAME=VALUE`.
pub(super) fn field(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected such as :tag=7")?;
    let expected = match name.strip_prefix(':') {
        Some("outcome") if !matches!(value, "ok" | "refused" | "unknown") => "ok, refused or unknown",
        Some("status") if value.parse::<u16>().is_err() => "a status such as 402",
        None | Some("id" | "target" | "tag" | "outcome" | "status" | "kind" | "truncated") => {
            return Ok((name.to_owned(), value.to_owned()));
        }
        Some(_) => ":id, :target, :tag, :outcome, :status, :kind, :truncated or the name of a header",
    };
    Err(format!("expected {expected}"))
}

/// The given fields of a reply, and after them those that each one has.
pub(super) fn fields(given: &[(String, String)]) -> Vec<(String, String)> {
    let usual = [
        (":id", Uuid::nil().to_string()),
        (":outcome", "ok".into()),
        (":tag", String::new()),
        (":target", String::new()),
    ];
    given.iter().cloned().chain(usual.map(|(name, value)| (name.to_owned(), value))).collect()
}

/// A line for each message and event, or why a platform would refuse the call.
pub(super) fn described(outgoing: Outgoing, now_ms: u64) -> Result<String, String> {
    let mut lines = String::new();
    for sent in outgoing.messages {
        if let Some(id) = cancelled_by(&sent) {
            lines += &format!("would cancel {}\n", Uuid::from_bytes(id?));
            continue;
        }
        let (_, message) = checked(sent, &Cause::default(), now_ms, RULES)?;
        let tag =
            if message.tag.is_empty() { String::new() } else { format!(" with the tag {:?}", message.tag) };
        let delay = Some(message.due_ms - now_ms)
            .filter(|ms| *ms > 0)
            .map(|ms| format!(" in {ms} ms"))
            .unwrap_or_default();
        let (target, body) = (cell(&message.target), cell(&String::from_utf8_lossy(&message.body)));
        lines += &format!("would send to {target}{tag}{delay}: {body}\n");
    }
    for (topic, data) in outgoing.events {
        lines += &format!("would emit {topic}: {}\n", cell(&data));
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_mistyped_field_is_refused() {
        let is_taken = |text| super::field(text).is_ok();
        assert_eq!([":outcome=refused", ":status=402", "Retry-After=x"].map(is_taken), [true; 3]);
        assert_eq!([":outcome=okk", ":status=abc", ":outcom=ok", ":tag"].map(is_taken), [false; 4]);
    }
}
