//! Files of environment variables, in the form that dotenv and Docker Compose have in common.
//!
//! ```text
//! # a comment
//! API_URL=https://example.com      # a comment after a space
//! export NAME='Ada Lovelace'       # as it is
//! KEY="first line\nsecond line"    # with \n, \r, \t, \" and \\
//! ```
//!
//! Quotation marks may enclose several lines. Of two lines for a variable, the later one counts.

use quorate_formats::{
    environment::{EnvironmentError, VariableChanges},
    text::utf8,
};
use zeroize::Zeroizing;

/// Why a file can't be used. Its lines may be secrets, so they are not shown.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {cause}")]
pub(crate) struct EnvFileError {
    line: usize,
    cause: Cause,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Cause {
    #[error("this is not UTF-8; save the file with this encoding")]
    Encoding,
    #[error("there is no `=`; expected NAME=VALUE")]
    NoValue,
    #[error("the quotation mark at the beginning of the value is never closed")]
    Unclosed,
    #[error("there is text after the closing quotation mark")]
    AfterValue,
    #[error("the value begins with a typographic quotation mark; use \" or '")]
    Typographic,
    #[error(transparent)]
    Variable(#[from] EnvironmentError),
}

/// Sets the variables of a file.
pub(super) fn parse(file: &[u8], changes: &mut VariableChanges) -> Result<(), EnvFileError> {
    let file = Zeroizing::new(utf8(file).into_owned());
    let text = std::str::from_utf8(&file).map_err(|error| {
        let before = &file[..error.valid_up_to()];
        EnvFileError {
            line: 1 + before.iter().filter(|byte| **byte == b'\n').count(),
            cause: Cause::Encoding,
        }
    })?;
    let text = Zeroizing::new(text.replace("\r\n", "\n").replace('\r', "\n"));
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let line = 1 + text[..text.len() - rest.len()].matches('\n').count();
        rest = entry(rest, changes).map_err(|cause| EnvFileError { line, cause })?;
    }
    Ok(())
}

/// Reads the entry at the beginning of a text, and returns what is behind it.
fn entry<'a>(text: &'a str, changes: &mut VariableChanges) -> Result<&'a str, Cause> {
    let (line, behind) = text.split_once('\n').unwrap_or((text, ""));
    if line.trim().is_empty() || line.trim_start().starts_with('#') {
        return Ok(behind);
    }
    let (name, value) = line.split_once('=').ok_or(Cause::NoValue)?;
    let name = name.trim();
    let exported = name.strip_prefix("export").filter(|name| name.starts_with(char::is_whitespace));
    let name = exported.map_or(name, str::trim_start);
    let start = value.trim_start();
    let Some(quote) = start.chars().next().filter(|first| matches!(first, '"' | '\'' | '`')) else {
        if start.starts_with(['“', '”', '„', '‘', '’', '‚', '«']) {
            return Err(Cause::Typographic);
        }
        let comment = value.match_indices('#').find(|(at, _)| value[..*at].ends_with(char::is_whitespace));
        let value = comment.map_or(value, |(at, _)| &value[..at]).trim();
        changes.set(name, Zeroizing::new(value.to_owned()))?;
        return Ok(behind);
    };
    // The value may end on a later line.
    let inside = line.len() - start.len() + 1;
    let (value, behind) = quoted(&text[inside..], quote).ok_or(Cause::Unclosed)?;
    let (after, behind) = behind.split_once('\n').unwrap_or((behind, ""));
    if !after.trim().is_empty() && !after.trim_start().starts_with('#') {
        return Err(Cause::AfterValue);
    }
    changes.set(name, value)?;
    Ok(behind)
}

