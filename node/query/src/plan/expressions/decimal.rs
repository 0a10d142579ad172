//! Decimal arithmetic with Cassandra's number of digits after the point (the scale). The operators of `bigdecimal`
//! choose other scales: they give `1.50 * 1.0 = 1.50`, where Cassandra gives `1.500`.

use bigdecimal::{BigDecimal, Signed, Zero};
use num_bigint::BigInt;

/// A quotient has at least this many digits after the point, and at least this many significant digits.
const QUOTIENT_DIGITS_MIN: i64 = 32;
/// A quotient has at most this many digits after the point.
const QUOTIENT_SCALE_MAX: i64 = 1_000;

/// The digits of both numbers at the greater of their scales, and that scale.
fn aligned(a: &BigDecimal, b: &BigDecimal) -> (BigInt, BigInt, i64) {
    let scale = a.fractional_digit_count().max(b.fractional_digit_count());
    let digits = |number: &BigDecimal| number.with_scale(scale).into_bigint_and_exponent().0;
    (digits(a), digits(b), scale)
}

/// The exact sum, at the greater scale.
pub(crate) fn add(a: &BigDecimal, b: &BigDecimal) -> BigDecimal {
    let (a, b, scale) = aligned(a, b);
    BigDecimal::new(a + b, scale)
}

/// The exact difference, at the greater scale.
pub(crate) fn subtract(a: &BigDecimal, b: &BigDecimal) -> BigDecimal {
    let (a, b, scale) = aligned(a, b);
    BigDecimal::new(a - b, scale)
}

/// The exact product, at the sum of the scales.
pub(crate) fn multiply(a: &BigDecimal, b: &BigDecimal) -> BigDecimal {
    let ((a, a_scale), (b, b_scale)) = (a.as_bigint_and_exponent(), b.as_bigint_and_exponent());
    BigDecimal::new(a * b, a_scale + b_scale)
}

/// The quotient, rounded half away from zero and without trailing zeros; `None` for a division by zero.
pub(crate) fn divide(a: &BigDecimal, b: &BigDecimal) -> Option<BigDecimal> {
    if b.is_zero() {
        return None;
    }
    let (a_scale, b_scale) = (a.fractional_digit_count(), b.fractional_digit_count());
    let digits_before_point = (a.digits() as i64 - a_scale) - (b.digits() as i64 - b_scale);
    let scale = (QUOTIENT_DIGITS_MIN - digits_before_point.min(0)).max(a_scale).max(b_scale).min(QUOTIENT_SCALE_MAX);
    let shifted = BigDecimal::new(a.as_bigint_and_exponent().0, a_scale - scale);
    let (dividend, divisor, _) = aligned(&shifted, b);
    let mut quotient = &dividend / &divisor;
    if (&dividend % &divisor).magnitude() * 2_u8 >= *divisor.magnitude() {
        quotient += dividend.signum() * divisor.signum();
    }
    Some(BigDecimal::new(quotient, scale).normalized())
}

/// The remainder of the division that truncates, with the sign of `a`; `None` for a division by zero.
pub(crate) fn remainder(a: &BigDecimal, b: &BigDecimal) -> Option<BigDecimal> {
    if b.is_zero() {
        return None;
    }
    let (dividend, divisor, scale) = aligned(a, b);
    // Each trailing zero of the quotient takes one digit from the scale, down to the scale of `a`.
    let quotient = BigDecimal::from(&dividend / &divisor);
    let spare = scale - a.fractional_digit_count();
    let zeros = if quotient.is_zero() { spare } else { -quotient.normalized().fractional_digit_count() };
    Some(BigDecimal::new(dividend % divisor, scale).with_scale(scale - zeros.min(spare)))
}
