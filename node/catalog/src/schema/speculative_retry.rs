//! The table option `speculative_retry`: when a read asks one more replica.

/// A policy. Times are in milliseconds, percentiles from 0 to below 100.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SpeculativeRetry {
    /// Only in place of a replica that has failed.
    Never,
    /// At once.
    Always,
    /// After a time.
    Fixed(f64),
    /// After a percentile of the replicas' latency.
    Percentile(f64),
    /// After the earlier of a percentile and a time.
    Min(f64, f64),
    /// After the later of a percentile and a time.
    Max(f64, f64),
}

impl Default for SpeculativeRetry {
    fn default() -> Self {
        SpeculativeRetry::Percentile(99.0)
    }
}

impl SpeculativeRetry {
    /// Reads the canonical form, which is what the schema stores.
    pub(super) fn from_canonical(text: &str) -> Option<Self> {
        let (function, terms) = text.trim_end_matches(')').split_once('(').unwrap_or(("", text));
        let number = |unit: &str| terms.split(',').find_map(|term| term.strip_suffix(unit)?.parse().ok());
        match (function, terms) {
            (_, "NEVER") => Some(Self::Never),
            (_, "ALWAYS") => Some(Self::Always),
            ("MIN", _) => Some(Self::Min(number("p")?, number("ms")?)),
            ("MAX", _) => Some(Self::Max(number("p")?, number("ms")?)),
            _ => number("p").map(Self::Percentile).or_else(|| number("ms").map(Self::Fixed)),
        }
    }

    /// How long a read waits, in milliseconds; `None`: to its end. Percentiles follow from the 99th as they do in an exponential
    /// distribution.
    pub fn delay_ms(self, p99_ms: u64) -> Option<u64> {
        let at = |percentile: f64| p99_ms as f64 * (100.0 / (100.0 - percentile)).log10() / 2.0;
        let delay_ms = match self {
            Self::Never => return None,
            Self::Always => return Some(0),
            _ if self == Self::default() => return Some(p99_ms),
            Self::Fixed(ms) => ms,
            Self::Percentile(percentile) => at(percentile),
            Self::Min(percentile, ms) => at(percentile).min(ms),
            Self::Max(percentile, ms) => at(percentile).max(ms),
        };
        Some(delay_ms.ceil() as u64)
    }
}