/// The value up to the closing quotation mark, and what is behind it.
fn quoted(text: &str, quote: char) -> Option<(Zeroizing<String>, &str)> {
    let mut value = Zeroizing::new(String::with_capacity(text.len()));
    let mut letters = text.char_indices();
    while let Some((at, letter)) = letters.next() {
        if letter == quote {
            return Some((value, &text[at + 1..]));
        }
        let escaped = (letter == '\\').then(|| text[at + 1..].chars().next()).flatten();
        let meant = match (quote, escaped) {
            ('"', Some('n')) => Some('\n'),
            ('"', Some('r')) => Some('\r'),
            ('"', Some('t')) => Some('\t'),
            ('"', Some(same @ ('"' | '\\'))) | ('\'', Some(same @ '\'')) => Some(same),
            _ => None,
        };
        if meant.is_some() {
            letters.next();
        }
        value.push(meant.unwrap_or(letter));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(file: &[u8]) -> Result<Vec<(String, String)>, String> {
        let mut changes = VariableChanges::default();
        parse(file, &mut changes).map_err(|error| error.to_string())?;
        Ok(changes.iter().map(|(name, value)| (name.to_owned(), value.expect("set").to_owned())).collect())
    }

    #[track_caller]
    fn check(file: &str, expected: &[(&str, &str)]) {
        let expected =
            expected.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        assert_eq!(parsed(file.as_bytes()), Ok(expected), "{file}");
    }

    #[test]
    fn values_are_read_as_dotenv_and_docker_compose_document() {
        check("# nothing\n\n  # here\n \t\n", &[]);
        check("A=1\nB=\nA=2", &[("A", "2"), ("B", "")]);
        check(
            "export A=1\n  B = two words  \nexporter=3",
            &[("A", "1"), ("B", "two words"), ("exporter", "3")],
        );
        check("A=b # c\nB=b#c\nC=#c\nD= # c", &[("A", "b"), ("B", "b#c"), ("C", "#c"), ("D", "")]);
        check("A=x=y==\nB=$HOME/${B}", &[("A", "x=y=="), ("B", "$HOME/${B}")]);
        check(r#"A="b # c" # d"#, &[("A", "b # c")]);
        check(r#"A="{\"a\": \"\\d\n\t\w\"}""#, &[("A", "{\"a\": \"\\d\n\t\\w\"}")]);
        check(r"A='a\n\'b\\c'", &[("A", r"a\n'b\\c")]);
        check("A=`it's \"so\"`", &[("A", "it's \"so\"")]);
        check("A='-----BEGIN-----\nabc==\n'\nB=2", &[("A", "-----BEGIN-----\nabc==\n"), ("B", "2")]);
        check("A=it's", &[("A", "it's")]);
    }

    #[test]
    fn files_can_be_saved_by_any_editor() {
        let text = "# settings\nA=\"first\nsecond\"\nB=größe\n";
        let expected =
            Ok(vec![("A".to_owned(), "first\nsecond".to_owned()), ("B".to_owned(), "größe".to_owned())]);
        let wide: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parsed(&wide), expected);
        for saved in [text.replace('\n', "\r\n"), text.replace('\n', "\r"), format!("\u{feff}{text}")] {
            assert_eq!(parsed(saved.as_bytes()), expected);
        }
    }

    #[test]
    fn an_error_names_the_line_and_shows_nothing_of_it() {
        for (file, message) in [
            ("A=1\nhunter2", "line 2: there is no `=`"),
            ("A='1\n2'\n\nhun ter2=", "line 4: the name of a variable has 1 to 128 letters"),
            ("\nA=\"hunter2\nB=2", "line 2: the quotation mark"),
            ("A='a'hunter2", "line 1: there is text after"),
            ("A=“hunter2”", "line 1: the value begins with a typographic"),
            ("SERVER_PORT=hunter2", "line 1: `SERVER_PORT` can't be set"),
            ("A=hunter2\0", "line 1: the value of `A` has a zero character"),
        ] {
            let error = parsed(file.as_bytes()).expect_err(file);
            assert!(error.starts_with(message) && !error.contains("hunter2"), "{error}");
        }
        let error = parsed(b"A=1\nB=gr\xf6\xdfe").expect_err("it is Latin-1");
        assert!(error.starts_with("line 2: this is not UTF-8"), "{error}");
    }
}
