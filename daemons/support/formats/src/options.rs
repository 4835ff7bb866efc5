//! The options of messages since [`RULES_OF_OUTCOMES`](crate::state::RULES_OF_OUTCOMES). [`Target::check`] knows the earlier ones.
//!
//! Replicas refuse a call with these rules and these words, so a change needs another version of their service.

use crate::target::Target;

/// The option with the milliseconds that one attempt at an HTTP request may take.
pub const TIMEOUT: &str = ":timeout";
/// The option with the time from which no attempt begins, in milliseconds since 1970.
pub const DEADLINE: &str = ":deadline";
/// The option with an [`Insert`]. A message can have several.
pub const INSERT: &str = ":insert";
/// The only option of what is no message, but cancels the one with this id.
pub const CANCEL: &str = ":cancel";
/// The option in which replicas count the calls that have sent several messages on the way to this one. No call can set it.
pub const FORKS: &str = ":forks";

/// The longest [`TIMEOUT`].
pub const TIMEOUT_MS_MAX: u32 = 900_000;

/// Where the value of a variable stands in a request. It is a position and not a placeholder, so no text can name a variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Insert<'a> {
    /// The name of the variable.
    pub variable: &'a str,
    /// How many bytes of the part come before it.
    pub offset: usize,
    /// [`Insert::URL`], [`Insert::BODY`], or the name of a header.
    pub part: &'a str,
}

impl<'a> Insert<'a> {
    /// The part that is the target.
    pub const URL: &'static str = ":url";
    /// The part that is the body.
    pub const BODY: &'static str = ":body";

    /// Reads `HOOK 35 :url`.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let (variable, rest) = text.split_once(' ')?;
        let (offset, part) = rest.split_once(' ')?;
        let is_name =
            !variable.is_empty() && variable.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        Some(Self { variable, offset: offset.parse::<u32>().ok().filter(|_| is_name)? as usize, part })
    }

    fn fits(self, url: &str, options: &[(String, String)], body: &[u8]) -> bool {
        match self.part {
            Self::BODY => self.offset <= body.len(),
            // Before the path, a secret would go to a name server, and could change the origin.
            Self::URL => {
                url.get(..self.offset).and_then(|before| before.split_once("//")).is_some_and(|(_, rest)| {
                    rest.split('?').next().is_some_and(|start| start.contains('/')) && !rest.contains('#')
                })
            }
            header => {
                let is_meant = |(name, _): &&(String, String)| name.eq_ignore_ascii_case(header);
                let mut values = options.iter().filter(is_meant).map(|(_, value)| value);
                let only = values.next().filter(|_| values.next().is_none() && !header.starts_with(':'));
                only.is_some_and(|value| value.is_char_boundary(self.offset))
            }
        }
    }
}

/// The time in the option [`DEADLINE`].
#[must_use]
pub fn time_ms(text: &str) -> Option<u64> {
    text.parse::<i64>().ok().map(|ms| ms.max(0).cast_unsigned())
}

/// Checks what a message has besides its tag and its time. `text` is the target as it was written.
///
/// # Errors
/// When the target can't take it. The words never contain a value, which may be a secret.
pub fn check(text: &str, target: &Target, options: &[(String, String)], body: &[u8]) -> Result<(), String> {
    let is_web = matches!(target, Target::Web { .. });
    let mut earlier = Vec::new();
    for (name, value) in options {
        match &**name {
            DEADLINE if time_ms(value).is_none() => {
                return Err("the deadline of a message is a whole number of milliseconds since 1970".into());
            }
            TIMEOUT if !is_web || !value.parse().is_ok_and(|ms: u32| (1..=TIMEOUT_MS_MAX).contains(&ms)) => {
                return Err(format!(
                    "only an HTTP request can have a timeout, of 1 to {TIMEOUT_MS_MAX} milliseconds"
                ));
            }
            INSERT
                if !is_web
                    || !Insert::parse(value).is_some_and(|insert| insert.fits(text, options, body)) =>
            {
                return Err("a secret is the name of a variable, and can stand only in the path, the query, a header \
                            or the body of an HTTP request"
                    .into());
            }
            DEADLINE | TIMEOUT | INSERT => {}
            _ => earlier.push((name.clone(), value.clone())),
        }
    }
    target.check(&earlier, body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_have_to_fit_their_target() {
        for (text, name, value, fits) in [
            ("https://a", TIMEOUT, "900000", true),
            ("https://a", TIMEOUT, "900001", false),
            ("https://a", TIMEOUT, "0", false),
            ("stock.reserve", TIMEOUT, "1", false),
            ("stock.reserve", DEADLINE, "-1", true),
            ("sqs:a", DEADLINE, "soon", false),
            ("https://a/", INSERT, "KEY 10 :url", true),
            ("https://a/", INSERT, "KEY 9 :url", false),
            ("https://a/", INSERT, "KEY 11 :url", false),
            ("https://a?b/", INSERT, "KEY 12 :url", false),
            ("https://a/#b", INSERT, "KEY 12 :url", false),
            ("https://a/é", INSERT, "KEY 11 :url", false),
            ("https://a", INSERT, "KEY 1 :body", true),
            ("https://a", INSERT, "KEY 2 :body", false),
            ("https://a", INSERT, "sk-1 0 :body", false),
            ("https://a", INSERT, "KEY 0 Authorization", false),
            ("https://a", INSERT, "KEY 0 :insert", false),
            ("sqs:a", INSERT, "KEY 0 :body", false),
            ("https://a", FORKS, "1", false),
            ("https://a", CANCEL, "1", false),
        ] {
            let target = Target::parse(text).expect(text);
            let checked = check(text, &target, &[(name.into(), value.into())], b"x");
            assert_eq!(checked.is_ok(), fits, "{text} {name} {value}");
        }
    }
}
