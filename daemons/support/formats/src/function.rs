//! The encoding of operations and answers, and the execution of operations.
//!
//! A worker sends the same bytes to its replicas that they agree on and that a receipt proves. Therefore,
//! each operation and each answer has exactly one encoding:
//!
//! ```text
//! operation   version: 1, function: u8, digits_max: u32, length of left: u32, left, right
//!             version: 2, module's SHA-256: 32 bytes, length of export: u8, export, digits_max: u32,
//!             fuel: u32, memory: u32, input: u32, output: u32,
//!             for each operand its length: u32, and the operand
//!             version: 3, digest of the environment variables: 32 bytes, and the rest as in version 2
//! answer      0 and the value | 1 division by zero | 2 overflow | 3 invalid | 4 fractional exponent
//!             | 5 and why a deployed function has no result
//!             | 6 the operation has to be ordered, because it would change something
//!             | 7 and any other error of a built-in function, as `quorate-dag` encodes it
//! ```
//!
//! Numbers are big-endian, functions are encoded as their number ([`BuiltIn::id`]), and values are in the
//! canonical encoding of [`quorate_dag::Value`]. A function with one operand has the same value as left and
//! right.
//!
//! ```
//! use quorate_formats::function::{Answer, Operation};
//! use quorate_dag::{BuiltIn, Value};
//!
//! let (left, right) = (Value::from(8).to_bytes(), Value::from(2).to_bytes());
//! let bytes = Operation { function: BuiltIn::Mul, digits_max: 100, left: &left, right: &right }.to_bytes();
//! let answer = Operation::from_bytes(&bytes)?.execute();
//! assert_eq!(answer, Answer::Value(Value::from(16).to_bytes().into()));
//! assert_eq!(Answer::from_bytes(&answer.to_bytes())?, answer);
//! # Ok::<(), quorate_formats::function::Malformed>(())
//! ```

mod name;
pub mod state;

pub use name::{
    ALL_FUNCTIONS, Function, NAME_MAX, is_free_name, is_of_state, name_of_label, states_prefix, version_in,
};

use bytes::{BufMut, Bytes, BytesMut};
use quorate_dag::{BuiltIn, FunctionId, Limits, NodeError, Portable, Value};
use quorate_request::FunctionLimits;

/// The encoding's version, the first byte of every operation.
const VERSION: u8 = 1;
/// The number of bytes before the left operand.
const HEADER: usize = 1 + 1 + 4 + 4;

/// The highest limits that a platform can have for expressions. Receipts are verified within them, so they must not fall.
pub const LIMITS_MAX: Limits =
    Limits { bytes: 64 << 20, nodes: 10_000_000, nesting: 10_000_000, digits: PLATFORM_DIGITS_MAX as usize };
/// The digits of [`LIMITS_MAX`], as operations encode them.
pub const PLATFORM_DIGITS_MAX: u32 = 1_000_000;

/// An operation of a built-in function on encoded values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation<'a> {
    /// The function.
    pub function: BuiltIn,
    /// The largest number of digits: a larger result is an overflow, and a larger operand is invalid.
    pub digits_max: u32,
    /// The left operand, canonically encoded.
    pub left: &'a [u8],
    /// The right operand, canonically encoded; equal to `left` for a function with one operand.
    pub right: &'a [u8],
}

/// A call of a deployed function with encoded values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call<'a> {
    /// The module's SHA-256.
    pub module: [u8; 32],
    /// The digest that identifies the values of its environment variables, if it has some.
    pub environment: Option<[u8; 32]>,
    /// The function that it exports.
    pub export: &'a str,
    /// The largest number of digits: a larger result is an overflow, and a larger operand is invalid.
    pub digits_max: u32,
    /// What the call may use.
    pub limits: FunctionLimits,
    /// The operands, canonically encoded.
    pub operands: Vec<&'a [u8]>,
}

/// The version of the encoding of calls, and that of calls with environment variables.
const CALL: u8 = 2;
const CALL_WITH_ENVIRONMENT: u8 = 3;

