//! The table option `compaction`: validates it and converts it to the form that clients see.

use std::collections::BTreeMap;

use starling_cql_lite::protocol::error::CqlError;

use super::error::config;

type Options = BTreeMap<String, String>;

const PACKAGE: &str = "org.apache.cassandra.db.compaction.";

/// The values that an option allows.
#[derive(Clone, Copy)]
enum Allowed {
    Anything,
    Boolean,
    /// A 32-bit integer of at least this value.
    Int(i32),
    /// A 64-bit integer of at least this value.
    Long(i64),
    /// A number of at least this value.
    Number(f64),
    /// A number from 0 to 1, or a percentage.
    Fraction,
    /// A size with a unit, such as `100MiB`, of at least this many bytes.
    Size(f64),
    OneOf(&'static [&'static str]),
    OneOfAnyCase(&'static [&'static str]),
    /// A list such as `T4, L10, N, -2`.
    ScalingParameters,
}

type OptionGroup = &'static [(&'static str, Allowed)];

const MIB: f64 = 1024.0 * 1024.0;

/// Options that all compaction strategies have.
const COMMON: OptionGroup = &[
    ("class", Allowed::Anything),
    ("enabled", Allowed::Boolean),
    ("log_all", Allowed::Boolean),
    ("only_purge_repaired_tombstones", Allowed::Anything),
    ("provide_overlapping_tombstones", Allowed::OneOfAnyCase(&["NONE", "ROW", "CELL"])),
    ("tombstone_compaction_interval", Allowed::Long(0)),
    ("tombstone_threshold", Allowed::Number(0.0)),
    ("unchecked_tombstone_compaction", Allowed::Boolean),
];
/// The leveled and the time window strategy have these options too.
const SIZE_TIERED: OptionGroup = &[
    ("bucket_high", Allowed::Number(f64::NEG_INFINITY)),
    ("bucket_low", Allowed::Number(f64::NEG_INFINITY)),
    // `check_thresholds` checks these two.
    ("max_threshold", Allowed::Anything),
    ("min_threshold", Allowed::Anything),
    ("min_sstable_size", Allowed::Long(0)),
];
const LEVELED: OptionGroup = &[
    ("fanout_size", Allowed::Int(1)),
    ("single_sstable_uplevel", Allowed::Anything),
    ("sstable_size_in_mb", Allowed::Int(1)),
];
const TIME_WINDOW: OptionGroup = &[
    ("compaction_window_size", Allowed::Int(1)),
    ("compaction_window_unit", Allowed::OneOf(&["MINUTES", "HOURS", "DAYS"])),
    ("expired_sstable_check_frequency_seconds", Allowed::Long(0)),
    ("timestamp_resolution", Allowed::OneOf(&["SECONDS", "MILLISECONDS", "MICROSECONDS", "NANOSECONDS"])),
    ("unsafe_aggressive_sstable_expiration", Allowed::Boolean),
    // Cassandra 5.0 does not have this option, but released versions of Starling accept it.
    ("split_during_flush", Allowed::Boolean),
];
const UNIFIED: OptionGroup = &[
    ("base_shard_count", Allowed::Int(1)),
    ("expired_sstable_check_frequency_seconds", Allowed::Long(1)),
    ("flush_size_override", Allowed::Size(MIB)),
    ("max_sstables_to_compact", Allowed::Int(i32::MIN)),
    ("min_sstable_size", Allowed::Size(0.0)),
    ("overlap_inclusion_method", Allowed::OneOfAnyCase(&["NONE", "SINGLE", "TRANSITIVE"])),
    ("scaling_parameters", Allowed::ScalingParameters),
    ("sstable_growth", Allowed::Fraction),
    ("target_sstable_size", Allowed::Size(MIB)),
    ("unsafe_aggressive_sstable_expiration", Allowed::Boolean),
    // Cassandra 5.0 does not have these two options, but released versions of Starling accept them.
    ("num_shards", Allowed::Int(i32::MIN)),
    ("parallelize_output_shards", Allowed::Boolean),
];

