//! Timestamps that are written as whole numbers. Programs count days, seconds, milliseconds, microseconds or nanoseconds.

use std::fmt::Write;
use std::ops::{Range, RangeInclusive};

use chrono::NaiveDateTime;

use super::read::Problem;

/// The years 1 to 9999, in milliseconds since 1970. Other programs cannot read other years, so those are written as numbers.
pub(super) const ORDINARY_MOMENTS: RangeInclusive<i64> = -62_135_596_800_000..=253_402_300_799_999;
/// Numbers of this size are the milliseconds of 1973 to 2286. In other units, they are not the time of any real event.
const PLAIN_MILLISECONDS: Range<u64> = 100_000_000_000..10_000_000_000_000;
/// The last day of the year 9999, which many programs use for "never".
const NEVER: RangeInclusive<i64> = 253_402_214_400_000..=253_402_300_799_999;

/// The values of DATETIMEFORMAT that name a unit, with the unit in nanoseconds.
const UNITS: [(&str, i128); 5] = [
    ("days", 86_400_000_000_000),
    ("seconds", 1_000_000_000),
    ("milliseconds", 1_000_000),
    ("microseconds", 1_000),
    ("nanoseconds", 1),
];

/// The unit that a value of DATETIMEFORMAT names, in nanoseconds.
pub(super) fn unit_ns(format: &str) -> Option<i128> {
    UNITS.iter().find(|(name, _)| *name == format).map(|(_, unit_ns)| *unit_ns)
}

/// Writes the milliseconds of a year that is not ordinary. A sign and a leading zero tell an import that they are no microseconds.
/// cqlsh reads them like any other number.
pub(super) fn write_marked(milliseconds: i64, out: &mut String) -> std::fmt::Result {
    write!(out, "{}0{}", if milliseconds < 0 { '-' } else { '+' }, milliseconds.unsigned_abs())
}

/// Reads a number that [`write_marked`] has written.
pub(super) fn read_marked(text: &str) -> Option<i64> {
    let is_marked = text.starts_with("+0") || text.starts_with("-0");
    is_marked.then(|| text.parse().ok()).flatten().filter(|milliseconds| !ORDINARY_MOMENTS.contains(milliseconds))
}

/// The pattern by which digits are a date with a time, as `202402011305` is.
fn compact_pattern(text: &str) -> Option<&'static str> {
    let pattern = match text.len() {
        12 => "%Y%m%d%H%M",
        14 => "%Y%m%d%H%M%S",
        _ => return None,
    };
    let has_century = text.starts_with("19") || text.starts_with("20");
    (has_century && NaiveDateTime::parse_from_str(text, pattern).is_ok()).then_some(pattern)
}

/// The milliseconds of a number in the unit that DATETIMEFORMAT names. `None` if the number clearly is in another unit.
pub(super) fn by_unit(text: &str, unit_ns: i128) -> Option<i64> {
    let milliseconds = text.parse::<i128>().ok()?.checked_mul(unit_ns)?.div_euclid(1_000_000).try_into().ok()?;
    let is_likely = ORDINARY_MOMENTS.contains(&milliseconds) && compact_pattern(text).is_none();
    (is_likely || unit_ns == 1_000_000).then_some(milliseconds)
}

/// Whether a number can only count milliseconds.
pub(crate) fn proves_milliseconds(text: &str) -> bool {
    let is_plain = |number: i64| PLAIN_MILLISECONDS.contains(&number.unsigned_abs()) || NEVER.contains(&number);
    text.parse().is_ok_and(is_plain) && compact_pattern(text).is_none()
}

/// Returns `number` if it counts milliseconds. `is_proven` says whether another number of the column has shown that unit.
pub(super) fn milliseconds(text: &str, number: i64, is_proven: bool) -> Result<i64, Problem> {
    let (is_small, pattern) = (number.unsigned_abs() < PLAIN_MILLISECONDS.start, compact_pattern(text));
    // Twelve digits can be milliseconds of the 1970s that look like a date by chance. Fourteen digits would be the 26th century.
    let fits_column =
        is_proven && !is_small && ORDINARY_MOMENTS.contains(&number) && (pattern.is_none() || text.len() == 12);
    if fits_column || proves_milliseconds(text) {
        return Ok(number);
    }
    Err(Problem::Ambiguous(match pattern {
        Some(pattern) => {
            format!(
                "{text} can be a date with a time, or count milliseconds; set DATETIMEFORMAT = '{pattern}' or 'milliseconds'"
            )
        }
        None if is_small => format!(
            "{text} can count days, seconds or milliseconds; set DATETIMEFORMAT = 'days', 'seconds' or 'milliseconds' if it counts from 1970"
        ),
        None => format!(
            "{text} can count several units since 1970; set DATETIMEFORMAT = 'milliseconds', 'microseconds' or 'nanoseconds'"
        ),
    }))
}
