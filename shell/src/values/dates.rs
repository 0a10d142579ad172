//! Dates and times as people spell them. Each spelling is rewritten to ISO 8601, and then read like a literal.

use std::fmt::Write;

use chrono::format::{Parsed, StrftimeItems};
use chrono::{DateTime, NaiveTime};
use starling_cql_lite::literal::LiteralKind;
use starling_driver::{CqlType, Value};

use super::epochs;
use super::read::{Problem, Spelling, literal};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The meaning of `01/02/2024`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DateOrder {
    DayFirst,
    MonthFirst,
}

/// The three parts of a date, the character after the first part, and the text after the date.
fn split_date(text: &str) -> Option<([&str; 3], char, &str)> {
    let (mut rest, mut parts, mut separator) = (text, [""; 3], ' ');
    for (index, part) in parts.iter_mut().enumerate() {
        if index > 0 {
            separator = if index == 1 { rest.chars().next()? } else { separator };
            rest = rest.trim_start_matches(['/', '-', '.', ' ', ',']);
        }
        let is_number = rest.starts_with(|c: char| c.is_ascii_digit());
        let is_inside = |c: char| if is_number { c.is_ascii_digit() } else { c.is_ascii_alphabetic() };
        (*part, rest) = rest.split_at(rest.find(|c| !is_inside(c)).unwrap_or(rest.len()));
    }
    parts.iter().all(|part| !part.is_empty()).then_some((parts, separator, rest))
}

fn month_named(name: &str) -> Option<usize> {
    MONTHS
        .iter()
        .position(|month| name.len() >= 3 && month.starts_with(&name.to_ascii_lowercase()))
        .map(|index| index + 1)
}

/// The text after the name of a weekday, as in `Thu, 01 Feb 2024`.
fn without_weekday(text: &str) -> &str {
    let (name, rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(text.len()));
    let is_weekday = name.len() >= 3 && WEEKDAYS.iter().any(|day| day.starts_with(&name.to_ascii_lowercase()));
    if is_weekday { rest.trim_start_matches([',', '.', ' ']) } else { text }
}

/// Whether a time has digits below a millisecond that are not zero. A timestamp cannot hold them.
pub(crate) fn has_sub_milliseconds(text: &str) -> bool {
    if !text.as_bytes().contains(&b'.') && !text.as_bytes().contains(&b',') {
        return false;
    }
    let fraction = text.split_once(':').and_then(|(_, time)| time.split_once(['.', ',']));
    fraction.is_some_and(|(_, digits)| digits.bytes().take_while(u8::is_ascii_digit).skip(3).any(|digit| digit != b'0'))
}

/// The order that a date proves, as `13/02/2024` proves that the day comes first.
pub(crate) fn order_of(text: &str) -> Option<DateOrder> {
    let ([first, second, _], ..) = split_date(without_weekday(text.trim()))?;
    match (first.parse::<u8>().ok()?, second.parse::<u8>().ok()?) {
        (13..=31, 1..=12) => Some(DateOrder::DayFirst),
        (1..=12, 13..=31) => Some(DateOrder::MonthFirst),
        _ => None,
    }
}

/// Rewrites a time of day with AM or PM, or with a decimal comma. What follows it, such as a time zone, stays.
fn iso_time(text: &str) -> Option<String> {
    let (time, rest) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && !":.,".contains(c)).unwrap_or(text.len()));
    let ((hour, minutes), word) = (time.split_once(':')?, rest.trim_start());
    let is_word = |wanted: &str| word.split(' ').next().is_some_and(|first| first.eq_ignore_ascii_case(wanted));
    let (hour, rest) = match hour.parse::<u8>().ok()? {
        hour @ 1..=12 if is_word("am") || is_word("pm") => (hour % 12 + if is_word("pm") { 12 } else { 0 }, &word[2..]),
        hour => (hour, rest),
    };
    let seconds = if minutes.contains(':') { "" } else { ":00" };
    Some(format!("{hour}:{}{seconds}{rest}", minutes.replace(',', ".")))
}

/// Checks the value of DATETIMEFORMAT.
pub(crate) fn check_format(format: &str) -> Result<(), String> {
    let is_valid =
        epochs::unit_ns(format).is_some() || format.contains('%') && StrftimeItems::new(format).parse().is_ok();
    if is_valid {
        Ok(())
    } else {
        let units = "'days', 'seconds', 'milliseconds', 'microseconds' or 'nanoseconds'";
        Err(format!("DATETIMEFORMAT takes a pattern such as '%d/%m/%Y %H:%M', or {units}"))
    }
}

/// Writes a timestamp in UTC. As in cqlsh, `%f` is the microseconds.
pub(super) fn write(milliseconds: i64, format: &str, out: &mut String) {
    let _ = match (epochs::unit_ns(format), DateTime::from_timestamp_millis(milliseconds)) {
        (Some(unit_ns), _) => write!(out, "{}", (i128::from(milliseconds) * 1_000_000).div_euclid(unit_ns)),
        (None, Some(moment)) => write!(out, "{}", moment.format(&format.replace("%f", "%6f"))),
        (None, None) => epochs::write_marked(milliseconds, out),
    };
}