/// Validates `compaction`, completes the class name and adds default thresholds.
///
/// # Errors
/// `Config` for an unknown class, unknown options and invalid values.
pub fn canonical_compaction(given: &Options) -> Result<Options, CqlError> {
    let class = given.get("class").ok_or_else(|| config("Missing sub-option 'class' for the 'compaction' option."))?;
    let short = class.strip_prefix(PACKAGE).unwrap_or(class);
    let groups: &[OptionGroup] = match short {
        "SizeTieredCompactionStrategy" => &[COMMON, SIZE_TIERED],
        "LeveledCompactionStrategy" => &[COMMON, SIZE_TIERED, LEVELED],
        "TimeWindowCompactionStrategy" => &[COMMON, SIZE_TIERED, TIME_WINDOW],
        "UnifiedCompactionStrategy" => &[COMMON, UNIFIED],
        _ => {
            let full = if class.contains('.') { class.clone() } else { format!("{PACKAGE}{class}") };
            return Err(config(format!("Unable to find compaction strategy class '{full}'")));
        }
    };
    for (name, value) in given {
        let Some((_, allowed)) = groups.iter().copied().flatten().find(|(known, _)| known == name) else {
            return Err(config(format!("Properties specified [{name}] are not understood by {short}")));
        };
        if !allowed.contains(value) {
            return Err(config(format!("{value} is not valid for {name}: it must be {}", allowed.description())));
        }
    }
    let mut compaction = given.clone();
    compaction.insert("class".to_owned(), format!("{PACKAGE}{short}"));
    if short == "UnifiedCompactionStrategy" {
        check_unified_sizes(given)?;
    } else {
        compaction.entry("min_threshold".to_owned()).or_insert_with(|| "4".to_owned());
        compaction.entry("max_threshold".to_owned()).or_insert_with(|| "32".to_owned());
        check_thresholds(&compaction)?;
        check_buckets_and_levels(given)?;
    }
    Ok(compaction)
}

impl Allowed {
    fn contains(self, value: &str) -> bool {
        match self {
            Allowed::Anything => true,
            Allowed::Boolean => Allowed::OneOfAnyCase(&["true", "false"]).contains(value),
            Allowed::Int(least) => value.parse::<i32>().is_ok_and(|number| number >= least),
            Allowed::Long(least) => value.parse::<i64>().is_ok_and(|number| number >= least),
            Allowed::Number(least) => number(value).is_some_and(|number| number >= least),
            Allowed::Fraction => match value.strip_suffix('%') {
                Some(percent) => number(percent).is_some_and(|percent| (0.0..=100.0).contains(&percent)),
                None => number(value).is_some_and(|fraction| (0.0..=1.0).contains(&fraction)),
            },
            Allowed::Size(least) => size_bytes(value).is_some_and(|bytes| (least..i64::MAX as f64).contains(&bytes)),
            Allowed::OneOf(words) => words.contains(&value),
            Allowed::OneOfAnyCase(words) => words.iter().any(|word| word.eq_ignore_ascii_case(value)),
            Allowed::ScalingParameters => value.trim_end_matches(',').split(',').map(str::trim).all(|parameter| {
                match parameter.strip_prefix(['T', 'L']) {
                    Some(fan_factor) => !fan_factor.starts_with('+') && Allowed::Int(2).contains(fan_factor),
                    None => parameter == "N" || parameter.parse::<i32>().is_ok(),
                }
            }),
        }
    }

    fn description(self) -> String {
        match self {
            Allowed::Anything => "text".to_owned(),
            Allowed::Boolean => "'true' or 'false'".to_owned(),
            Allowed::Int(i32::MIN) => "an integer".to_owned(),
            Allowed::Int(least) => format!("an integer of at least {least}"),
            Allowed::Long(least) => format!("an integer of at least {least}"),
            Allowed::Number(least) if least.is_finite() => format!("a number of at least {least}"),
            Allowed::Number(_) => "a number".to_owned(),
            Allowed::Fraction => "a number from 0 to 1, or a percentage".to_owned(),
            Allowed::Size(least) => format!("a size such as '100MiB', of at least {least} bytes"),
            Allowed::OneOf(words) | Allowed::OneOfAnyCase(words) => format!("one of {}", words.join(", ")),
            Allowed::ScalingParameters => {
                "a list of N, integers, and T or L with a fan factor of at least 2".to_owned()
            }
        }
    }
}

