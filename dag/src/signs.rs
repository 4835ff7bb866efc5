//! Supports typographic signs as in word processors: `5−3`, `80×40`, `（１＋２）÷3`.
//!
//! Each of them has a single meaning and is replaced by the corresponding ASCII character in a copy of the
//! text, and each name by its normal form. Errors in the copy are reported with their position in the
//! original. Quoted texts are not changed.

use std::borrow::Cow;
use std::iter::repeat_n;
use std::ops::Range;

use unicode_normalization::is_nfc;

use crate::name::{name_len, normal_name, plain, starts_name};

/// A byte order mark, which some editors write at the start of a file.
const MARK: char = '\u{feff}';

/// A copy of the text with ASCII signs and normal names.
pub(crate) struct PlainSigns {
    pub(crate) text: String,
    /// For each byte of the copy, and for its end, the position in the original.
    places: Vec<u32>,
}

impl PlainSigns {
    /// Returns `None` if the text has only ASCII signs and normal names, which is usually the case.
    pub(crate) fn of(text: &str) -> Option<Self> {
        let has_mark = text.starts_with(MARK);
        let is_other = || has_mark || text.chars().any(|sign| plain(sign).is_some()) || !is_nfc(text);
        if text.is_ascii() || u32::try_from(text.len()).is_err() || !is_other() {
            return None;
        }
        let (mut copy, mut places) = (String::with_capacity(text.len()), Vec::with_capacity(text.len()));
        let (mut is_quoted, mut is_escaped) = (false, false);
        let mut at = 0;
        while let Some(sign) = text[at..].chars().next() {
            if !is_quoted && starts_name(sign) {
                let name = &text[at..at + name_len(&text[at..])];
                let normal = normal_name(name);
                copy.push_str(&normal);
                match &normal {
                    Cow::Borrowed(_) => places.extend((at..at + name.len()).map(place)),
                    // All errors in a name are about the whole name.
                    Cow::Owned(normal) => places.extend(repeat_n(place(at), normal.len())),
                }
                at += name.len();
                continue;
            }
            is_quoted ^= sign == '"' && !is_escaped;
            is_escaped = is_quoted && sign == '\\' && !is_escaped;
            let plain = match plain(sign) {
                _ if has_mark && at == 0 => ' ',
                Some(plain) if !is_quoted => plain,
                _ => sign,
            };
            copy.push(plain);
            places.extend((at..at + plain.len_utf8()).map(place));
            at += sign.len_utf8();
        }
        places.push(place(text.len()));
        Some(Self { text: copy, places })
    }

    /// Returns the position in the original for a position in the copy.
    pub(crate) fn place(&self, at: u32) -> u32 {
        self.places.get(at as usize).or(self.places.last()).copied().unwrap_or(at)
    }

    pub(crate) fn span(&self, span: &Range<usize>) -> Range<usize> {
        let of = |at: usize| self.place(place(at)) as usize;
        of(span.start)..of(span.end)
    }
}

fn place(at: usize) -> u32 {
    u32::try_from(at).expect("longer texts are not copied")
}

#[cfg(test)]
mod tests {
    use crate::{Expression, Limits, Parameters, Value};

    #[test]
    fn typographic_signs_are_supported() {
        for (text, value) in [
            ("5−3", "2"),
            ("5–3", "2"),
            ("80×40", "3200"),
            ("80·40", "3200"),
            ("80÷40", "2"),
            ("（１２＋３）＊２", "30"),
            ("\u{feff}1 + 2", "3"),
            ("größe×2", "14"),
        ] {
            let parameters = Parameters::new().with("größe", 7.into());
            let expression = Expression::parse(text).expect(text);
            assert_eq!(expression.evaluate(&parameters).expect(text).to_string(), value, "{text}");
            assert_eq!(expression.text_len(), text.len());
        }
        assert_eq!(
            Value::parse("−１/２", &Limits::default()).map(|value| value.to_string()),
            Ok("-0.5".into())
        );
        Expression::parse("5—3").expect_err("a dash between words is no minus");
    }

    #[test]
    fn errors_have_positions_in_the_original_text() {
        let text = "2×（1−１）÷（3−3）";
        let error =
            Expression::parse(text).and_then(|it| it.evaluate(&Parameters::new())).expect_err("3 - 3 is 0");
        assert_eq!(&text[error.in_text(text).span], "÷");
        let text = "1−−×2";
        assert_eq!(&text[Expression::parse(text).expect_err("no operand").span], "×");
        let text = "１＋x";
        let error =
            Expression::parse(text).and_then(|it| it.evaluate(&Parameters::new())).expect_err("no value");
        assert_eq!(&text[error.span], "x");
    }
}
