//! The messages in the queue of a trigger, as an application, SNS, S3 or EventBridge has written them, and their replies.

use crate::hex;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};
use std::collections::BTreeMap;

/// The longest correlation id in bytes.
const CORRELATION_BYTES_MAX: usize = 1024;

/// The meaning of a message.
#[derive(Debug)]
pub struct Message {
    /// What its duplicates have, too, if the sender has provided anything.
    pub key: Option<String>,
    /// The digest of what its sender has written. A retry has the same, also in another envelope of SNS.
    pub content: String,
    /// What the sender recognises the reply by.
    pub correlation_id: String,
    /// What it asks for, or why it is malformed.
    pub work: Result<Work, String>,
}

/// What a message asks for.
#[derive(Debug, PartialEq, Eq)]
pub enum Work {
    /// A call of a deployed function.
    Call {
        /// Its name.
        function: String,
        /// Its input.
        input: String,
        /// Whether the replicas sign the result.
        receipt: bool,
    },
    /// A body for `POST /v1/expressions`.
    Submission(String),
}

/// A request in JSON. It serializes as a submission, with its numbers digit by digit.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    #[serde(skip_serializing, alias = "correlation_id")]
    id: Option<Box<RawValue>>,
    #[serde(skip_serializing)]
    idempotency_key: Option<Box<RawValue>>,
    #[serde(skip_serializing)]
    function: Option<String>,
    #[serde(skip_serializing)]
    input: Option<Box<RawValue>>,
    expression: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parameters: Option<Box<RawValue>>,
    digits: Option<u32>,
    receipt: bool,
}

/// What a service of AWS has wrapped around a message. Each may deliver an event twice, with two ids of SQS.
#[derive(Default)]
struct Envelope {
    event: Option<String>,
    content: Option<String>,
    attributes: BTreeMap<String, String>,
    /// The topic, the subject and the text of a notification of SNS. The rest differs each time that it is published.
    published: Option<Value>,
}

fn sha256(text: &str) -> String {
    hex::encode(digest(&SHA256, text.as_bytes()).as_ref())
}

/// A string's content, or any other value as JSON.
fn text(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().into())
}

/// The members of a JSON object as [`text`]; none for anything else.
fn members(json: &str) -> BTreeMap<String, String> {
    let members: BTreeMap<String, Option<&RawValue>> = serde_json::from_str(json).unwrap_or_default();
    members.into_iter().filter_map(|(name, value)| Some((name, text(value?)))).collect()
}

impl Envelope {
    fn of(body: &str) -> Self {
        let all = members(body);
        let get = |name| all.get(name).cloned();
        let has = |names: &[&str]| names.iter().all(|name| all.contains_key(*name));
        if has(&["Type", "TopicArn", "MessageId", "Message"]) {
            let attributes = members(&get("MessageAttributes").unwrap_or_default()).into_iter();
            let attributes = attributes
                .filter_map(|(name, typed)| Some((name, members(&typed).remove("Value")?)))
                .collect();
            let published = Some(json!(["TopicArn", "Subject", "Message"].map(get)));
            return Self { event: get("MessageId"), content: get("Message"), attributes, published };
        }
        if has(&["id", "detail-type", "source", "detail"]) {
            return Self { event: get("id"), content: get("detail"), ..Self::default() };
        }
        let records: Value = serde_json::from_str(&get("Records").unwrap_or_default()).unwrap_or_default();
        // Such an event has no id, but the sequencer of its object makes its text unique.
        let is_of_s3 =
            records[0]["eventSource"] == "aws:s3" && records[0]["s3"]["object"]["sequencer"].is_string();
        Self { event: is_of_s3.then(|| sha256(body)), ..Self::default() }
    }
}

