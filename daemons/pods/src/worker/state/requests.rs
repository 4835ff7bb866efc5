//! Turns a message into an attempt at an HTTP request or at a message in SQS, and the result into a reply.
//!
//! Only an attempt has the values of secrets. The outbox has the names of their variables.

use bytes::Bytes;
use data_encoding::BASE64;
use quorate_formats::{
    environment::Environment,
    state::outbox::{Message, Outcome, Response},
    target::{GROUP, METHOD, SECRET, SIGN},
};
use quorate_transport::proto::{Errand, ErrandResult, Header};
use quorate_wasm::MESSAGE_BYTES_MAX;
use ring::hmac;
use std::time::{Duration, SystemTime};
use uuid::Uuid;

/// The pause after the first attempt, which doubles up to the longest one.
const BACKOFF: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// The longest `Retry-After` that counts.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// A message ends as unknown after this long, but not before this worker has made some attempts.
const LIFE_MS: u64 = 24 * 3_600_000;
const ATTEMPTS_MIN: u32 = 8;
/// The most bytes of a response's headers that reach the function.
const HEADER_BYTES_MAX: usize = 8 << 10;
/// Shorter values would also be found where they are not meant.
const SECRET_BYTES_MIN: usize = 8;
const REDACTED: &[u8] = b"[secret]";

/// An attempt, with the values that it has from variables.
pub(super) struct Prepared {
    pub(super) errand: Errand,
    pub(super) secrets: Vec<String>,
}

fn variable<'a>(variables: Option<&'a Environment>, name: &str) -> Result<&'a str, String> {
    let mut all = variables.map(Environment::variables).unwrap_or_default().split(|byte| *byte == 0);
    let value = all.find_map(|variable| variable.strip_prefix(name.as_bytes())?.strip_prefix(b"="));
    // A value from a file often ends with a line break.
    let value =
        value.and_then(|value| str::from_utf8(value).ok()).map(str::trim).filter(|value| !value.is_empty());
    value.ok_or_else(|| format!("the function has no variable `{name:.80}`"))
}

/// Replaces each `{NAME}` by the value of that variable.
fn filled(
    template: &str,
    variables: Option<&Environment>,
    secrets: &mut Vec<String>,
) -> Result<String, String> {
    let (mut text, mut rest) = (String::new(), template);
    while let Some((before, (name, after))) =
        rest.split_once('{').and_then(|(before, inside)| Some((before, inside.split_once('}')?)))
    {
        let value = variable(variables, name)?;
        text.extend([before, value]);
        secrets.push(value.to_owned());
        rest = after;
    }
    Ok(text + rest)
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
        let (id, mut secrets) = (Uuid::from_bytes(message.id).to_string(), Vec::new());
        let (mut method, mut group, mut headers) = ("POST".to_owned(), String::new(), Vec::new());
        let mut usual = vec![("Idempotency-Key", id.clone()), ("traceparent", message.cause.trace.clone())];
        for (name, value) in &message.options {
            match (&**name, name.strip_prefix(SECRET)) {
                (METHOD, _) => method = value.to_ascii_uppercase(),
                (GROUP, _) => group.clone_from(value),
                (SIGN, _) => {
                    let seconds = now_ms / 1000;
                    let signed = signatures(variable(variables, value)?, &id, seconds, &message.body);
                    let signed = signed.ok_or_else(|| format!("`{value:.80}` is not `whsec_` and base64"))?;
                    usual.extend([
                        ("webhook-id", id.clone()),
                        ("webhook-timestamp", seconds.to_string()),
                        ("webhook-signature", signed),
                    ]);
                }
                (_, Some(name)) => {
                    headers
                        .push(Header { name: name.into(), value: filled(value, variables, &mut secrets)? });
                }
                _ => headers.push(Header { name: name.clone(), value: value.clone() }),
            }
        }
        for (name, value) in usual {
            if !value.is_empty() && !headers.iter().any(|own| own.name.eq_ignore_ascii_case(name)) {
                headers.push(Header { name: name.into(), value });
            }
        }
        let (target, body) = (message.target.clone(), message.body.clone());
        Ok(Self { errand: Errand { tag: 0, target, method, headers, body, group, id }, secrets })
    }
}

/// Servers may repeat a key in their response, which goes into the journal.
fn redacted(text: &[u8], secrets: &[String]) -> Vec<u8> {
    let (mut clean, mut rest) = (Vec::with_capacity(text.len()), text);
    while let Some(first) = rest.first() {
        let found = secrets
            .iter()
            .find(|secret| secret.len() >= SECRET_BYTES_MIN && rest.starts_with(secret.as_bytes()));
        clean.extend_from_slice(found.map_or(std::slice::from_ref(first), |_| REDACTED));
        rest = &rest[found.map_or(1, String::len)..];
    }
    clean
}

/// An attempt without a reply.
#[derive(Debug)]
pub(super) struct Setback {
    pub(super) why: String,
    retry_after: Duration,
}

impl From<String> for Setback {
    fn from(why: String) -> Self {
        Self { why, retry_after: Duration::ZERO }
    }
}

/// Seconds or a date (RFC 9110, section 10.2.3).
fn retry_after(headers: &[Header]) -> Option<Duration> {
    let value = headers.iter().find(|header| header.name == "retry-after")?.value.trim();
    let until = || httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok();
    value.parse().ok().map(Duration::from_secs).or_else(until)
}

/// The attempts of this worker at one message.
#[derive(Clone)]
pub(super) struct Attempts {
    failed: u32,
    due_ms: u64,
    /// Whether a former worker may have made some.
    is_inherited: bool,
    /// Spreads the attempts at messages that have failed together.
    jitter: u8,
}