fn number(text: &str) -> Option<f64> {
    text.trim().parse().ok()
}

/// Parses a size with a decimal or binary unit, such as `5MB` or `1.5 GiB`.
fn size_bytes(text: &str) -> Option<f64> {
    let text = text.strip_suffix('B')?;
    let (text, base) = text.strip_suffix('i').map_or((text, 1000.0_f64), |text| (text, 1024.0));
    let mut prefixes = (1..).zip(['K', 'M', 'G', 'T', 'P', 'E']);
    let (power, digits) =
        prefixes.find_map(|(power, prefix)| Some((power, text.strip_suffix(prefix)?))).unwrap_or((0, text));
    Some(number(digits)? * base.powi(power))
}

fn check_unified_sizes(given: &Options) -> Result<(), CqlError> {
    let size = |name: &str| given.get(name).and_then(|text| size_bytes(text));
    let target = size("target_sstable_size").unwrap_or(1024.0 * MIB);
    if size("min_sstable_size").is_some_and(|min| min >= (target * std::f64::consts::FRAC_1_SQRT_2).ceil()) {
        return Err(config("min_sstable_size must be less than 70% of target_sstable_size"));
    }
    Ok(())
}

fn check_buckets_and_levels(given: &Options) -> Result<(), CqlError> {
    let value = |name: &str, default: f64| given.get(name).and_then(|text| number(text)).unwrap_or(default);
    let (low, high) = (value("bucket_low", 0.5), value("bucket_high", 1.5));
    if high <= low {
        return Err(config(format!("bucket_high ({high}) must be greater than bucket_low ({low})")));
    }
    // Cassandra has eight levels above level 0, and counts the bytes of a level in 64 bits.
    if value("sstable_size_in_mb", 1.0) * MIB * value("fanout_size", 10.0).powi(8) >= i64::MAX as f64 {
        return Err(config("sstable_size_in_mb or fanout_size is too large: the last level would exceed 2^63 bytes"));
    }
    Ok(())
}

fn check_thresholds(compaction: &Options) -> Result<(), CqlError> {
    let number = |name: &str| -> Result<i32, CqlError> {
        let text = compaction.get(name).map_or("", String::as_str);
        text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit())).ok_or_else(|| {
            config(format!("Invalid value {text} for '{name}' compaction sub-option - must be an integer"))
        })
    };
    let (min, max) = (number("min_threshold")?, number("max_threshold")?);
    if min < 2 {
        return Err(config(format!("Min compaction threshold cannot be less than 2 (got {min})")));
    }
    if min > max {
        return Err(config(format!(
            "Min compaction threshold (got {min}) cannot be greater than max compaction threshold (got {max})"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(pairs: &[(&str, &str)]) -> Options {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn strategies_and_their_options() {
        let compaction = canonical_compaction(&options(&[("class", "LeveledCompactionStrategy")]));
        assert_eq!(
            compaction,
            Ok(options(&[
                ("class", "org.apache.cassandra.db.compaction.LeveledCompactionStrategy"),
                ("max_threshold", "32"),
                ("min_threshold", "4"),
            ]))
        );
        let unified =
            [("class", "org.apache.cassandra.db.compaction.UnifiedCompactionStrategy"), ("scaling_parameters", "T4")];
        assert_eq!(canonical_compaction(&options(&unified)), Ok(options(&unified)));
        for bad in [
            &[("enabled", "true")][..],
            &[("class", "FooStrategy")],
            &[("class", "SizeTieredCompactionStrategy"), ("sstable_size_in_mb", "1")],
            &[("class", "SizeTieredCompactionStrategy"), ("min_threshold", "1")],
            &[("class", "SizeTieredCompactionStrategy"), ("min_threshold", "40")],
            &[("class", "SizeTieredCompactionStrategy"), ("enabled", "maybe")],
            &[("class", "TimeWindowCompactionStrategy"), ("compaction_window_unit", "WEEKS")],
        ] {
            assert!(canonical_compaction(&options(bad)).is_err(), "{bad:?}");
        }
    }
}
