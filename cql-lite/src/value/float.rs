//! Formats floating-point numbers as Cassandra does in JSON and in casts to text.

use std::fmt::{Debug, LowerExp};

/// The shortest text that reads back as the same `f32` or `f64`, in Java's notation: numbers below 0.001 and from 10
/// million on have an exponent (`1.0E7`).
pub fn float_text<F: Copy + Debug + LowerExp + Into<f64>>(value: F) -> String {
    let wide: f64 = value.into();
    if wide.is_infinite() {
        return if wide > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    if wide == 0.0 || wide.is_nan() || (1e-3..1e7).contains(&wide.abs()) {
        return format!("{value:?}");
    }
    let scientific = format!("{value:e}");
    scientific.replace('e', if scientific.contains('.') { "E" } else { ".0E" })
}