impl Attempts {
    pub(super) const fn new(message: &Message, started_ms: u64) -> Self {
        Self {
            failed: 0,
            due_ms: message.due_ms,
            is_inherited: message.due_ms <= started_ms,
            jitter: message.id[0],
        }
    }

    pub(super) const fn is_first(&self) -> bool {
        self.failed == 0
    }

    /// The reply that a result is, unless the message has to be sent again.
    pub(super) fn judge(&self, result: ErrandResult, secrets: &[String]) -> Result<Response, Setback> {
        let ErrandResult { status, headers, body, .. } = result;
        let outcome = match status {
            // A queue has no status.
            0 | 200..300 => Some(Outcome::Ok),
            // The server may still be working on an earlier attempt with the same key.
            409 if (self.is_inherited || !self.is_first()) && self.failed < ATTEMPTS_MIN => None,
            408 | 425 | 429 => None,
            300..500 => Some(Outcome::Refused),
            _ => None,
        };
        let Some(outcome) = outcome else {
            let retry_after = retry_after(&headers).unwrap_or_default().min(RETRY_AFTER_MAX);
            return Err(Setback {
                why: format!("the server has responded with status {status}"),
                retry_after,
            });
        };
        let mut room = HEADER_BYTES_MAX;
        let headers = headers.into_iter().filter(|header| header.name != "set-cookie").filter_map(|header| {
            room = room.checked_sub(header.name.len() + header.value.len())?;
            Some((
                header.name,
                String::from_utf8_lossy(&redacted(header.value.as_bytes(), secrets)).into_owned(),
            ))
        });
        let (headers, is_truncated) = (headers.collect(), body.len() > MESSAGE_BYTES_MAX);
        let body = Bytes::from(redacted(&body, secrets));
        Ok(Response { outcome, status, headers, body, is_truncated }.within(MESSAGE_BYTES_MAX))
    }

    /// The pause before the next attempt, or the reply if there is none.
    pub(super) fn after(&mut self, setback: &Setback, now_ms: u64) -> Result<Duration, Response> {
        let backoff = BACKOFF.saturating_mul(1 << self.failed.min(20)).min(BACKOFF_MAX);
        self.failed += 1;
        if self.failed >= ATTEMPTS_MIN && now_ms.saturating_sub(self.due_ms) >= LIFE_MS {
            let why = format!("no attempt has succeeded in 24 hours; the last one says: {}", setback.why);
            return Err(Response::new(Outcome::Unknown, why));
        }
        Ok(backoff.mul_f64(1.0 - f64::from(self.jitter) / 512.0).max(setback.retry_after))
    }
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

    fn result(status: u32, header: (&str, &str), body: &'static str) -> ErrandResult {
        let headers = vec![Header { name: header.0.into(), value: header.1.into() }];
        ErrandResult { status, headers, body: body.into(), ..ErrandResult::default() }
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
        let key = EnvironmentKey::new(b"key");
        let changes = VariableChanges::from([("KEY".to_owned(), Some("sk_12345678\n".to_owned()))]);
        let sealed = key.change("shop", None, &changes).expect("it can be used").expect("there is one");
        let variables = key.open(&sealed.digest, &sealed.bytes).expect("the same key");
        let message = message(&[
            (":secret:Authorization", "Bearer {KEY}"),
            ("Note", "{KEY}"),
            ("idempotency-key", "7"),
        ]);
        let Prepared { errand, secrets } =
            Prepared::of(&message, Some(&variables), 0).expect("it has the variable");
        let values: Vec<_> = errand.headers.iter().map(|header| &*header.value).collect();
        assert_eq!(values, ["Bearer sk_12345678", "{KEY}", "7"]);

        let echo = result(401, ("x-key", "sk_12345678"), "sk_12345678 is wrong");
        let response = Attempts::new(&message, 0).judge(echo, &secrets).expect("it is final");
        assert_eq!((&*response.body, &*response.headers[0].1), (&b"[secret] is wrong"[..], "[secret]"));
        assert_eq!(
            Prepared::of(&message, None, 0).err().as_deref(),
            Some("the function has no variable `KEY`")
        );
    }

    #[test]
    fn a_status_is_final_unless_another_attempt_may_have_another() {
        let outcome = |status, started_ms| {
            let attempts = Attempts::new(&message(&[]), started_ms);
            attempts.judge(result(status, ("a", "b"), ""), &[]).ok().map(|response| response.outcome)
        };
        assert_eq!([200, 204].map(|status| outcome(status, 0)), [Some(Outcome::Ok); 2]);
        assert_eq!([302, 402, 409].map(|status| outcome(status, 0)), [Some(Outcome::Refused); 3]);
        assert_eq!([408, 429, 500, 503].map(|status| outcome(status, 0)), [None; 4]);
        assert_eq!(outcome(409, 2000), None, "a former worker may have sent it");
    }

    #[test]
    fn attempts_slow_down_and_end_after_a_day() {
        let (mut attempts, mut now_ms, mut pauses) = (Attempts::new(&message(&[]), 0), 1000, Vec::new());
        let busy = attempts.judge(result(429, ("retry-after", "2"), ""), &[]).expect_err("it is not final");
        let last = loop {
            match attempts.after(&busy, now_ms) {
                Ok(pause) => pauses.push(pause.as_secs()),
                Err(last) => break last,
            }
            now_ms = 1000 + 1000 * pauses.iter().sum::<u64>();
        };
        assert_eq!(pauses[..12], [2, 2, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
        assert!(last.outcome == Outcome::Unknown && (LIFE_MS..LIFE_MS + 302_000).contains(&now_ms));
        assert!(Attempts::new(&message(&[]), 0).after(&busy, 9 * LIFE_MS).is_ok(), "it may have been paused");
    }
}
