//! The entries and alarms of a state as lines of JSON.
//!
//! An export has them between two marks, so that a reader notices if it has broken off. The marks have no count and no digest,
//! because people edit the lines between them.

use super::{Alarm, mistake};
use crate::{hex, text::utf8};
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead, Read};

/// The longest line. In JSON, a byte of a value can take six.
const LINE_BYTES_MAX: u64 = 7 << 20;

/// The largest file in UTF-16, which is converted as a whole.
const WIDE_BYTES_MAX: u64 = 1 << 30;

/// The first line of an export.
pub const EXPORT_BEGIN: &str = "{\"export\":\"begin\"}\n";

/// The last line of an export.
pub const EXPORT_END: &str = "{\"export\":\"end\"}\n";

/// An entry of a module's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StateEntry {
    /// The key, if it is a text in UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Otherwise, the key in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_hex: Option<String>,
    /// The value, if it is a text in UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Otherwise, the value in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_hex: Option<String>,
}

impl StateEntry {
    /// An entry with this key and value.
    #[must_use]
    pub fn new(key: &[u8], value: &[u8]) -> Self {
        let ((key, key_hex), (value, value_hex)) = (hex::unless_text(key), hex::unless_text(value));
        Self { key, key_hex, value, value_hex }
    }

    /// The key and the value; `None` if one of them is missing or malformed.
    #[must_use]
    pub fn bytes(self) -> Option<(Vec<u8>, Vec<u8>)> {
        let bytes = |text: Option<String>, digits: Option<String>| match (text, digits) {
            (Some(text), None) => Some(text.into_bytes()),
            (None, Some(digits)) => hex::decode(&digits),
            _ => None,
        };
        Some((bytes(self.key, self.key_hex)?, bytes(self.value, self.value_hex)?))
    }
}

/// What a line says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// A key with its value.
    Entry(Vec<u8>, Vec<u8>),
    /// An alarm.
    Alarm(Alarm),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AlarmLine {
    alarm: String,
    at_ms: u64,
}

#[derive(Deserialize)]
#[serde(tag = "export", rename_all = "kebab-case")]
enum Mark {
    Begin,
    End,
}

impl Line {
    fn parse(text: &[u8]) -> Option<Self> {
        if let Some((key, value)) = serde_json::from_slice(text).ok().and_then(StateEntry::bytes) {
            return Some(Self::Entry(key, value));
        }
        let AlarmLine { alarm: name, at_ms } = serde_json::from_slice(text).ok()?;
        // Functions see the time as a signed number.
        i64::try_from(at_ms).is_ok().then_some(Self::Alarm(Alarm { name, at_ms }))
    }

    /// The line, with its end.
    #[must_use]
    pub fn into_json(self) -> String {
        let json = match self {
            Self::Entry(key, value) => serde_json::to_string(&StateEntry::new(&key, &value)),
            Self::Alarm(Alarm { name, at_ms }) => serde_json::to_string(&AlarmLine { alarm: name, at_ms }),
        };
        json.expect("plain data serialises") + "\n"
    }
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// Passes on each line that is not empty. The replicas of a group execute this, so it must not begin to accept other lines.
///
/// # Errors
/// When reading fails, a line is neither an entry nor an alarm, or `each` fails.
pub fn read_lines(input: impl BufRead, mut each: impl FnMut(Line) -> io::Result<()>) -> io::Result<()> {
    read_texts(input, |text, is_cut| each(Line::parse(text).ok_or_else(|| wrong(text, is_cut))?)).map(drop)
}

/// The same for a file that may have the marks of exports. Returns whether it is known to be whole, because it has all its
/// entries and alarms between such marks.
///
/// # Errors
/// As [`read_lines`], and when an export lacks its beginning or its end. The lines before that have been passed on.
pub fn read_export(input: impl BufRead, mut each: impl FnMut(Line) -> io::Result<()>) -> io::Result<bool> {
    let lacks = |part: &str, mark: &str| {
        format!("the export is cut off: its {part}, the line {}, is missing", mark.trim_end())
    };
    let (mut is_inside, mut has_marks, mut has_others) = (false, false, false);
    let last = read_texts(input, |text, is_cut| {
        if let Some(line) = Line::parse(text) {
            has_others |= !is_inside;
            return each(line);
        }
        is_inside = match (serde_json::from_slice(text).map_err(|_| wrong(text, is_cut))?, is_inside) {
            (Mark::Begin, false) => true,
            (Mark::End, true) => false,
            (Mark::Begin, true) => return Err(invalid(lacks("end", EXPORT_END))),
            (Mark::End, false) => return Err(invalid(lacks("beginning", EXPORT_BEGIN))),
        };
        has_marks = true;
        Ok(())
    })?;
    if is_inside {
        return Err(invalid(format!("line {last}: {}", lacks("end", EXPORT_END))));
    }
    Ok(has_marks && !has_others)
}

/// Why a line is neither an entry nor an alarm.
fn wrong(text: &[u8], is_cut: bool) -> io::Error {
    invalid(match is_cut {
        true => format!("it has over {} MiB, more than any entry", LINE_BYTES_MAX >> 20),
        false => mistake::of(text),
    })
}

/// Passes on each line that is not empty in UTF-8, and whether it was cut for its length. Returns the number of lines.
fn read_texts(
    mut input: impl BufRead,
    mut each: impl FnMut(&[u8], bool) -> io::Result<()>,
) -> io::Result<u64> {
    let mut wide = Vec::new();
    let is_wide = matches!(input.fill_buf()?, [0xff | 0xfe, ..]);
    if is_wide && input.by_ref().take(WIDE_BYTES_MAX).read_to_end(&mut wide)? as u64 == WIDE_BYTES_MAX {
        return Err(invalid("the file is too large for UTF-16; save it in UTF-8"));
    }
    let converted = utf8(&wide);
    let (mut input, mut line) = (converted.chain(input), Vec::new());
    let mut number = 0;
    while input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? > 0 {
        number += 1;
        let text = utf8(&line);
        if !text.trim_ascii().is_empty() {
            each(&text, line.len() as u64 == LINE_BYTES_MAX)
                .map_err(|error| io::Error::new(error.kind(), format!("line {number}: {error}")))?;
        }
        line.clear();
    }
    Ok(number)
}
