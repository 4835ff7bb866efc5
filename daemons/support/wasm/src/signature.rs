//! The types of a function's operands and result.

use quorate_dag::Value;
use std::fmt;
use wasmi::{FuncType, Val, ValType};

/// The largest number of operands.
pub const OPERANDS_MAX: usize = 16;

/// A type of numbers in WebAssembly. Integers are signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Type {
    /// 32-bit integers.
    I32,
    /// 64-bit integers.
    I64,
    /// 32-bit floats.
    F32,
    /// 64-bit floats.
    F64,
}

/// The types of a function's operands and result. The text form, such as `(i64, i64) -> i64`, `(bytes) ->
/// bytes` or `(bytes) -> i64`, can be parsed again.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Signature {
    /// The function converts numbers to a number.
    Numbers {
        /// The operands' types, at most [`OPERANDS_MAX`].
        operands: Vec<Type>,
        /// The result's type.
        result: Type,
    },
    /// The function converts bytes to bytes.
    Bytes,
    /// The function converts bytes to a number.
    Measure {
        /// The result's type.
        result: Type,
    },
}

impl Type {
    const ALL: [Self; 4] = [Self::I32, Self::I64, Self::F32, Self::F64];

    /// The type's name: `i32`, `i64`, `f32` or `f64`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::I32 => "i32",
            Self::I64 => "i64",
            Self::F32 => "f32",
            Self::F64 => "f64",
        }
    }

    /// The type's number in encodings.
    pub(crate) const fn code(self) -> u8 {
        self as u8
    }

    pub(crate) fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|ty| ty.code() == code)
    }

    fn of(ty: ValType) -> Option<Self> {
        match ty {
            ValType::I32 => Some(Self::I32),
            ValType::I64 => Some(Self::I64),
            ValType::F32 => Some(Self::F32),
            ValType::F64 => Some(Self::F64),
            _ => None,
        }
    }

    /// Converts a value to this type; `None` if it can't be represented exactly.
    pub(crate) fn operand(self, value: &Value) -> Option<Val> {
        match self {
            Self::I32 => value.to_i64()?.try_into().ok().map(Val::I32),
            Self::I64 => value.to_i64().map(Val::I64),
            Self::F32 => {
                #[expect(
                    clippy::cast_possible_truncation,
                    reason = "a rounded float is not the value, and refused"
                )]
                let float = value.to_f64() as f32;
                (Value::from_f64(float.into()).as_ref() == Some(value)).then_some(Val::F32(float.into()))
            }
            Self::F64 => {
                let float = value.to_f64();
                (Value::from_f64(float).as_ref() == Some(value)).then_some(Val::F64(float.into()))
            }
        }
    }
}

/// The exact value of a result; `None` for NaN and infinities.
pub(crate) fn number(result: &Val) -> Option<Value> {
    match *result {
        Val::I32(integer) => Some(integer.into()),
        Val::I64(integer) => Some(integer.into()),
        Val::F32(float) => Value::from_f64(float.to_float().into()),
        Val::F64(float) => Value::from_f64(float.to_float()),
        _ => None,
    }
}

impl Signature {
    /// The signature for a type in WebAssembly; `None` if functions of this type can't be called. `is_measure` tells
    /// whether a function without parameters takes bytes.
    pub(crate) fn of(ty: &FuncType, is_measure: bool) -> Option<Self> {
        match (ty.params(), ty.results()) {
            ([], []) => Some(Self::Bytes),
            ([], [result]) if is_measure => Some(Self::Measure { result: Type::of(*result)? }),
            (operands, [result]) if operands.len() <= OPERANDS_MAX => Some(Self::Numbers {
                operands: operands.iter().map(|ty| Type::of(*ty)).collect::<Option<_>>()?,
                result: Type::of(*result)?,
            }),
            _ => None,
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Numbers { operands, result } => {
                let operands: Vec<_> = operands.iter().map(|ty| ty.as_str()).collect();
                write!(f, "({}) -> {result}", operands.join(", "))
            }
            Self::Bytes => f.write_str("(bytes) -> bytes"),
            Self::Measure { result } => write!(f, "(bytes) -> {result}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn takes(ty: Type, value: &str, expected: bool) {
        let value: Value = value.parse().unwrap();
        let operand = ty.operand(&value);
        assert_eq!(operand.is_some(), expected);
        if let Some(operand) = operand {
            assert_eq!(number(&operand), Some(value), "the same number comes back");
        }
    }

    #[test]
    fn operands_are_converted_exactly_or_refused() {
        takes(Type::I32, "2147483647", true);
        takes(Type::I32, "2147483648", false);
        takes(Type::I64, "-9223372036854775808", true);
        takes(Type::I64, "9223372036854775808", false);
        takes(Type::I64, "1/3", false);
        takes(Type::F64, "0.1", false);
        takes(Type::F64, "-0.125", true);
        takes(Type::F64, "9007199254740993", false);
        takes(Type::F64, "1e400", false);
        takes(Type::F32, "16777216", true);
        takes(Type::F32, "16777217", false);
        takes(Type::F32, "1e39", false);
    }

    #[test]
    fn exactly_the_finite_floats_are_numbers() {
        assert_eq!(number(&Val::F64((-0.0).into())), Some(0.into()));
        assert_eq!(number(&Val::F64(0.5.into())), Some("0.5".parse().unwrap()));
        for float in [f32::NAN, f32::INFINITY, f32::NEG_INFINITY] {
            assert_eq!(number(&Val::F32(float.into())), None);
            assert_eq!(number(&Val::F64(f64::from(float).into())), None);
        }
        for float in [f64::MIN_POSITIVE, f64::from_bits(1), f64::MAX, -1e-300, 1.0 / 3.0] {
            let value = number(&Val::F64(float.into())).unwrap();
            assert!(matches!(Type::F64.operand(&value), Some(Val::F64(back)) if back.to_float() == float));
        }
    }
}
