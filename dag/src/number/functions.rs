//! Other functions than the four basic operators, on exact numbers and on floats.

use dashu_base::BitTest;
use dashu_int::IBig;
use dashu_ratio::RBig;

use super::{ONE, Repr, Small, Value};
use crate::limits::Limits;
use crate::operation::NodeError;

impl Value {
    fn is_whole(&self) -> bool {
        match &self.0 {
            Repr::Small(small) => small.denominator == ONE,
            Repr::Big(big) => big.is_int(),
        }
    }

    /// Returns the largest integer that is not greater than the value.
    pub(crate) fn floor(&self) -> Self {
        match &self.0 {
            _ if self.is_whole() => self.clone(),
            Repr::Small(Small { numerator, denominator }) => {
                let whole = i128::from(*numerator).div_euclid(denominator.get().into());
                Self::from(i64::try_from(whole).expect("it is no further from zero than the numerator"))
            }
            Repr::Big(big) => Self::from_rational(RBig::from(big.floor())),
        }
    }

    /// Returns the nearest integer. Ties are rounded to the even one.
    pub(crate) fn round(&self) -> Self {
        if self.is_whole() {
            return self.clone();
        }
        let half = RBig::from_parts(IBig::ONE, 2u8.into());
        let raised = self.to_rational() + half;
        let below = raised.floor();
        let is_tie = raised.is_int();
        Self::from_rational(RBig::from(if is_tie && below.bit(0) { below - IBig::ONE } else { below }))
    }
}

/// Computes `base ^ exponent`. If the result would have too many digits, this is detected before the
/// computation: if the longer part of the base has m bits, it is at least 2^(m-1), and its power at least
/// 2^((m-1)·exponent).
pub(crate) fn power(base: &Value, exponent: &Value, limits: &Limits) -> Result<Value, NodeError> {
    if !exponent.is_whole() {
        return Err(NodeError::FractionalExponent);
    }
    if exponent.is_zero() {
        return Ok(Value::from(1));
    }
    if base.is_zero() {
        return if exponent.is_negative() { Err(NodeError::DivisionByZero) } else { Ok(Value::ZERO) };
    }
    let (_, magnitude, denominator) = base.parts();
    let bits = magnitude.bit_len().max(denominator.bit_len());
    if bits == 1 {
        let is_odd = exponent.to_rational().numerator().bit(0);
        return Ok(if is_odd { base.clone() } else { Value::from(1) });
    }
    let overflow = NodeError::Overflow { limit: limits.digits };
    let exponent =
        exponent.small().and_then(|small| isize::try_from(small.numerator).ok()).ok_or(overflow)?;
    // 10^digits has less than 3.33 bits per digit.
    let bits_max = limits.digits as u128 * 333 / 100 + 1;
    if (bits as u128 - 1) * exponent.unsigned_abs() as u128 > bits_max {
        return Err(overflow);
    }
    Ok(Value::from_rational(base.to_rational().pow(exponent)))
}

/// Computes the power by squaring, so that the result is the same everywhere. The `pow` of system libraries
/// doesn't guarantee this.
pub(crate) fn power_f64(base: f64, exponent: f64) -> Result<f64, NodeError> {
    if exponent.fract() != 0.0 {
        return Err(NodeError::FractionalExponent);
    }
    if base == 0.0 && exponent < 0.0 {
        return Err(NodeError::DivisionByZero);
    }
    let (mut rest, mut square, mut power) = (exponent.abs(), base, 1.0);
    while rest >= 1.0 {
        if rest % 2.0 == 1.0 {
            power *= square;
        }
        square *= square;
        rest = (rest / 2.0).floor();
    }
    Ok(if exponent < 0.0 { 1.0 / power } else { power })
}
