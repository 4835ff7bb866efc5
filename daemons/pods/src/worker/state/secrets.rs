//! Puts the values of variables into one attempt at a request, and takes them out of its response.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_formats::{
    environment::Environment,
    options::{INSERT, Insert},
    state::outbox::Message,
};

/// Shorter values would also be found where they are not meant.
const SECRET_BYTES_MIN: usize = 8;
const REDACTED: &[u8] = b"[secret]";

/// What has to be encoded in a query or a form, and in a path (RFC 3986, sections 2.3 and 3.3).
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/').remove(b':').remove(b'@').remove(b'=').remove(b'+');

/// The variables of a version, and the forms in which one attempt has their values.
pub(super) struct Secrets<'a> {
    variables: Option<&'a Environment>,
    used: Used,
}

/// What a response must not repeat.
#[derive(Default)]
pub(super) struct Used(Vec<String>);

/// The content of a string in JSON.
fn in_json(value: &str) -> String {
    let quoted = serde_json::Value::from(value).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

/// A value as it has to be written at its place in a message.
fn escaped(value: &str, insert: Insert<'_>, message: &Message) -> String {
    let content_type = message.options.iter().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    let media = content_type.and_then(|(_, value)| value.split(';').next()).unwrap_or_default();
    let media = media.trim().to_ascii_lowercase();
    match insert.part {
        Insert::URL => {
            let is_query = message.target.find('?').is_some_and(|at| at < insert.offset);
            utf8_percent_encode(value, if is_query { IN_QUERY } else { IN_PATH }).to_string()
        }
        Insert::BODY if media == "application/x-www-form-urlencoded" => {
            utf8_percent_encode(value, IN_QUERY).to_string()
        }
        Insert::BODY if media.ends_with("/json") || media.ends_with("+json") => in_json(value),
        _ => value.to_owned(),
    }
}

impl<'a> Secrets<'a> {
    pub(super) fn new(variables: Option<&'a Environment>) -> Self {
        Self { variables, used: Used::default() }
    }

    pub(super) fn variable(&self, name: &str) -> Result<&'a str, String> {
        let mut all = self.variables.map(Environment::variables).unwrap_or_default().split(|byte| *byte == 0);
        let value = all.find_map(|variable| variable.strip_prefix(name.as_bytes())?.strip_prefix(b"="));
        // A value from a file often ends with a line break.
        let value = value
            .and_then(|value| str::from_utf8(value).ok())
            .map(str::trim)
            .filter(|value| !value.is_empty());
        value.ok_or_else(|| format!("the function has no variable `{name:.80}`"))
    }

    /// Notes a form of a value, also as servers write it in JSON. Some of them escape slashes.
    fn note(&mut self, value: &str) {
        for form in [value.to_owned(), in_json(value), in_json(value).replace('/', "\\/")] {
            if value.len() >= SECRET_BYTES_MIN && !self.used.0.contains(&form) {
                self.used.0.push(form);
            }
        }
    }

    /// Replaces each `{NAME}` by the value of that variable.
    pub(super) fn filled(&mut self, template: &str) -> Result<String, String> {
        let (mut text, mut rest) = (String::new(), template);
        while let Some((before, (name, after))) =
            rest.split_once('{').and_then(|(before, inside)| Some((before, inside.split_once('}')?)))
        {
            let value = self.variable(name)?;
            text.extend([before, value]);
            self.note(value);
            rest = after;
        }
        Ok(text + rest)
    }

    /// A part of a message with the values that the message inserts there.
    pub(super) fn completed(
        &mut self,
        message: &Message,
        part: &str,
        bytes: &[u8],
    ) -> Result<Vec<u8>, String> {
        let all = message.options.iter().filter(|(name, _)| name == INSERT);
        let all = all.filter_map(|(_, insert)| Insert::parse(insert));
        let mut inserts: Vec<_> = all.filter(|insert| insert.part.eq_ignore_ascii_case(part)).collect();
        inserts.sort_by_key(|insert| insert.offset);
        let (mut whole, mut from) = (Vec::with_capacity(bytes.len()), 0);
        for insert in inserts {
            let value = self.variable(insert.variable)?;
            let written = escaped(value, insert, message);
            whole.extend(bytes.get(from..insert.offset).ok_or("a secret lies outside of its message")?);
            whole.extend(written.as_bytes());
            from = insert.offset;
            self.note(value);
            self.note(&written);
        }
        whole.extend(&bytes[from..]);
        Ok(whole)
    }

    pub(super) fn used(mut self) -> Used {
        // One value may begin with another.
        self.used.0.sort_by_key(|form| std::cmp::Reverse(form.len()));
        self.used
    }
}

impl Used {
    /// Servers may repeat a key in their response, which goes into the journal.
    pub(super) fn redacted(&self, text: &[u8]) -> Vec<u8> {
        let (mut clean, mut rest) = (Vec::with_capacity(text.len()), text);
        while let Some(first) = rest.first() {
            let found = self.0.iter().find(|secret| rest.starts_with(secret.as_bytes()));
            clean.extend_from_slice(found.map_or(std::slice::from_ref(first), |_| REDACTED));
            rest = &rest[found.map_or(1, String::len)..];
        }
        clean
    }

    /// A body that was cut, without a beginning of a secret at its end.
    pub(super) fn without_last<'a>(&self, body: &'a [u8]) -> &'a [u8] {
        let all = self.0.iter().map(String::as_bytes);
        let begun =
            all.filter_map(|secret| (1..secret.len()).rfind(|length| body.ends_with(&secret[..*length])));
        &body[..body.len() - begun.max().unwrap_or(0)]
    }
}