/// The milliseconds since 1970 of a text in the format of DATETIMEFORMAT.
fn by_format(text: &str, format: &str) -> Option<i64> {
    if let Some(unit_ns) = epochs::unit_ns(format) {
        return epochs::by_unit(text, unit_ns);
    }
    let mut parsed = Parsed::new();
    chrono::format::parse(&mut parsed, text, StrftimeItems::new(&format.replace(".%f", "%.f"))).ok()?;
    // The library skips the name of a zone, and takes 24 for the year 24.
    let is_other_zone =
        format.contains("%Z") && parsed.offset().is_none() && !["UTC", "GMT"].iter().any(|zone| text.contains(zone));
    if is_other_zone || parsed.year().is_some_and(|year| year < 100 && !text.contains(&format!("{year:04}"))) {
        return None;
    }
    let offset_s = parsed.offset().unwrap_or(0);
    let midnight = || {
        parsed.to_naive_date().ok().filter(|_| parsed.hour_mod_12().is_none()).map(|date| date.and_time(NaiveTime::MIN))
    };
    let local = parsed.to_naive_datetime_with_offset(offset_s).ok().or_else(midnight)?;
    Some(local.and_utc().timestamp_millis() - i64::from(offset_s) * 1_000)
}

impl Spelling {
    /// Reads a timestamp, a date or a time.
    pub(super) fn moment(&self, text: &str, cql_type: &CqlType) -> Result<Option<Value>, Problem> {
        let read = |text: &str, cql_type| literal(LiteralKind::String, text, cql_type);
        if *cql_type == CqlType::Time {
            return Ok(iso_time(text).and_then(|time| read(&time, cql_type)));
        }
        let by_format = epochs::read_marked(text).or_else(|| by_format(text, self.datetime_format.as_ref()?));
        let moment = match (by_format, text.parse::<i64>()) {
            (Some(milliseconds), _) => Some(Value::Timestamp(milliseconds)),
            (None, Ok(19_000_101..=21_001_231)) if text.len() == 8 => {
                read(&format!("{}-{}-{}", &text[..4], &text[4..6], &text[6..]), &CqlType::Timestamp)
            }
            (None, Ok(number)) => Some(Value::Timestamp(epochs::milliseconds(text, number, self.counts_milliseconds)?)),
            (None, Err(_)) => match read(text, &CqlType::Timestamp) {
                Some(moment) => Some(moment),
                None => self.local_moment(text)?,
            },
        };
        Ok(match moment {
            // Spreadsheets write a date with the time 00:00. Any other time would be lost.
            Some(Value::Timestamp(milliseconds)) if *cql_type == CqlType::Date => {
                let day = (milliseconds % 86_400_000 == 0).then_some(milliseconds / 86_400_000 + (1 << 31));
                day.and_then(|day| day.try_into().ok()).map(Value::Date)
            }
            moment => moment,
        })
    }

    /// The order that DATETIMEFORMAT prescribes, also for dates that do not match it otherwise.
    fn order_of_format(&self) -> Option<DateOrder> {
        match self.datetime_format.as_deref()?.trim_start_matches(['%', '-']).chars().next()? {
            _ if epochs::unit_ns(self.datetime_format.as_deref()?).is_some() => None,
            'd' | 'e' => Some(DateOrder::DayFirst),
            'm' => Some(DateOrder::MonthFirst),
            _ => None,
        }
    }

