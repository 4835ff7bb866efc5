//! Turns a message into an attempt at an HTTP request or at a message in SQS, and its result into what may be stored.
//!
//! Only an attempt has the values of secrets. The outbox has the names of their variables.

use super::secrets::{Secrets, Used};
use crate::flow::Heard;
use bytes::Bytes;
use data_encoding::BASE64;
use quorate_formats::{
    environment::Environment,
    options::{DEADLINE, FORKS, INSERT, Insert, TIMEOUT},
    state::outbox::{Message, Outcome, Response},
    target::{GROUP, METHOD, REPEAT, SECRET, SIGN},
};
use quorate_transport::proto::{Errand, ErrandResult, Header};
use quorate_wasm::MESSAGE_BYTES_MAX;
use ring::hmac;
use std::time::{Duration, SystemTime};
use uuid::Uuid;

/// The most bytes of a response's headers that reach the function.
const HEADER_BYTES_MAX: usize = 8 << 10;

/// An attempt, with the values that it has from variables.
pub(super) struct Prepared {
    pub(super) errand: Errand,
    pub(super) secrets: Used,
}

/// The value of `webhook-signature` in Standard Webhooks. Several secrets with spaces between them allow a rotation.
fn signatures(secrets: &str, id: &str, seconds: u64, body: &[u8]) -> Option<String> {
    let signed = [format!("{id}.{seconds}.").as_bytes(), body].concat();
    let sign = |secret: &str| {
        let key = BASE64.decode(secret.strip_prefix("whsec_").unwrap_or(secret).as_bytes()).ok()?;
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), &signed);
        Some(format!("v1,{}", BASE64.encode(signature.as_ref())))
    };
    Some(secrets.split_whitespace().map(sign).collect::<Option<Vec<_>>>()?.join(" "))
}

impl Prepared {
    pub(super) fn of(
        message: &Message,
        variables: Option<&Environment>,
        now_ms: u64,
    ) -> Result<Self, String> {
        let (id, mut secrets) = (Uuid::from_bytes(message.id).to_string(), Secrets::new(variables));
        let text = |bytes| String::from_utf8(bytes).map_err(|_| "a secret stands within a letter");
        let target = text(secrets.completed(message, Insert::URL, message.target.as_bytes())?)?;
        let body = secrets.completed(message, Insert::BODY, &message.body)?;
        let (mut method, mut group, mut headers) = ("POST".to_owned(), String::new(), Vec::new());
        let mut usual = vec![("Idempotency-Key", id.clone()), ("traceparent", message.cause.trace.clone())];
        for (name, value) in &message.options {
            match (&**name, name.strip_prefix(SECRET)) {
                (METHOD, _) => method = value.to_ascii_uppercase(),
                (REPEAT | FORKS | DEADLINE | TIMEOUT | INSERT, _) => {}
                (GROUP, _) => group.clone_from(value),
                (SIGN, _) => {
                    let seconds = now_ms / 1000;
                    let signed = signatures(secrets.variable(value)?, &id, seconds, &body);
                    let signed = signed.ok_or_else(|| format!("`{value:.80}` is not `whsec_` and base64"))?;
                    usual.extend([
                        ("webhook-id", id.clone()),
                        ("webhook-timestamp", seconds.to_string()),
                        ("webhook-signature", signed),
                    ]);
                }
                (_, Some(name)) => {
                    headers.push(Header { name: name.into(), value: secrets.filled(value)? });
                }
                _ => {
                    let value = text(secrets.completed(message, name, value.as_bytes())?)?;
                    headers.push(Header { name: name.clone(), value });
                }
            }
        }
        for (name, value) in usual {
            if !value.is_empty() && !headers.iter().any(|own| own.name.eq_ignore_ascii_case(name)) {
                headers.push(Header { name: name.into(), value });
            }
        }
        let timeout_ms = message.option(TIMEOUT).and_then(|ms| ms.parse().ok()).unwrap_or(0);
        let errand = Errand { tag: 0, target, method, headers, body: body.into(), group, id, timeout_ms };
        Ok(Self { errand, secrets: secrets.used() })
    }
}

/// Seconds or a date (RFC 9110, section 10.2.3).
fn retry_after(headers: &[Header]) -> Option<Duration> {
    let value = headers.iter().find(|header| header.name == "retry-after")?.value.trim();
    let until = || httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok();
    value.parse().ok().map(Duration::from_secs).or_else(until)
}

