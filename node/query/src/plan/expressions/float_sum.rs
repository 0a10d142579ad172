//! Sums and means of floating-point numbers, for `sum`, `avg`, `collection_sum` and `collection_avg`.

use bigdecimal::{BigDecimal, FromPrimitive};

/// A compensated sum (Kahan's algorithm), so that rounding errors do not add up.
#[derive(Clone, Debug, Default)]
pub(crate) struct FloatSum {
    /// The sum of the finite values. It stays infinite after an overflow.
    sum: f64,
    /// The rounding error of `sum`.
    error: f64,
    /// The sum of the infinities and NaNs; 0 if there are none.
    non_finite: f64,
    /// The sum of the finite values, once it has overflowed. Their mean is still finite.
    overflowed: Option<BigDecimal>,
}

impl FloatSum {
    /// Adds a value.
    pub fn add(&mut self, value: f64) {
        let exact = |finite: f64| BigDecimal::from_f64(finite).unwrap_or_default();
        if !value.is_finite() {
            self.non_finite += value;
        } else if let Some(sum) = &mut self.overflowed {
            *sum += exact(value);
        } else {
            let corrected = value - self.error;
            let sum = self.sum + corrected;
            if sum.is_finite() {
                self.error = (sum - self.sum) - corrected;
            } else {
                self.overflowed = Some(exact(self.sum) + exact(value));
                self.error = 0.0;
            }
            self.sum = sum;
        }
    }

    /// The sum of all values.
    pub fn total(&self) -> f64 {
        // Textbooks subtract the last error. Cassandra adds it, and results should agree with it in the last bit.
        self.sum + self.error + self.non_finite
    }

    /// The mean of the values. `count` is their number, at least 1.
    pub fn mean(&self, count: i64) -> f64 {
        let Some(sum) = &self.overflowed else { return self.total() / count as f64 };
        let (digits, scale) = (sum / BigDecimal::from(count)).into_bigint_and_exponent();
        // Parsing rounds to the nearest double.
        format!("{digits}e{}", -scale).parse().unwrap_or(f64::NAN) + self.non_finite
    }
}