impl Message {
    /// With a `function`, the body is its input. Otherwise, the body or the content of its envelope is a request.
    #[must_use]
    pub fn read(id: &str, body: &str, attributes: &BTreeMap<String, String>, function: Option<&str>) -> Self {
        let envelope = Envelope::of(body);
        let content = envelope.content.as_deref().unwrap_or(body).trim_start_matches('\u{feff}');
        let fields = if function.is_none() { members(content) } else { BTreeMap::new() };
        let named = |wanted: &str| {
            let mut all = attributes.iter().chain(&envelope.attributes).chain(&fields);
            all.find(|(name, value)| {
                name.replace(['-', '_'], "").eq_ignore_ascii_case(wanted) && !value.is_empty()
            })
            .map(|(_, value)| value)
        };
        let key = named("IdempotencyKey")
            .map(|key| format!("key {key}"))
            .or_else(|| Some(format!("event {}", envelope.event.as_ref()?)));
        let correlation_id = named("CorrelationId")
            .or(fields.get("id").filter(|id| !id.is_empty()))
            .map_or(id, String::as_str)
            .to_owned();
        let work = match function {
            Some(function) => {
                Ok(Work::Call { function: function.into(), input: body.into(), receipt: false })
            }
            None => request(content),
        };
        let written = match (&work, &envelope.published) {
            (_, Some(published)) if function.is_some() => json!({ "published": published }),
            (Ok(Work::Call { function: name, input, receipt }), _) if function.is_none() => {
                json!({ "call": [name, input, receipt] })
            }
            (Ok(Work::Submission(submission)), _) => json!({ "submission": submission }),
            _ if function.is_none() => json!({ "malformed": content }),
            _ => json!({ "body": body }),
        };
        let content = sha256(&written.to_string());
        if correlation_id.len() > CORRELATION_BYTES_MAX
            || correlation_id.contains(|it: char| it.is_control() || NOT_IN_SQS.contains(&it))
        {
            let detail = format!(
                "a correlation id has at most {CORRELATION_BYTES_MAX} bytes, and no control characters"
            );
            return Self { key, content, correlation_id: id.into(), work: Err(detail) };
        }
        Self { key, content, correlation_id, work }
    }
}

fn request(json: &str) -> Result<Work, String> {
    const FORMS: &str = r#"{"expression": "(3+5)*2"} or {"function": "shop.order", "input": "…"}"#;
    let malformed = |why: &str| format!("{why:.300}; expected {FORMS}");
    if !json.trim_start().starts_with('{') {
        return Err(malformed("the message is no JSON object"));
    }
    match serde_json::from_str(json).map_err(|error| malformed(&error.to_string()))? {
        Fields {
            function: Some(function),
            input,
            receipt,
            expression: None,
            parameters: None,
            digits: None,
            id: _id,
            idempotency_key: _key,
        } => Ok(Work::Call { function, input: input.as_deref().map(text).unwrap_or_default(), receipt }),
        fields @ Fields { function: None, input: None, expression: Some(_), .. } => {
            Ok(Work::Submission(serde_json::to_string(&fields).expect("it was JSON")))
        }
        _ => Err(malformed("the fields are neither those of an expression nor those of a call")),
    }
}

/// The characters that SQS refuses and JSON does not escape.
const NOT_IN_SQS: [char; 2] = ['\u{fffe}', '\u{ffff}'];