    /// Reads a date in another spelling than ISO 8601. A text that is no date in any reading is not ambiguous.
    fn local_moment(&self, text: &str) -> Result<Option<Value>, Problem> {
        let Some(([first, second, third], separator, rest)) = split_date(without_weekday(text)) else {
            return Ok(None);
        };
        let time = rest.trim_start_matches([' ', ',', 'T']);
        let Some(time) = (if time.is_empty() { Some("0:0".to_owned()) } else { iso_time(time) }) else {
            return Ok(None);
        };
        let read = |year: &str, month: &str, day: &str| {
            let month = month_named(month).map_or(month.to_owned(), |month| month.to_string());
            literal(LiteralKind::String, &format!("{year}-{month}-{day} {time}"), &CqlType::Timestamp)
        };
        let ambiguous_if_date =
            |year: &str, problem: &str| match read(year, first, second).or_else(|| read(year, second, first)) {
                Some(_) => Err(Problem::Ambiguous(format!("in '{text}', {problem}"))),
                None => Ok(None),
            };
        if first.len() == 4 && month_named(first).is_none() {
            return Ok(read(first, second, third));
        }
        if third.len() == 2 && third.parse::<u8>().is_ok() {
            return ambiguous_if_date("2000", "the year has no century; set a DATETIMEFORMAT such as '%d/%m/%y'");
        }
        let named = match (month_named(first), month_named(second)) {
            (Some(_), _) => Some(DateOrder::MonthFirst),
            (_, Some(_)) => Some(DateOrder::DayFirst),
            _ => None,
        };
        // Only countries that write the day first use points.
        let is_clear =
            separator == '.' && !self.doubts_order || first.trim_start_matches('0') == second.trim_start_matches('0');
        match named.or(self.order_of_format()).or(self.date_order).or(is_clear.then_some(DateOrder::DayFirst)) {
            Some(DateOrder::DayFirst) => Ok(read(third, second, first)),
            Some(DateOrder::MonthFirst) => Ok(read(third, first, second)),
            None => {
                ambiguous_if_date(third, "either the day or the month can be first; set DATEORDER = 'DMY' or 'MDY'")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(spelling: &Spelling, text: &str, cql_type: &CqlType) -> String {
        match spelling.field(text, cql_type) {
            Ok(value) => value.to_display().replace(".000000+0000", ""),
            Err(Problem::Ambiguous(_)) => "ambiguous".to_owned(),
            Err(Problem::Invalid(_)) => "invalid".to_owned(),
        }
    }

    #[test]
    fn a_date_is_read_only_if_its_meaning_is_clear() {
        let ordered = |order| Spelling { date_order: Some(order), ..Spelling::default() };
        let formatted = |format: &str| Spelling { datetime_format: Some(format.to_owned()), ..Spelling::default() };
        let (unknown, american) = (Spelling::default(), ordered(DateOrder::MonthFirst));
        for text in
            ["2024-02-01", "2024/2/1", "01.02.2024", "1 Feb 2024", "01-FEB-2024", "February 1, 2024", "20240201"]
        {
            assert_eq!(read(&unknown, text, &CqlType::Date), "2024-02-01", "{text}");
        }
        for (spelling, text, expected) in [
            (&unknown, "01/02/2024", "ambiguous"),
            (&unknown, "01.02.24", "ambiguous"),
            (&unknown, "45323", "ambiguous"),
            (&unknown, "1706745600", "ambiguous"),
            (&unknown, "1706745600000", "2024-02-01 00:00:00"),
            (&unknown, "1706745600000000", "ambiguous"),
            (&unknown, "1706745600000000000", "ambiguous"),
            (&unknown, "20240201130500", "ambiguous"),
            (&unknown, "202402011305", "ambiguous"),
            (&formatted("microseconds"), "1706745600000000", "2024-02-01 00:00:00"),
            (&formatted("%Y%m%d%H%M"), "202402011305", "2024-02-01 13:05:00"),
            (&unknown, "Thu, 01 Feb 2024 10:00:00 GMT", "2024-02-01 10:00:00"),
            (&formatted("microseconds"), "20240201130500", "ambiguous"),
            (&formatted("days"), "19754", "2024-02-01 00:00:00"),
            (&formatted("%m/%d/%Y"), "13.02.2024", "invalid"),
            (&formatted("%d/%m/%Y"), "01/02/24", "ambiguous"),
            (&formatted("%F %T %Z"), "2024-02-01 10:00:00 EST", "2024-02-01 15:00:00"),
            (&unknown, "not yet known", "invalid"),
            (&unknown, "12 Main Street", "invalid"),
            (&unknown, "10.0.0.1", "invalid"),
            (&unknown, "555-123-4567", "invalid"),
            (&unknown, "02/02/2024", "2024-02-02 00:00:00"),
            (&unknown, "June 1 2024", "2024-06-01 00:00:00"),
            (&unknown, "2024-02-01T01:00:00+01:00", "2024-02-01 00:00:00"),
            (&unknown, "2024-02-30", "invalid"),
            (&american, "2/1/2024 12:05 AM", "2024-02-01 00:05:00"),
            (&american, "2/1/2024, 1:05:06 pm UTC", "2024-02-01 13:05:06"),
            (&american, "13/1/2024", "invalid"),
            (&ordered(DateOrder::DayFirst), "1-2-2024 13:05", "2024-02-01 13:05:00"),
            (&formatted("%s"), "1706745600", "2024-02-01 00:00:00"),
            (&formatted("%d/%m/%y"), "01/02/24", "2024-02-01 00:00:00"),
            (&formatted("%H:%M:%S.%f%z %Y%m%d"), "01:00:00.25+0100 20240201", "2024-02-01 00:00:00.250000+0000"),
        ] {
            assert_eq!(read(spelling, text, &CqlType::Timestamp), expected, "{text}");
        }
        assert_eq!(read(&unknown, "2024-02-01 10:00", &CqlType::Date), "invalid");
        assert_eq!(read(&unknown, "1:30 PM", &CqlType::Time), "13:30:00.000000000");
    }
}
