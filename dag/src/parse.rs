//! Parses a text to a flat postfix tree in a single pass, with an operator stack instead of recursion.
//!
//! ```text
//! expression := sum ;  sum := product (("+"|"-") product)* ;  product := unary (("*"|"/") unary)*
//! unary := ("-"|"+") unary | power ;  power := atom ("^" unary)?
//! atom := number | text | name | "(" expression ")" | name ("." name)* "(" expression ("," expression)* ")"
//! ```

use std::collections::HashMap;
use std::ops::Range;
use std::str::FromStr;

use crate::error::{ErrorKind, ExpressionError};
use crate::expression::{Expression, Item, ItemKind, Name};
use crate::function::{BuiltIn, CalledFunction, Functions, Notation, binds};
use crate::kinds;
use crate::limits::Limits;
use crate::name::{called_len, continues_name, name_len, starts_name};
use crate::number::{self, Value};
use crate::signs::PlainSigns;

impl Expression {
    /// Parses an expression with numbers, names and `+ - * /`, within the default [`Limits`].
    /// [`Expression::parse_with`] supports further functions.
    ///
    /// # Errors
    ///
    /// Returns the first error in the text.
    pub fn parse(text: &str) -> Result<Self, ExpressionError> {
        Self::parse_within(text, &Limits::default())
    }

    /// Parses an expression within the given limits.
    ///
    /// # Errors
    ///
    /// Returns the first error in the text.
    pub fn parse_within(text: &str, limits: &Limits) -> Result<Self, ExpressionError> {
        Self::parse_with(text, limits, &Functions::default())
    }

    /// Parses an expression that can use the given functions. Signs such as `×` mean the same as the ASCII operators.
    ///
    /// # Errors
    ///
    /// Returns the first error in the text.
    pub fn parse_with(text: &str, limits: &Limits, functions: &Functions) -> Result<Self, ExpressionError> {
        let parse = |text: &str| parse_plain(text, limits, functions);
        // A too long text is not copied.
        let Some(plain) = Some(text).filter(|text| text.len() <= limits.bytes).and_then(PlainSigns::of)
        else {
            return parse(text);
        };
        let mut expression =
            parse(&plain.text).map_err(|error| ExpressionError { span: plain.span(&error.span), ..error })?;
        expression.items.iter_mut().for_each(|item| item.at = plain.place(item.at));
        for name in &mut expression.names {
            let end = plain.place(name.at + name.len);
            name.at = plain.place(name.at);
            name.len = end - name.at;
        }
        expression.bytes = text.len();
        Ok(expression)
    }

    /// The same as [`Expression::parse_within`].
    ///
    /// # Errors
    ///
    /// Returns the first error in the text.
    #[cfg(feature = "parallel")]
    #[deprecated = "use `parse_within`"]
    pub fn parse_parallel(text: &str, limits: &Limits) -> Result<Self, ExpressionError> {
        Self::parse_within(text, limits)
    }

    /// The same as [`Expression::parse_within`].
    ///
    /// # Errors
    ///
    /// Returns the first error in the text.
    #[cfg(feature = "parallel")]
    #[deprecated = "use `parse_within`"]
    pub fn parse_in_parts(text: &str, limits: &Limits, _parts: usize) -> Result<Self, ExpressionError> {
        Self::parse_within(text, limits)
    }
}

/// Parses an expression within the default [`Limits`].
impl FromStr for Expression {
    type Err = ExpressionError;

    fn from_str(text: &str) -> Result<Self, ExpressionError> {
        Self::parse(text)
    }
}

/// Parses a text that has only ASCII signs and normal names.
fn parse_plain(text: &str, limits: &Limits, functions: &Functions) -> Result<Expression, ExpressionError> {
    let bytes_max = limits.bytes.min(Limits::BYTES_MAX);
    if text.len() > bytes_max {
        let kind = ErrorKind::TooLong { limit: bytes_max };
        return Err(ExpressionError::new(kind, text.len()..text.len()));
    }
    // `(1+2)*3` has an item for each byte except parentheses. Memory that is not written to is not actually
    // allocated.
    let mut parser = Parser::new(text, limits, functions, text.len() / 2 + 1);
    parser.operand()?;
    parser.run()?;
    parser.finish()
}