impl<'a> Call<'a> {
    /// Encodes the call.
    ///
    /// # Panics
    /// When the export's name is longer than 255 bytes, or an operand has 4 GiB or more.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut to = BytesMut::with_capacity(96 + self.operands.iter().map(|of| of.len() + 4).sum::<usize>());
        match &self.environment {
            None => to.put_u8(CALL),
            Some(environment) => {
                to.put_u8(CALL_WITH_ENVIRONMENT);
                to.put_slice(environment);
            }
        }
        to.put_slice(&self.module);
        to.put_u8(u8::try_from(self.export.len()).expect("deployment refuses longer names"));
        to.put_slice(self.export.as_bytes());
        to.put_u32(self.digits_max);
        let FunctionLimits { fuel, memory, input, output } = self.limits;
        [fuel, memory, input, output].into_iter().for_each(|limit| to.put_u32(limit));
        for operand in &self.operands {
            to.put_u32(u32::try_from(operand.len()).expect("an operand is bounded by the digit limit"));
            to.put_slice(operand);
        }
        to.freeze()
    }

    /// Decodes a call. The operands are only checked when it is executed.
    #[must_use]
    pub fn from_bytes(bytes: &'a [u8]) -> Option<Self> {
        let mut from = Reader(bytes);
        let environment = match from.array()? {
            [CALL] => None,
            [CALL_WITH_ENVIRONMENT] => Some(from.array()?),
            _ => return None,
        };
        let (module, [length]) = (from.array()?, from.array()?);
        let export = std::str::from_utf8(from.take(length.into())?).ok()?;
        let (digits_max, limits) = (from.number()?, from.limits()?);
        let mut operands = Vec::new();
        while !from.0.is_empty() {
            operands.push(from.bytes()?);
        }
        Some(Self { module, environment, export, digits_max, limits, operands })
    }
}

/// The answer to an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The value, canonically encoded.
    Value(Bytes),
    /// A built-in function has no value for these operands.
    Error(NodeError),
    /// The result has more digits than the operation allows.
    Overflow,
    /// The operation is malformed or belongs to another function.
    Invalid,
    /// A deployed function has no result. Contains the encoded reason.
    Failed(Bytes),
    /// The operation was only to be read, but would change something.
    NeedsOrder,
}

/// Why bytes can't be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// They end too early.
    #[error("{bytes} bytes are too short")]
    Short {
        /// The number of bytes.
        bytes: usize,
    },
    /// The version is unknown.
    #[error("unknown version {0} of the encoding")]
    Version(u8),
    /// The function is unknown.
    #[error("unknown function {0}")]
    Function(u8),
    /// The kind of answer is unknown.
    #[error("unknown kind of answer {0}")]
    Answer(u8),
    /// There are bytes after the answer.
    #[error("{0} extra bytes at the end")]
    Trailing(usize),
    /// The length of the left operand exceeds the remaining bytes.
    #[error("the left operand should have {0} bytes, but the encoding ends before")]
    Operand(u32),
}

impl<'a> Operation<'a> {
    /// Encodes the operation.
    ///
    /// # Panics
    /// When an operand has 4 GiB or more. The digit limit prevents this.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut to = BytesMut::with_capacity(HEADER + self.left.len() + self.right.len());
        to.put_u8(VERSION);
        to.put_u8(u8::try_from(self.function.id().0).expect("there are fewer built-in functions"));
        to.put_u32(self.digits_max);
        to.put_u32(u32::try_from(self.left.len()).expect("an operand is bounded by the digit limit"));
        to.put_slice(self.left);
        to.put_slice(self.right);
        to.freeze()
    }

    /// Decodes an operation. The operands are only checked when it is executed.
    ///
    /// # Errors
    /// When the bytes are not an operation.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let (header, operands) =
            bytes.split_first_chunk::<HEADER>().ok_or(Malformed::Short { bytes: bytes.len() })?;
        let [version, function, d0, d1, d2, d3, l0, l1, l2, l3] = *header;
        if version != VERSION {
            return Err(Malformed::Version(version));
        }
        let function = BuiltIn::from_id(FunctionId(function.into())).ok_or(Malformed::Function(function))?;
        let left = u32::from_be_bytes([l0, l1, l2, l3]);
        let (left, right) = usize::try_from(left)
            .ok()
            .and_then(|length| operands.split_at_checked(length))
            .ok_or(Malformed::Operand(left))?;
        Ok(Self { function, digits_max: u32::from_be_bytes([d0, d1, d2, d3]), left, right })
    }

    /// The largest number of digits with which an operation on any two values fits into this number of bytes.
    #[must_use]
    pub fn digits_max(bytes: u32) -> u32 {
        // A value consists of a tag, the length of its numerator, the numerator and the denominator.
        // 10^digits is less than 2^(3.322 * digits), so each of the two numbers has at most 3.322/8 bytes for
        // each digit, and one more.
        const FRAMES: u64 = HEADER as u64 + 2 * (1 + 4);
        let part = (u64::from(bytes).saturating_sub(FRAMES)) / 4;
        let digits = (part * 8000).saturating_sub(1) / 3322;
        u32::try_from(digits).unwrap_or(u32::MAX)
    }

    /// Executes the operation. The arithmetic is exact, so the result is the same everywhere.
    #[must_use]
    pub fn execute(&self) -> Answer {
        let limits =
            Limits { digits: usize::try_from(self.digits_max).unwrap_or(usize::MAX), ..Limits::default() };
        let (Ok(left), Ok(right)) =
            (Value::from_bytes(self.left, &limits), Value::from_bytes(self.right, &limits))
        else {
            return Answer::Invalid;
        };
        match self.function.apply(&left, &right, &limits) {
            Ok(value) => Answer::Value(value.to_bytes().into()),
            Err(NodeError::Overflow { .. }) => Answer::Overflow,
            Err(error) => Answer::Error(error),
        }
    }
}

