//! Finds a card or a public key in a text that a mail program has wrapped, quoted or put into a message.
//!
//! None of their values has white space, so all of it can go. A card's signature shows if that has changed more.

use serde::de::DeserializeOwned;

/// The longest message. Each brace in it is tried.
const BYTES_MAX: usize = 256 << 10;

/// The different values in a message.
pub(crate) fn enclosed<T: DeserializeOwned + PartialEq>(message: &[u8]) -> Vec<T> {
    if message.len() > BYTES_MAX {
        return Vec::new();
    }
    let message = String::from_utf8_lossy(message);
    let is_blank =
        |letter: char| letter.is_whitespace() || matches!(letter, '\u{ad}' | '\u{200b}' | '\u{feff}');
    // Quoted-printable (RFC 2045, section 6.7) ends a line that it has broken with `=`.
    let lines = message.split(['\n', '\r']).map(|line| {
        line.trim_start_matches(|letter| is_blank(letter) || matches!(letter, '>' | '|'))
            .trim_end_matches('=')
    });
    let text = lines.collect::<String>().replace(is_blank, "").replace(['“', '”', '„'], "\"");
    let mut found = Vec::new();
    for (start, _) in text.match_indices('{') {
        let value = T::deserialize(&mut serde_json::Deserializer::from_str(&text[start..])).ok();
        found.extend(value.filter(|value| !found.contains(value)));
    }
    found
}