/// Parses the text from left to right.
struct Parser<'a> {
    text: &'a str,
    bytes: &'a [u8],
    limits: &'a Limits,
    functions: &'a Functions,
    at: usize,
    /// The number of open parentheses.
    depth: usize,
    /// The number of binary operators and signs. Pairs of signs cancel.
    operators: usize,
    /// The number of zeros that exponents represent.
    unwritten: usize,
    /// Operators that wait for their right operand, open parentheses and calls. Above a parenthesis, there
    /// can only be one sum, one product and a sequence of signs and powers, so the limits on nesting and
    /// operators also limit this stack.
    pending: Vec<StackEntry>,
    items: Vec<Item>,
    literals: Vec<Value>,
    names: Names<'a>,
}

#[derive(Clone, Copy)]
struct StackEntry {
    what: StackItem,
    at: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StackItem {
    Parenthesis,
    /// A [`CalledFunction`] as a number, to keep this type small, and the number of its operands so far.
    Call(u16, u8),
    Binary(BuiltIn),
    Sign,
}

impl StackItem {
    #[inline]
    fn binds(self) -> u8 {
        match self {
            Self::Parenthesis | Self::Call(..) => 0,
            Self::Binary(function) => match function.entry().written {
                Notation::Operator { binds, .. } => binds,
                Notation::Call { .. } => unreachable!("a call waits as a call"),
            },
            Self::Sign => binds::SIGN,
        }
    }
}

impl<'a> Parser<'a> {
    /// Creates a parser with space for this number of items.
    fn new(text: &'a str, limits: &'a Limits, functions: &'a Functions, items: usize) -> Self {
        Self {
            text,
            bytes: text.as_bytes(),
            limits,
            functions,
            at: 0,
            depth: 0,
            operators: 0,
            unwritten: 0,
            pending: Vec::new(),
            items: Vec::with_capacity(items),
            literals: Vec::new(),
            names: Names::default(),
        }
    }

