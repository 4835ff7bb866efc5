//! Errors in expressions and their positions.

use std::fmt::Write as _;
use std::ops::Range;

use unicode_width::UnicodeWidthChar;

use crate::function::BuiltIn;
use crate::operation::NodeError;

/// An error in an expression: its kind and its position in the text.
///
/// ```
/// use quorate_dag::Expression;
///
/// let text = "1 + 2)";
/// let error = Expression::parse(text).unwrap_err();
/// assert_eq!(error.kind.as_str(), "unmatched-parenthesis");
/// assert_eq!(error.span, 5..6);
/// assert_eq!(error.render(text), "\
/// this `)` closes nothing
///   1 + 2)
///        ^");
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind} at bytes {}..{}", span.start, span.end)]
pub struct ExpressionError {
    /// The kind of error.
    #[source]
    pub kind: ErrorKind,
    /// The affected bytes of the text. The range is empty and at the end if something is missing there.
    pub span: Range<usize>,
}

/// The kinds of errors in expressions.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The text is empty or consists of white space.
    #[error("empty expression: expected a number, a name or `(`")]
    EmptyExpression,
    /// The text ends, but an operand is missing.
    #[error("unexpected end: expected a number, a name or `(`")]
    UnexpectedEnd,
    /// A `(` has no `)`.
    #[error("this `(` is never closed: expected `)`")]
    UnclosedParenthesis,
    /// A `)` has no `(`.
    #[error("this `)` closes nothing")]
    UnmatchedParenthesis,
    /// There is an operator or `)` instead of an operand.
    #[error("expected a number, a name or `(`, found `{found}`")]
    ExpectedOperand {
        /// The character at this position.
        found: char,
    },
    /// There is no operator between two operands, as in `2 3` or `2(3)`.
    #[error("expected an operator, `)` or the end, found `{found}`")]
    ExpectedOperator {
        /// The first character of the second operand.
        found: char,
    },
    /// The character is not allowed in expressions.
    #[error(
        "unexpected character {found:?}{}",
        if "'`‘’‚“”„".contains(*found) { "; a text stands between straight double quotes, as in \"ada\"" } else { "" }
    )]
    UnexpectedCharacter {
        /// The character.
        found: char,
    },
    /// A number is malformed, such as `1.2.3`, `1__0`, `2e` or a single point.
    #[error("malformed number: expected digits as in 12, 0.5, 1e-3 or 1_000")]
    MalformedNumber,
    /// A text has no closing `"`, or contains an escape sequence that JSON does not have.
    #[error("malformed text: expected \"…\" with escapes as in JSON")]
    MalformedText,
    /// An operand is a text instead of a number. The position is that of the operator or function.
    #[error("this takes numbers, not texts")]
    ExpectedNumber,
    /// An operand is a number instead of a text. The position is that of the function.
    #[error("this takes a text, not a number")]
    ExpectedText,
    /// A function is called, but functions are not enabled: see [`Functions`](crate::Functions).
    #[error("`{name}(` is reserved: there are no functions to call")]
    ReservedCall {
        /// The name.
        name: String,
    },
    /// The called function does not exist.
    #[error("there is no function `{name}`; the built-in functions are {}", BuiltIn::calls())]
    UnknownFunction {
        /// The name.
        name: String,
    },
    /// A function is called with the wrong number of operands.
    #[error("`{name}` takes {}, not {found}", operands(*least, *most))]
    WrongOperands {
        /// The function.
        name: String,
        /// The minimum number of operands.
        least: usize,
        /// The maximum number of operands.
        most: usize,
        /// The actual number of operands.
        found: usize,
    },
    /// The text is longer than [`Limits::bytes`](crate::Limits::bytes).
    #[error("expression is longer than {limit} bytes with exponents written out")]
    TooLong {
        /// The limit.
        limit: usize,
    },
    /// There are more operators than [`Limits::nodes`](crate::Limits::nodes).
    #[error("expression has more than {limit} operators")]
    TooManyNodes {
        /// The limit.
        limit: usize,
    },
    /// Parentheses are nested deeper than [`Limits::nesting`](crate::Limits::nesting).
    #[error("parentheses are nested deeper than {limit}")]
    TooDeep {
        /// The limit.
        limit: usize,
    },
    /// A literal has more digits than [`Limits::digits`](crate::Limits::digits).
    #[error("number has more than {limit} digits")]
    TooManyDigits {
        /// The limit.
        limit: usize,
    },
    /// A parameter has no value.
    #[error("unknown parameter `{name}`")]
    UnknownParameter {
        /// The name.
        name: String,
    },
    /// The divisor is zero.
    #[error("division by zero")]
    DivisionByZero,
    /// The right operand of `^` is not an integer.
    #[error("the exponent is not a whole number")]
    FractionalExponent,
    /// A deployed function failed: see [`NodeError::Failed`].
    #[error("the function has no result")]
    Failed(u32),
    /// A floating-point number or result is infinite or NaN.
    #[error("this is not a finite number in 64-bit floating point")]
    NotFinite,
    /// A computed value has more digits than [`Limits::digits`](crate::Limits::digits).
    #[error("the result of this operation has more than {limit} digits")]
    Overflow {
        /// The limit.
        limit: usize,
    },
}

