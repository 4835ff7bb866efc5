//! Names as Unicode defines identifiers (UAX 31), compared in Normalization Form C.
//!
//! The same `ö` can be one character, or an `o` and a combining mark, as in names of files on macOS. Both are
//! the same name.

use std::borrow::Cow;

use unicode_ident::{is_xid_continue, is_xid_start};
use unicode_normalization::{UnicodeNormalization, is_nfc};

/// Returns the ASCII character with the same meaning as a typographic sign. No name contains the operators
/// among them.
pub(crate) fn plain(sign: char) -> Option<char> {
    Some(match sign {
        '\u{2212}' | '\u{2013}' | '\u{fe63}' | '\u{ff0d}' => '-',
        '\u{d7}' | '\u{b7}' | '\u{387}' | '\u{2217}' | '\u{22c5}' | '\u{ff0a}' => '*',
        '\u{f7}' | '\u{2215}' | '\u{ff0f}' => '/',
        '\u{ff0b}' => '+',
        '\u{ff08}' => '(',
        '\u{ff09}' => ')',
        '\u{ff0c}' => ',',
        '\u{ff3e}' => '^',
        '\u{ff0e}' => '.',
        '\u{ff10}'..='\u{ff19}' => char::from_u32(u32::from(sign) - 0xff10 + u32::from('0'))?,
        _ => return None,
    })
}

/// Whether a name can start with this character. Some letters that UAX 31 leaves out are allowed, too.
pub(crate) fn starts_name(first: char) -> bool {
    first == '_' || first.is_alphabetic() || is_xid_start(first)
}

/// Whether this character can be part of a name.
pub(crate) fn continues_name(next: char) -> bool {
    next == '_' || next.is_alphanumeric() || is_xid_continue(next) && plain(next).is_none()
}

/// Returns the length of the name at the start of a text.
pub(crate) fn name_len(text: &str) -> usize {
    text.find(|next| !continues_name(next)).unwrap_or(text.len())
}

/// Returns the length of the name of a called function at the start of a text. It can have parts: `account.balance`.
pub(crate) fn called_len(text: &str) -> usize {
    let mut len = name_len(text);
    while let Some(part) = text[len..].strip_prefix('.').filter(|part| part.starts_with(starts_name)) {
        len += 1 + name_len(part);
    }
    len
}

/// Returns whether a text is a name that expressions can contain.
///
/// ```
/// use quorate_dag::is_name;
///
/// assert!(["a", "_x1", "größe", "gro\u{308}ße", "मूल्य", "ราคาต่อหน่วย"].into_iter().all(is_name));
/// assert!(!["", "1a", "a-b", "a b", "a·b"].into_iter().any(is_name));
/// ```
pub fn is_name(text: &str) -> bool {
    text.starts_with(starts_name) && name_len(text) == text.len()
}

/// Returns a name in the form in which expressions compare it: composed, and with ASCII digits.
///
/// ```
/// assert_eq!(quorate_dag::normal_name("gro\u{308}ße"), "größe");
/// ```
pub fn normal_name(name: &str) -> Cow<'_, str> {
    if name.is_ascii() || is_nfc(name) && name.chars().all(|sign| plain(sign).is_none()) {
        return name.into();
    }
    name.nfc().map(|sign| plain(sign).unwrap_or(sign)).collect()
}

#[cfg(test)]
mod tests {
    use crate::{Expression, Parameters};

    const DECOMPOSED: &str = "gro\u{308}ße";

    #[test]
    fn a_name_has_one_value_in_all_its_spellings() {
        for (text, given) in [
            ("größe + 1", DECOMPOSED),
            ("gro\u{308}ße + 1", "größe"),
            ("क़ + 1", "क\u{93c}"),
            ("x２ + 1", "x２"),
        ] {
            let expression = Expression::parse(text).expect(text);
            let parameters = Parameters::new().with(given, 2.into());
            assert_eq!(expression.evaluate(&parameters), Ok(3.into()), "{text}");
            assert!(parameters.value(given).is_some());
        }
        let expression = Expression::parse("größe - gro\u{308}ße").expect("two names");
        assert_eq!(expression.parameters().collect::<Vec<_>>(), ["größe"]);
    }

    #[test]
    fn errors_point_at_names_as_they_were_typed() {
        for (text, at) in [
            ("1 + gro\u{308}ße * 2", "gro\u{308}ße"),
            ("1 + मूल्य", "मूल्य"),
            ("ราคาต่อหน่วย / 2", "ราคาต่อหน่วย"),
            ("1 + gro\u{308}ße (2)", "gro\u{308}ße"),
            ("2gro\u{308}ße", "gro\u{308}ße"),
            ("1 + x２ * 2", "x２"),
            ("(ä + 1) % 2", "%"),
            ("(a\u{308} + 1) % 2", "%"),
        ] {
            let error = Expression::parse(text).and_then(|it| it.evaluate(&Parameters::new()));
            assert_eq!(&text[error.expect_err("it has no value").span], at, "{text}");
        }
    }
}