impl Answer {
    /// Encodes the answer.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let with = |kind: u8, rest: &[u8]| {
            let mut to = BytesMut::with_capacity(1 + rest.len());
            to.put_u8(kind);
            to.put_slice(rest);
            to.freeze()
        };
        match self {
            Self::Value(value) => with(0, value),
            Self::Failed(reason) => with(5, reason),
            Self::Error(NodeError::DivisionByZero) => Bytes::from_static(&[1]),
            Self::Overflow => Bytes::from_static(&[2]),
            Self::Invalid => Bytes::from_static(&[3]),
            Self::Error(NodeError::FractionalExponent) => Bytes::from_static(&[4]),
            Self::NeedsOrder => Bytes::from_static(&[6]),
            Self::Error(error) => {
                let mut to = vec![7];
                error.write(&mut to);
                to.into()
            }
        }
    }

    /// Decodes an answer. The value shares the memory of `bytes`.
    ///
    /// # Errors
    /// When the bytes are not an answer.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, Malformed> {
        match **bytes {
            [] => Err(Malformed::Short { bytes: 0 }),
            [0, ..] => Ok(Self::Value(bytes.slice(1..))),
            [1] => Ok(Self::Error(NodeError::DivisionByZero)),
            [2] => Ok(Self::Overflow),
            [3] => Ok(Self::Invalid),
            [4] => Ok(Self::Error(NodeError::FractionalExponent)),
            [5, ..] => Ok(Self::Failed(bytes.slice(1..))),
            [6] => Ok(Self::NeedsOrder),
            [7, ref error @ ..] => {
                let answer = NodeError::read(error).map(Self::Error);
                answer.filter(|answer| answer.to_bytes() == bytes).ok_or(Malformed::Answer(7))
            }
            [1..=4, ref rest @ ..] => Err(Malformed::Trailing(rest.len())),
            [kind, ..] => Err(Malformed::Answer(kind)),
        }
    }
}

/// The encoded answer to an encoded operation of a built-in function. Operations of other functions are invalid.
#[must_use]
pub fn answer_of(function: BuiltIn, operation: &[u8]) -> Bytes {
    match Operation::from_bytes(operation) {
        Ok(operation) if operation.function == function => operation.execute(),
        _ => Answer::Invalid,
    }
    .to_bytes()
}