    /// Parses from the end of an operand to the end of the text.
    fn run(&mut self) -> Result<(), ExpressionError> {
        while self.operator()? {
            self.operand()?;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Expression, ExpressionError> {
        self.reduce(1)?;
        if let Some(open) = self.pending.last() {
            // The position of a call is the start of its name.
            let at = open.at as usize;
            let at = at + self.text[at..].find('(').expect("it was opened");
            return Err(ExpressionError::new(ErrorKind::UnclosedParenthesis, at..at + 1));
        }
        let mut expression = Expression {
            items: self.items,
            literals: self.literals,
            names: self.names.into_names(),
            others: self.functions.others.clone(),
            bytes: self.text.len(),
        };
        kinds::check(&mut expression)?;
        Ok(expression)
    }

    /// Parses signs, opening parentheses and the following atom.
    fn operand(&mut self) -> Result<(), ExpressionError> {
        loop {
            let Some(&byte) = self.bytes.get(self.at) else {
                return Err(self.missing_operand());
            };
            match byte {
                b'0'..=b'9' | b'.' => return self.number(),
                b'(' => {
                    self.push_pending(StackItem::Parenthesis);
                    self.open()?;
                }
                b'"' if self.functions.has_built_in() => return self.text(),
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                b'+' => self.at += 1,
                b'-' => {
                    // Two signs cancel, so a sequence of them results in at most one operation.
                    if self.pending.last().is_some_and(|top| top.what == StackItem::Sign) {
                        self.pending.pop();
                        self.operators -= 1;
                    } else {
                        self.push_pending(StackItem::Sign);
                        self.operators += 1;
                    }
                    self.at += 1;
                }
                b'*' | b'/' | b'^' | b')' | b',' => {
                    return Err(self.here(ErrorKind::ExpectedOperand { found: byte.into() }, 1));
                }
                _ => {
                    let found = self.next_char();
                    if found.is_whitespace() {
                        self.at += found.len_utf8();
                    } else if starts_name(found) {
                        if self.name()? {
                            return Ok(());
                        }
                    } else {
                        let kind = ErrorKind::UnexpectedCharacter { found };
                        return Err(self.here(kind, found.len_utf8()));
                    }
                }
            }
        }
    }

    /// Continues after a `(`.
    #[inline]
    fn open(&mut self) -> Result<(), ExpressionError> {
        self.depth += 1;
        if self.depth > self.limits.nesting {
            let limit = self.limits.nesting;
            return Err(self.here(ErrorKind::TooDeep { limit }, 1));
        }
        self.at += 1;
        Ok(())
    }

    /// Parses closing parentheses up to a binary operator or a comma. Returns false at the end of the text.
    fn operator(&mut self) -> Result<bool, ExpressionError> {
        loop {
            let Some(&byte) = self.bytes.get(self.at) else {
                return Ok(false);
            };
            if let Some(function) = BuiltIn::of_operator(byte)
                && self.functions.has(function)
            {
                self.binary(function)?;
                return Ok(true);
            }
            match byte {
                b')' => {
                    self.reduce(1)?;
                    self.close()?;
                    self.depth -= 1;
                    self.at += 1;
                }
                b',' => {
                    self.reduce(1)?;
                    self.comma()?;
                    self.at += 1;
                    return Ok(true);
                }
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                _ => {
                    let found = self.next_char();
                    if !found.is_whitespace() {
                        return Err(self.not_an_operator(found));
                    }
                    self.at += found.len_utf8();
                }
            }
        }
    }

    /// Handles an operator between two operands.
    #[inline]
    fn binary(&mut self, function: BuiltIn) -> Result<(), ExpressionError> {
        let Notation::Operator { binds, from_right, .. } = function.entry().written else {
            unreachable!("an operator is written as one");
        };
        // Pending operators that bind as tightly are complete, except before a right-associative operator.
        self.reduce(binds + u8::from(from_right))?;
        self.count_operator(self.at)?;
        self.push_pending(StackItem::Binary(function));
        self.at += 1;
        Ok(())
    }

    #[inline]
    fn count_operator(&mut self, at: usize) -> Result<(), ExpressionError> {
        self.operators += 1;
        if self.operators > self.limits.nodes { Err(self.too_many_nodes(at)) } else { Ok(()) }
    }

    /// Closes the innermost parenthesis or call after its last operand.
    #[inline]
    fn close(&mut self) -> Result<(), ExpressionError> {
        match self.pending.last() {
            Some(StackEntry { what: StackItem::Call(..), .. }) => self.close_call(),
            Some(_) => {
                self.pending.pop();
                Ok(())
            }
            None => Err(self.here(ErrorKind::UnmatchedParenthesis, 1)),
        }
    }

    #[cold]
    fn close_call(&mut self) -> Result<(), ExpressionError> {
        self.comma()?;
        let Some(StackEntry { what: StackItem::Call(function, operands), at }) = self.pending.pop() else {
            unreachable!("a call is closed");
        };
        let (start, function) = (at as usize, CalledFunction::of_number(function));
        let (name, [least, most]) = self.functions.about(function);
        if !(least..=most).contains(&operands) {
            let (least, most, found) = (least.into(), most.into(), operands.into());
            let kind = ErrorKind::WrongOperands { name: name.into(), least, most, found };
            return Err(ExpressionError::new(kind, start..start + name.len()));
        }
        let kind = match function {
            CalledFunction::BuiltIn(function) if function.operands() == 1 => ItemKind::Unary(function),
            // Its operands were already combined in pairs.
            CalledFunction::BuiltIn(_) => return Ok(()),
            CalledFunction::Other(place) => ItemKind::Call(place),
        };
        self.count_operator(start)?;
        self.items.push(Item::new(kind, at));
        Ok(())
    }

    /// Adds an operand to the innermost call. From the second one on, it is combined with the previous ones.
    #[cold]
    fn comma(&mut self) -> Result<(), ExpressionError> {
        let Some(StackEntry { what: StackItem::Call(function, operands), at }) = self.pending.last_mut()
        else {
            return Err(self.here(ErrorKind::UnexpectedCharacter { found: ',' }, 1));
        };
        let (function, at, is_first) = (*function, *at, *operands == 0);
        *operands = operands.saturating_add(1);
        let CalledFunction::BuiltIn(function) = CalledFunction::of_number(function) else { return Ok(()) };
        if is_first || function.operands() == 1 {
            return Ok(());
        }
        self.count_operator(at as usize)?;
        self.items.push(Item::new(ItemKind::Binary(function), at));
        Ok(())
    }

    /// Completes all pending operators that bind at least as tightly. Their right operand is the last item.
    #[inline]
    fn reduce(&mut self, binds: u8) -> Result<(), ExpressionError> {
        while let Some(&top) = self.pending.last() {
            if top.what.binds() < binds {
                break;
            }
            self.pending.pop();
            let kind = match top.what {
                StackItem::Binary(function) => ItemKind::Binary(function),
                // Only at this point is it known that the sign is not cancelled by another one.
                StackItem::Sign if self.operators > self.limits.nodes => {
                    return Err(self.too_many_nodes(top.at as usize));
                }
                StackItem::Sign => ItemKind::Negate,
                StackItem::Parenthesis | StackItem::Call(..) => {
                    unreachable!("a parenthesis binds less than any operator")
                }
            };
            self.items.push(Item::new(kind, top.at));
        }
        Ok(())
    }

    #[inline]
    fn number(&mut self) -> Result<(), ExpressionError> {
        // Nine digits fit in a u32, which is sufficient for nearly all numbers.
        let most = self.limits.digits.min(9);
        let mut value = 0u32;
        let mut len = 0;
        while len < most {
            match self.bytes.get(self.at + len) {
                Some(byte @ b'0'..=b'9') => value = value * 10 + u32::from(byte - b'0'),
                _ => break,
            }
            len += 1;
        }
        let next = self.bytes.get(self.at + len);
        if len == 0 || matches!(next, Some(b'0'..=b'9' | b'.' | b'_' | b'e' | b'E')) {
            return self.long_number();
        }
        self.push_item(ItemKind::Small(value), len);
        Ok(())
    }

    #[cold]
    fn long_number(&mut self) -> Result<(), ExpressionError> {
        let literal = match number::scan(&self.bytes[self.at..]) {
            Ok(literal) => literal,
            Err(len) => return Err(self.here(ErrorKind::MalformedNumber, len)),
        };
        let (len, limits) = (literal.len, self.limits);
        // An exponent above the limit on digits is reported as such, even if the text is too long, too.
        let limit = limits.digits;
        let too_many = ErrorKind::TooManyDigits { limit };
        if literal.unwritten() > limits.written_digits() {
            return Err(self.here(too_many, len));
        }
        self.unwritten += literal.unwritten();
        let bytes_max = limits.bytes.min(Limits::BYTES_MAX);
        if self.text.len() + self.unwritten > bytes_max {
            return Err(self.here(ErrorKind::TooLong { limit: bytes_max }, len));
        }
        let Some(value) = literal.value(limits) else {
            return Err(self.here(too_many, len));
        };
        let index = index(self.literals.len());
        self.literals.push(value);
        self.push_item(ItemKind::Literal(index), len);
        Ok(())
    }

    #[cold]
    fn text(&mut self) -> Result<(), ExpressionError> {
        let Some((content, len)) = number::unquote(&self.text[self.at..]) else {
            return Err(self.here(ErrorKind::MalformedText, 1));
        };
        let index = index(self.literals.len());
        self.literals.push(Value::from_text(content));
        self.push_item(ItemKind::Literal(index), len);
        Ok(())
    }

    /// Parses a name. Returns true if it is a parameter, which is an operand, and false after the start of a
    /// call.
    fn name(&mut self) -> Result<bool, ExpressionError> {
        let rest = &self.text[self.at..];
        let len = called_len(rest);
        let behind = rest[len..].trim_start();
        if behind.starts_with('(') {
            let name = &rest[..len];
            let Some(function) = self.functions.called(name) else {
                return Err(self.not_a_function(name));
            };
            self.push_pending(StackItem::Call(function.number(), 0));
            self.at = self.text.len() - behind.len();
            self.open()?;
            return Ok(false);
        }
        let len = name_len(rest);
        let number = self.names.number(&rest[..len], index(self.at));
        self.push_item(ItemKind::Parameter(number), len);
        Ok(true)
    }

    #[inline]
    fn push_item(&mut self, kind: ItemKind, len: usize) {
        self.items.push(Item::new(kind, index(self.at)));
        self.at += len;
    }

    #[inline]
    fn push_pending(&mut self, what: StackItem) {
        self.pending.push(StackEntry { what, at: index(self.at) });
    }

    fn next_char(&self) -> char {
        self.text[self.at..].chars().next().expect("a byte of it was seen")
    }

    fn here(&self, kind: ErrorKind, len: usize) -> ExpressionError {
        let end = (self.at + len).min(self.text.len());
        ExpressionError::new(kind, self.at..end)
    }

    #[cold]
    fn too_many_nodes(&self, at: usize) -> ExpressionError {
        let limit = self.limits.nodes;
        ExpressionError::new(ErrorKind::TooManyNodes { limit }, at..at + 1)
    }

    #[cold]
    fn not_a_function(&self, name: &str) -> ExpressionError {
        let (len, name) = (name.len(), name.to_owned());
        let kind = if self.functions.has_built_in() {
            ErrorKind::UnknownFunction { name }
        } else {
            ErrorKind::ReservedCall { name }
        };
        self.here(kind, len)
    }

    fn missing_operand(&self) -> ExpressionError {
        let kind =
            if self.text.trim().is_empty() { ErrorKind::EmptyExpression } else { ErrorKind::UnexpectedEnd };
        self.here(kind, 0)
    }

    /// Returns the error for a character after an operand that is not an operator: another operand or an
    /// unknown character.
    fn not_an_operator(&self, found: char) -> ExpressionError {
        let starts_operand = matches!(found, '(' | '.') || found.is_alphanumeric() || starts_name(found);
        let rest = &self.text[self.at..];
        let span: Range<usize> = if starts_operand && found != '(' {
            let len = rest.find(|c: char| c != '.' && !continues_name(c)).unwrap_or(rest.len());
            self.at..self.at + len
        } else {
            self.at..self.at + found.len_utf8()
        };
        let kind = if starts_operand {
            ErrorKind::ExpectedOperator { found }
        } else {
            ErrorKind::UnexpectedCharacter { found }
        };
        ExpressionError::new(kind, span)
    }
}

/// The names so far, by number, with the positions of their first uses.
#[derive(Default)]
struct Names<'a> {
    seen: Vec<(&'a str, u32)>,
    /// Only used if there are more than [`Names::FEW`].
    numbers: HashMap<&'a str, u32>,
}

impl<'a> Names<'a> {
    /// Searching so few names linearly is faster than hashing.
    const FEW: usize = 8;

    /// Returns the number of a name at position `at`, and adds the name if it is new.
    fn number(&mut self, name: &'a str, at: u32) -> u32 {
        let next = index(self.seen.len());
        let number = if self.seen.len() < Self::FEW {
            self.seen.iter().position(|seen| seen.0 == name).map_or(next, index)
        } else {
            if self.numbers.is_empty() {
                self.numbers = self.seen.iter().map(|seen| seen.0).zip(0..).collect();
            }
            *self.numbers.entry(name).or_insert(next)
        };
        if number == next {
            self.seen.push((name, at));
        }
        number
    }

    fn into_names(self) -> Vec<Name> {
        let name =
            |(name, at): (&str, u32)| Name { name: name.into(), at, len: index(name.len()), is_text: false };
        self.seen.into_iter().map(name).collect()
    }
}

/// Positions and counts are below 2^30, the maximum length of a text.
#[inline]
#[expect(
    clippy::cast_possible_truncation,
    reason = "parse refuses more than 2^30 bytes before anything is counted"
)]
fn index(value: usize) -> u32 {
    debug_assert!(value <= Limits::BYTES_MAX);
    value as u32
}

/// Returns the expression in an HTTP body of the form `"expression": ((3+5)*(4/2))`, which consists of a
/// string, a colon and the expression without quotes. Returns `None` if the body has another form.
///
/// The result is a part of `body`, so positions in it can be converted to positions in the body.
///
/// ```
/// use quorate_dag::expression_field;
///
/// assert_eq!(expression_field(r#""expression": ((3+5)*(4/2))"#), Some("((3+5)*(4/2))"));
/// assert_eq!(expression_field(r#"{"expression": "1+2"}"#), None); // JSON: parse it as such
/// ```
pub fn expression_field(body: &str) -> Option<&str> {
    let rest = body.trim().strip_prefix("\"expression\"")?;
    Some(rest.trim_start().strip_prefix(':')?.trim())
}

#[cfg(test)]
mod tests;