impl ErrorKind {
    /// Returns a stable name for programs, such as `division-by-zero`.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::EmptyExpression => "empty-expression",
            Self::UnexpectedEnd => "unexpected-end",
            Self::UnclosedParenthesis => "unclosed-parenthesis",
            Self::UnmatchedParenthesis => "unmatched-parenthesis",
            Self::ExpectedOperand { .. } => "expected-operand",
            Self::ExpectedOperator { .. } => "expected-operator",
            Self::UnexpectedCharacter { .. } => "unexpected-character",
            Self::MalformedNumber => "malformed-number",
            Self::MalformedText => "malformed-text",
            Self::ExpectedNumber => "expected-number",
            Self::ExpectedText => "expected-text",
            // For compatibility, both kinds have the same name.
            Self::ReservedCall { .. } | Self::UnknownFunction { .. } => "reserved-call",
            Self::WrongOperands { .. } => "wrong-operands",
            Self::TooLong { .. } => "too-long",
            Self::TooManyNodes { .. } => "too-many-nodes",
            Self::TooDeep { .. } => "too-deep",
            Self::TooManyDigits { .. } => "too-many-digits",
            Self::UnknownParameter { .. } => "unknown-parameter",
            Self::DivisionByZero => "division-by-zero",
            Self::FractionalExponent => "fractional-exponent",
            Self::Failed(_) => "failed",
            Self::NotFinite => "not-finite",
            Self::Overflow { .. } => "overflow",
        }
    }

    /// Returns whether the text exceeds a limit, which corresponds to HTTP status 413.
    pub const fn is_too_large(&self) -> bool {
        matches!(
            self,
            Self::TooLong { .. }
                | Self::TooManyNodes { .. }
                | Self::TooDeep { .. }
                | Self::TooManyDigits { .. }
        )
    }
}

impl From<NodeError> for ErrorKind {
    fn from(error: NodeError) -> Self {
        match error {
            NodeError::DivisionByZero => Self::DivisionByZero,
            NodeError::Overflow { limit } => Self::Overflow { limit },
            NodeError::FractionalExponent => Self::FractionalExponent,
            NodeError::ExpectedNumber => Self::ExpectedNumber,
            NodeError::Failed(reason) => Self::Failed(reason),
        }
    }
}

fn operands(least: usize, most: usize) -> String {
    match (least, most) {
        (1, 1) => "1 operand".to_owned(),
        (least, most) if least == most => format!("{most} operands"),
        (least, most) => format!("{least} to {most} operands"),
    }
}

/// The maximum number of columns in a drawn line.
const WINDOW: usize = 72;

