//! A message in the queue of a trigger: its duplicates mean the same, and SQS accepts its reply.

use quorate_formats::trigger::{Message, Work, reply};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The size limit of the queue for replies. It has room for the longest correlation id.
const REPLY_BYTES_MAX: usize = 4096;

/// The bytes are the body of the message.
pub fn check(bytes: &[u8]) {
    let body = String::from_utf8_lossy(bytes);
    for function in [None, Some("shop.order")] {
        let [first, again] =
            ["first", "again"].map(|id| Message::read(id, &body, &BTreeMap::new(), function));
        assert_eq!((&first.key, &first.content, &first.work), (&again.key, &again.content, &again.work));
        if let (Some(function), Ok(work)) = (function, &first.work) {
            assert_eq!(
                *work,
                Work::Call { function: function.into(), input: body.to_string(), receipt: false }
            );
        }
        check_reply(&body, &first.correlation_id);
    }
}

fn check_reply(result: &str, correlation_id: &str) {
    let answer = json!({ "id": "request", "status": "done", "result": result });
    let body = reply(answer, "first", correlation_id, REPLY_BYTES_MAX);
    assert!(suits_sqs(correlation_id) && suits_sqs(&body), "{body:?}");
    assert!(body.len() + correlation_id.len() <= REPLY_BYTES_MAX);
    let read: Value = serde_json::from_str(&body).expect("a reply is JSON");
    assert_eq!(read["correlation_id"], correlation_id);
    assert!(read["result"] == result || read["truncated"] == true, "{body:?}");
}

/// Whether a text can be a body or an attribute (Amazon SQS API Reference, "SendMessage").
fn suits_sqs(text: &str) -> bool {
    !text.is_empty()
        && text.chars().all(|it| matches!(it, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..))
}