/// The body of a reply. If the queue has no room for the result or the explanation, they stay at the request's URL.
#[must_use]
pub fn reply(mut answer: Value, message_id: &str, correlation_id: &str, bytes_max: usize) -> String {
    /// What SQS counts for the name and the type of the attribute.
    const ATTRIBUTE_BYTES: usize = 32;
    (answer["message_id"], answer["correlation_id"]) = (json!(message_id), json!(correlation_id));
    let body = NOT_IN_SQS
        .iter()
        .fold(answer.to_string(), |body, it| body.replace(*it, &format!("\\u{:x}", u32::from(*it))));
    if body.len() + correlation_id.len() + ATTRIBUTE_BYTES <= bytes_max {
        return body;
    }
    json!({
        "id": answer["id"],
        "status": answer["status"],
        "message_id": message_id,
        "correlation_id": correlation_id,
        "truncated": true,
    })
    .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str, function: Option<&str>) -> Message {
        Message::read("m", body, &BTreeMap::new(), function)
    }

    #[test]
    fn a_request_keeps_its_digits_and_its_id() {
        let message = read(
            "\u{feff} {\"id\": 7, \"expression\": \"a\", \"parameters\": {\"a\": 0.10000000000000000001}}",
            None,
        );
        assert_eq!((message.key, &*message.correlation_id), (None, "7"));
        assert!(
            matches!(message.work, Ok(Work::Submission(body)) if body.contains("0.10000000000000000001"))
        );
    }

    #[test]
    fn a_malformed_request_is_answered_with_its_id() {
        for fields in [
            r#""expresion": "1""#,
            r#""expression": "1", "function": "f""#,
            r#""input": 1"#,
            r#""function": "f", "function": "g""#,
        ] {
            let message = read(&format!(r#"{{"id": "a", {fields}}}"#), None);
            assert!(message.correlation_id == "a" && message.work.is_err(), "{message:?}");
        }
        let message = read(r#"{"id": "\u0000", "expression": "1"}"#, None);
        assert!(message.correlation_id == "m" && message.work.is_err());
    }

    #[test]
    fn the_fields_of_a_function_s_input_mean_nothing_to_the_platform() {
        let body = r#"{"id": "a", "idempotency_key": "b"}"#;
        let Message { key, correlation_id, work, .. } = read(body, Some("f"));
        assert_eq!((key, &*correlation_id), (None, "m"));
        assert_eq!(work, Ok(Work::Call { function: "f".into(), input: body.into(), receipt: false }));
    }

    #[test]
    fn events_of_s3_are_duplicates_if_their_sequencers_are_equal() {
        let key = |sequencer: Value| {
            let event = json!({
                "Records": [{ "eventSource": "aws:s3", "s3": { "object": { "key": "a", "sequencer": sequencer } } }],
            });
            read(&event.to_string(), Some("f")).key
        };
        assert!(
            key(json!("01")) == key(json!("01"))
                && key(json!("01")) != key(json!("02"))
                && key(Value::Null).is_none()
        );
    }

    #[test]
    fn a_retry_through_sns_has_the_same_content_in_another_envelope() {
        let published = |id: &str, topic: &str, text: &str| {
            let envelope = json!({ "Type": "Notification", "MessageId": id, "Timestamp": id, "TopicArn": topic, "Message": text });
            read(&envelope.to_string(), Some("f"))
        };
        let (first, retry) = (published("1", "orders", "ada 5"), published("2", "orders", "ada 5"));
        assert!(first.content == retry.content && first.work != retry.work);
        assert_ne!(first.content, published("2", "orders", "ada 6").content);
        assert_ne!(first.content, published("2", "refunds", "ada 5").content);
    }

    #[test]
    fn the_id_of_a_request_is_no_part_of_its_content() {
        let content =
            |id, input| read(&json!({ "id": id, "function": "f", "input": input }).to_string(), None).content;
        assert!(content(1, "a") == content(2, "a") && content(1, "a") != content(1, "b"));
    }

    /// Records have these digests.
    #[test]
    fn the_digest_of_a_content_stays_the_same() {
        assert_eq!(read("ada 5", Some("f")).content, sha256(r#"{"body":"ada 5"}"#));
    }

    #[test]
    fn every_reply_suits_sqs() {
        let sent =
            |result: String| reply(json!({ "id": "r", "status": "done", "result": result }), "m", "c", 1024);
        assert!(sent("\u{ffff}".into()).contains(r#""result":"\uffff""#));
        let long = sent("x".repeat(1024));
        assert!(long.len() < 200 && long.contains(r#""truncated":true"#));
    }
}