impl ExpressionError {
    /// Extends the position to whole characters of the text. Errors of operations have the position of the
    /// first byte of their operator, which can be a longer character, such as `÷`.
    #[must_use]
    pub fn in_text(mut self, text: &str) -> Self {
        while !text.is_char_boundary(self.span.end) && self.span.end < text.len() {
            self.span.end += 1;
        }
        self
    }

    pub(crate) fn new(kind: ErrorKind, span: Range<usize>) -> Self {
        Self { kind, span }
    }

    /// Draws the error in three lines: the message, the affected line of the text, and carets below the
    /// error.
    ///
    /// A long line is cut to a window around the error. Control characters are replaced by `·`, and tabs by a
    /// space. `text` must be the parsed text. With a different text, the position is meaningless, but this
    /// function does not panic.
    pub fn render(&self, text: &str) -> String {
        let mut out = format!("{}\n  ", self.kind);
        Excerpt::of(text, &self.span).write(&mut out);
        out
    }
}

/// A line of the text, split into terminal columns.
struct Excerpt<'a> {
    before: &'a str,
    fault: &'a str,
    after: &'a str,
}

impl<'a> Excerpt<'a> {
    fn of(text: &'a str, span: &Range<usize>) -> Self {
        // If something is missing at the end of the text, the last line that is not empty is drawn.
        let lines = text.trim_end_matches(['\n', '\r']).len();
        let start = if span.start == text.len() { lines } else { text.floor_char_boundary(span.start) };
        let end = text.floor_char_boundary(span.end.max(start));
        let line_start = text[..start].rfind('\n').map_or(0, |at| at + 1);
        let line = text[start..].lines().next().unwrap_or_default();
        let line_end = start + line.len();
        Self {
            before: &text[line_start..start],
            fault: &text[start..end.min(line_end)],
            after: &text[end.min(line_end)..line_end],
        }
    }

    fn write(&self, out: &mut String) {
        // The error takes up to half of the window, the text before it up to a third, and the text after it
        // the rest.
        let fault = take(self.fault.chars(), WINDOW / 2);
        let before = take(self.before.chars().rev(), WINDOW / 3);
        let shown = width(&fault) + width(&before);
        let after = take(self.after.chars(), WINDOW.saturating_sub(shown));
        let cut_before = before.len() < self.before.chars().count();
        let cut_fault = fault.len() < self.fault.chars().count();
        let cut_after = after.len() < self.after.chars().count();

        let mut indent = 2;
        if cut_before {
            out.push('…');
            indent += 1;
        }
        out.extend(before.iter().rev().map(|c| visible(*c)));
        out.extend(fault.iter().map(|c| visible(*c)));
        if cut_fault {
            out.push('…');
        } else {
            out.extend(after.iter().map(|c| visible(*c)));
            if cut_after {
                out.push('…');
            }
        }
        indent += width(&before);
        let carets = (width(&fault) + usize::from(cut_fault)).max(1);
        write!(out, "\n{:indent$}{:^<carets$}", "", "").expect("writing to a String");
    }
}

/// Returns as many characters as fit in `columns`.
fn take(chars: impl Iterator<Item = char>, columns: usize) -> Vec<char> {
    let mut used = 0;
    chars
        .take_while(|c| {
            used += columns_of(*c);
            used <= columns
        })
        // The number of combining marks is limited, too.
        .take(columns * 4)
        .collect()
}

fn width(chars: &[char]) -> usize {
    chars.iter().map(|c| columns_of(*c)).sum()
}

fn visible(c: char) -> char {
    match c {
        '\t' => ' ',
        // Characters that change the direction of the text are replaced, too.
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => '·',
        c if c.is_control() => '·',
        c => c,
    }
}

/// Returns the number of terminal columns that a character takes when it is drawn.
fn columns_of(c: char) -> usize {
    visible(c).width().unwrap_or(0)
}
