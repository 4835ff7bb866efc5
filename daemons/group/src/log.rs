//! The entries of a group's history, and how people and scripts see them.

use crate::{
    Call, Change, Error, Failure, Head, Logged, Outcome, Proposal,
    call::APPROVE,
    text::{as_base64, as_hex, date, sha256},
};
use bytes::Bytes;
use quorate_formats::{encoded, encoding::Encoded, hex};
use serde::{Deserialize, Serialize};

encoded! {
    /// Something that has happened to a group, with all that is needed to execute it again.
    pub struct Entry {
        /// The log before this entry.
        pub previous: Head,
        /// The agreed time, in nanoseconds since the Unix epoch; 0 for what the group began with.
        pub time: u64,
        /// The version of the rules that an audit needs for it.
        pub version: u32,
        /// What happened.
        pub event: Event,
        /// What came of it.
        pub outcome: Outcome,
    }
}

encoded! {
    /// What can happen to a group.
    #[non_exhaustive]
    pub enum Event {
        /// It began with this module.
        Begin(module: Bytes) = 0,
        /// It began with these lines of an exported state.
        Import(lines: Bytes) = 1,
        /// It has executed this signed call or vote.
        Call(signed: Bytes) = 2,
        /// The alarm with this name has rung.
        Alarm(name: String) = 3,
        /// The members on new seats have all arrived, and count from now on.
        Growth = 4,
        /// Its state had these pages at a [`Base`](crate::Base). Such entries form a log of their own.
        Pages(pages: Vec<(u64, Bytes)>) = 5,
    }
}

impl Entry {
    /// The log with the entry that has these bytes.
    pub(crate) fn head_of(bytes: &[u8]) -> Option<(Head, Head)> {
        let previous = Head::from_slice(bytes.get(..size_of::<u64>() + 32)?)?;
        Some((previous, Head { length: previous.length.checked_add(1)?, hash: sha256(bytes) }))
    }

    /// The log with this entry.
    #[must_use]
    pub fn head(&self) -> Head {
        Head { length: self.previous.length.saturating_add(1), hash: sha256(&self.to_bytes()) }
    }

    /// The id of its call or vote.
    pub(crate) fn id(&self) -> Option<[u8; 32]> {
        let Event::Call(signed) = &self.event else { return None };
        Some(sha256(&signed[..signed.iter().rposition(|byte| *byte == b'.')?]))
    }

    /// What it says about its call or vote.
    #[must_use]
    pub fn logged(&self) -> Option<Logged> {
        Some(Logged {
            id: self.id()?,
            time_ms: self.time / 1_000_000,
            head: self.head(),
            outcome: self.outcome.clone(),
        })
    }
}

/// A call and its outcome in readable form. Bytes are a text if they are UTF-8, and otherwise hexadecimal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Readable {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    caller: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    function: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    alarm: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    input: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    input_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<Change>,
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    output_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<Failure>,
}

impl Readable {
    fn of_outcome(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Output(output) => {
                let (output, output_hex) = hex::unless_text(output);
                Self { output, output_hex, ..Self::default() }
            }
            Outcome::Failure(failure) => Self { failure: Some(failure.clone()), ..Self::default() },
            Outcome::NotExecuted(_) => Self::default(),
        }
    }

    pub(crate) fn of_call(call: &Call, outcome: &Outcome) -> Self {
        let (function, input) = (&call.request.function, &call.request.input);
        let change = (function == APPROVE)
            .then(|| Proposal::from_bytes(input.clone()))
            .flatten()
            .map(|vote| vote.change);
        let (input, input_hex) = if change.is_some() { (None, None) } else { hex::unless_text(input) };
        let (id, caller) = (Some(hex::encode(&call.id)), Some(call.key.thumbprint()));
        Self {
            id,
            caller,
            function: Some(function.clone()),
            input,
            input_hex,
            change,
            ..Self::of_outcome(outcome)
        }
    }
}

/// An entry as a line of JSON. All fields follow from `entry`, which has its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogLine {
    index: u64,
    time: String,
    kind: String,
    #[serde(flatten)]
    readable: Readable,
    #[serde(with = "as_hex")]
    hash: [u8; 32],
    #[serde(with = "as_base64")]
    entry: Bytes,
}

impl LogLine {
    /// The line of an entry of the group with this fingerprint.
    #[must_use]
    pub fn new(entry: &Entry, group: &[u8; 32]) -> Self {
        let (kind, readable) = match &entry.event {
            Event::Begin(_) => ("begin", Readable::default()),
            Event::Import(_) => ("import", Readable::default()),
            Event::Call(signed) => match Call::parse(signed.clone(), group) {
                Ok((call, ..)) => {
                    let kind = if call.request.function == APPROVE { "vote" } else { "call" };
                    (kind, Readable::of_call(&call, &entry.outcome))
                }
                Err(_) => ("call", Readable::of_outcome(&entry.outcome)),
            },
            Event::Alarm(name) => {
                ("alarm", Readable { alarm: Some(name.clone()), ..Readable::of_outcome(&entry.outcome) })
            }
            Event::Growth => ("growth", Readable::default()),
            Event::Pages(_) => ("pages", Readable::default()),
        };
        let (time, bytes) = (date(entry.time / 1_000_000), entry.to_bytes());
        Self {
            index: entry.previous.length,
            time,
            kind: kind.into(),
            readable,
            hash: sha256(&bytes),
            entry: bytes,
        }
    }

    /// The line without its end. It is ASCII, so no input can steer a terminal.
    #[must_use]
    pub fn to_json(&self) -> String {
        let json = serde_json::to_string(self).expect("plain data serialises");
        let mut line = String::with_capacity(json.len());
        for unit in json.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte @ ..=b'~') => line.push(byte.into()),
                _ => line += &format!("\\u{unit:04x}"),
            }
        }
        line
    }

    /// Reads the entry in a line, and checks that the other fields say the same.
    ///
    /// # Errors
    /// When the line is malformed, or contradicts itself.
    pub fn read(json: &[u8], group: &[u8; 32]) -> Result<Entry, Error> {
        let unproven = |why: &dyn std::fmt::Display| {
            Error::Unproven(format!("it is no line of `quorate group log`: {why}"))
        };
        let line: Self = serde_json::from_slice(json).map_err(|error| unproven(&error))?;
        Entry::from_bytes(line.entry.clone())
            .filter(|entry| Self::new(entry, group) == line)
            .ok_or_else(|| unproven(&"its fields differ from its `entry`"))
    }
}