/// Takes what it reads from the start of a slice.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn number(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn limits(&mut self) -> Option<FunctionLimits> {
        let (fuel, memory, input, output) = (self.number()?, self.number()?, self.number()?, self.number()?);
        Some(FunctionLimits { fuel, memory, input, output })
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.take(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn value(text: &str) -> Vec<u8> {
        Value::parse(text, &Limits::default()).unwrap().to_bytes()
    }

    fn check(function: BuiltIn, left: &str, right: &str, expected: Answer) {
        let (left, right) = (value(left), value(right));
        let bytes = Operation { function, digits_max: 30, left: &left, right: &right }.to_bytes();
        let answer = answer_of(function, &bytes);
        assert_eq!(Answer::from_bytes(&answer).unwrap(), expected);
    }

    #[test]
    fn every_function_returns_a_value() {
        check(BuiltIn::Add, "1/3", "2/3", Answer::Value(value("1").into()));
        check(BuiltIn::Sub, "0", "5", Answer::Value(value("-5").into()));
        check(BuiltIn::Mul, "1.5", "4", Answer::Value(value("6").into()));
        check(BuiltIn::Div, "1", "3", Answer::Value(value("1/3").into()));
        check(BuiltIn::Div, "1", "0", Answer::Error(NodeError::DivisionByZero));
        check(BuiltIn::Mul, "1e20", "1e20", Answer::Overflow);
        check(BuiltIn::Pow, "2", "10", Answer::Value(value("1024").into()));
        check(BuiltIn::Pow, "2", "0.5", Answer::Error(NodeError::FractionalExponent));
        check(BuiltIn::Pow, "2", "1000", Answer::Overflow);
        check(BuiltIn::Max, "2", "0.5", Answer::Value(value("2").into()));
        check(BuiltIn::Abs, "-2", "-2", Answer::Value(value("2").into()));
    }

    #[test]
    fn operations_on_the_largest_values_fit_into_the_limit() {
        for bytes in [64, 65, 1000, 4096] {
            let digits = Operation::digits_max(bytes) as usize;
            // Neighbouring numbers have no common divisor.
            let largest = format!("-{0}9/{0}8", "9".repeat(digits - 1));
            let largest = value(&largest);
            let operation =
                Operation { function: BuiltIn::Add, digits_max: 1, left: &largest, right: &largest };
            let length = operation.to_bytes().len();
            let most = bytes as usize;
            assert!((most - 8..=most).contains(&length), "{digits} digits are {length} of {bytes} bytes");
        }
        assert_eq!(Operation::digits_max(0), 0);
    }

    #[test]
    fn a_service_refuses_operations_of_other_functions() {
        let one = value("1");
        let bytes = Operation { function: BuiltIn::Add, digits_max: 30, left: &one, right: &one }.to_bytes();
        assert_eq!(answer_of(BuiltIn::Mul, &bytes), Answer::Invalid.to_bytes());
    }

    #[test]
    fn an_operand_in_another_encoding_is_invalid() {
        let one = value("1");
        let operation = Operation { function: BuiltIn::Add, digits_max: 30, left: &[9, 9], right: &one };
        assert_eq!(operation.execute(), Answer::Invalid);
    }

    #[test]
    fn the_encoding_is_frozen() {
        let (left, right) = (value("3"), value("-1/2"));
        let bytes =
            Operation { function: BuiltIn::Div, digits_max: 10_000, left: &left, right: &right }.to_bytes();
        assert_eq!(&bytes[..], [1, 3, 0, 0, 0x27, 0x10, 0, 0, 0, 2, 0, 3, 3, 0, 0, 0, 1, 1, 2]);
        for (name, code) in
            ["add", "sub", "mul", "div", "pow", "min", "max", "abs", "floor", "ceil", "round"].iter().zip(0..)
        {
            let function = name.parse().unwrap();
            assert_eq!(
                Operation { function, digits_max: 1, left: &[], right: &[] }.to_bytes()[1],
                code,
                "{name}"
            );
        }
    }

    #[test]
    fn the_encoding_of_calls_is_frozen() {
        let limits = FunctionLimits { fuel: 1, memory: 2, input: 3, output: 4 };
        let operands = vec![&[1, 2][..], &[3]];
        let call = Call { module: [7; 32], environment: None, export: "f", digits_max: 10, limits, operands };
        let bytes = call.to_bytes();
        assert_eq!(bytes[..33], [&[2][..], &[7; 32]].concat());
        assert_eq!(bytes[33..39], [1, b'f', 0, 0, 0, 10]);
        assert_eq!(bytes[39..55], [0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 4]);
        assert_eq!(bytes[55..], [0, 0, 0, 2, 1, 2, 0, 0, 0, 1, 3]);
        assert_eq!(Call::from_bytes(&bytes).as_ref(), Some(&call));
        let with_environment = Call { environment: Some([9; 32]), ..call };
        let longer = with_environment.to_bytes();
        assert_eq!(longer, [&[3][..], &[9; 32], &bytes[1..]].concat());
        assert_eq!(Call::from_bytes(&longer), Some(with_environment));
    }

    proptest! {
        #[test]
        fn decoded_bytes_have_the_same_encoding_again(bytes: Vec<u8>) {
            if let Ok(operation) = Operation::from_bytes(&bytes) {
                prop_assert_eq!(&operation.to_bytes()[..], &bytes[..]);
            }
            if let Some(call) = Call::from_bytes(&bytes) {
                prop_assert_eq!(&call.to_bytes()[..], &bytes[..]);
            }
            let bytes = Bytes::from(bytes);
            if let Ok(answer) = Answer::from_bytes(&bytes) {
                prop_assert_eq!(answer.to_bytes(), bytes);
            }
        }
    }
}