/// The result of an attempt, without the secrets that it had.
pub(super) fn heard(result: ErrandResult, secrets: &Used) -> Heard {
    let ErrandResult { problem, status, headers, body, is_certain, is_cut, .. } = result;
    if !problem.is_empty() {
        return Heard::Nothing { why: problem, is_certain };
    }
    let retry_after_ms =
        retry_after(&headers).map(|pause| u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
    let mut room = HEADER_BYTES_MAX;
    let headers = headers.into_iter().filter(|header| header.name != "set-cookie").filter_map(|header| {
        room = room.checked_sub(header.name.len() + header.value.len())?;
        Some((header.name, String::from_utf8_lossy(&secrets.redacted(header.value.as_bytes())).into_owned()))
    });
    let clean = secrets.redacted(&body);
    let response = Response {
        outcome: Outcome::Unknown,
        status,
        headers: headers.collect(),
        body: Bytes::copy_from_slice(if is_cut { secrets.without_last(&clean) } else { &clean }),
        is_truncated: is_cut || body.len() > MESSAGE_BYTES_MAX,
    };
    Heard::Response { response: response.within(MESSAGE_BYTES_MAX), retry_after_ms }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_formats::{
        environment::{EnvironmentKey, VariableChanges},
        state::outbox::Cause,
    };

    fn message(options: &[(&str, &str)]) -> Message {
        Message {
            id: [0; 16],
            due_ms: 1000,
            cause: Cause::default(),
            target: "https://example.com/".into(),
            tag: String::new(),
            options: options.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
            body: Bytes::new(),
        }
    }

    fn with_key(value: &str) -> Environment {
        let key = EnvironmentKey::new(b"key");
        let changes = VariableChanges::from([("KEY".to_owned(), Some(value.to_owned()))]);
        let sealed = key.change("shop", None, &changes).expect("it can be used").expect("there is one");
        key.open(&sealed.digest, &sealed.bytes).expect("the same key")
    }

    fn result(status: u32, header: (&str, &str), body: &'static str) -> ErrandResult {
        let headers = vec![Header { name: header.0.into(), value: header.1.into() }];
        ErrandResult { status, headers, body: body.into(), ..ErrandResult::default() }
    }

    fn response_of(result: ErrandResult, secrets: &Used) -> Response {
        let Heard::Response { response, .. } = heard(result, secrets) else { panic!("it has no problem") };
        response
    }

    /// The example in the tests of the Standard Webhooks libraries.
    #[test]
    fn signatures_are_those_of_standard_webhooks() {
        let (secret, id) = ("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "msg_p5jXN8AQM9LWM0D4loKWxJek");
        let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        let sign = |secrets: &str| signatures(secrets, id, 1_614_265_330, br#"{"test": 2432232314}"#);
        assert_eq!(sign(secret).as_deref(), Some(expected));
        assert_eq!(sign(&format!("{secret} {secret}")), Some(format!("{expected} {expected}")));
        assert_eq!(sign("whsec_!"), None);
    }

    #[test]
    fn only_secret_headers_get_variables_and_no_reply_has_them() {
        let variables = with_key("sk_12345678\n");
        let message = message(&[
            (":secret:Authorization", "Bearer {KEY}"),
            ("Note", "{KEY}"),
            ("idempotency-key", "7"),
            (REPEAT, ""),
        ]);
        let Prepared { errand, secrets } =
            Prepared::of(&message, Some(&variables), 0).expect("it has the variable");
        let values: Vec<_> = errand.headers.iter().map(|header| &*header.value).collect();
        assert_eq!(values, ["Bearer sk_12345678", "{KEY}", "7"]);

        let echo = result(401, ("x-key", "sk_12345678"), "sk_12345678 is wrong");
        let response = response_of(echo, &secrets);
        assert_eq!((&*response.body, &*response.headers[0].1), (&b"[secret] is wrong"[..], "[secret]"));
        assert_eq!(
            Prepared::of(&message, None, 0).err().as_deref(),
            Some("the function has no variable `KEY`")
        );
    }

    #[test]
    fn an_inserted_secret_is_escaped_for_its_place_and_no_text_names_one() {
        let variables = with_key(r#"T0/B0+"a&b"#);
        for (content_type, in_body) in [
            ("application/x-www-form-urlencoded", "T0%2FB0%2B%22a%26b"),
            ("Application/JSON; charset=utf-8", r#"T0/B0+\"a&b"#),
            ("text/plain", r#"T0/B0+"a&b"#),
        ] {
            let inserts =
                ["KEY 23 :url", "KEY 20 :url", "KEY 1 :body", "KEY 1 note"].map(|one| (INSERT, one));
            let options = [&inserts[..], &[("Content-Type", content_type), ("Note", "<{KEY}")]].concat();
            let (target, body) = ("https://example.com/?a={KEY}".into(), "<{KEY}".into());
            let Prepared { errand, secrets } =
                Prepared::of(&Message { target, body, ..message(&options) }, Some(&variables), 0)
                    .expect("it has it");
            assert_eq!(errand.target, "https://example.com/T0/B0+%22a%26b?a=T0%2FB0%2B%22a%26b{KEY}");
            assert_eq!(errand.body, format!("<{in_body}{{KEY}}"));
            assert_eq!(errand.headers[1].value, r#"<T0/B0+"a&b{KEY}"#);
            let echo = result(404, ("a", "b"), r#"/T0/B0+%22a%26b, T0\/B0+\"a&b"#);
            assert_eq!(response_of(echo, &secrets).body, "/[secret], [secret]");
        }
    }

    #[test]
    fn a_body_that_was_cut_does_not_end_with_a_part_of_a_secret() {
        let cut = ErrandResult { is_cut: true, ..result(200, ("a", "b"), "sk_12345678, sk_1234567") };
        let prepared = Prepared::of(&message(&[(":secret:A", "{KEY}")]), Some(&with_key("sk_12345678")), 0);
        let response = response_of(cut, &prepared.expect("it has the variable").secrets);
        assert_eq!((&*response.body, response.is_truncated), (&b"[secret], "[..], true));
    }

    #[test]
    fn a_server_can_ask_for_a_pause_in_seconds_or_with_a_date() {
        let later = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(7200));
        let pause = |value| {
            retry_after(&result(429, ("retry-after", value), "").headers).map(|pause| pause.as_secs())
        };
        assert_eq!([" 120", "soon", "Sun, 06 Nov 1994 08:49:37 GMT"].map(pause), [Some(120), None, None]);
        assert!(pause(&later).is_some_and(|seconds| (3600..=7200).contains(&seconds)));
    }
}
