//! Numbers with decimal commas and with marks between the thousands.

use std::borrow::Cow;

use super::read::{Problem, Spelling};

/// These never separate decimals.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '\u{2019}'];

/// What a number shows about its decimal mark.
#[derive(Debug, PartialEq, Eq)]
enum Evidence {
    None,
    Mark(char),
    /// It has this mark once, with three digits after it, as in `1,234`.
    Unsure(char),
}

fn other(mark: char) -> char {
    if mark == '.' { ',' } else { '.' }
}

/// The amount of a negative number that is written as in accounting: `(72.6)` or `72.6-`.
pub(crate) fn accounting_negative(text: &str) -> Option<&str> {
    let amount = text.strip_suffix('-').or_else(|| text.strip_prefix('(')?.strip_suffix(')'))?.trim();
    (amount.starts_with(|c: char| c.is_ascii_digit()) && amount.ends_with(|c: char| c.is_ascii_digit()))
        .then_some(amount)
}

fn evidence(text: &str) -> Evidence {
    let text = accounting_negative(text).unwrap_or(text);
    let Some((at, mark)) = text.char_indices().rfind(|(_, c)| matches!(c, '.' | ',')) else { return Evidence::None };
    let (head, tail) = (text[..at].trim_start_matches(['-', '+', '\u{2212}']), &text[at + 1..]);
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if head.contains(mark) {
        Evidence::Mark(other(mark))
    } else if (1..=3).contains(&head.len())
        && is_digits(head)
        && !head.starts_with('0')
        && tail.len() == 3
        && is_digits(tail)
    {
        Evidence::Unsure(mark)
    } else {
        Evidence::Mark(mark)
    }
}

/// The decimal mark that a number proves, as `1,5` and `1.234.567` prove the comma.
pub(crate) fn decimal_mark_of(text: &str) -> Option<char> {
    let Evidence::Mark(mark) = evidence(text.trim()) else { return None };
    let spelling = Spelling { decimal_mark: Some(mark), ..Spelling::default() };
    let plain = spelling.plain_number(text.trim(), false).ok()??;
    plain.parse::<f64>().is_ok().then_some(mark)
}

/// The mark of a number such as `1,234`, where it can separate decimals or thousands.
pub(crate) fn unsure_mark_of(text: &str) -> Option<char> {
    if let Evidence::Unsure(mark) = evidence(text.trim()) { Some(mark) } else { None }
}

impl Spelling {
    /// The number with a decimal point and without other marks; `None` if its marks are in the wrong places.
    pub fn plain_number<'t>(&self, text: &'t str, is_integer: bool) -> Result<Option<Cow<'t, str>>, Problem> {
        if let Some(amount) = accounting_negative(text) {
            return Ok(self.plain_number(amount, is_integer)?.map(|amount| format!("-{amount}").into()));
        }
        if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'+') {
            return Ok(Some(text.into()));
        }
        let known_mark = self.decimal_mark.or(self.thousands_mark.map(other));
        if known_mark == Some('.') && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-')) {
            return Ok(Some(text.into()));
        }
        let mark = match (known_mark, evidence(text)) {
            (Some(mark), _) | (None, Evidence::Mark(mark)) => mark,
            (None, Evidence::None) => '.',
            (None, Evidence::Unsure('.')) if !self.doubts_point && !is_integer => '.',
            (None, Evidence::Unsure(',')) if !self.doubts_point && is_integer => '.',
            (None, Evidence::Unsure(mark)) => {
                let problem = format!("in '{text}', the '{mark}' can separate decimals or thousands");
                return Err(Problem::Ambiguous(format!("{problem}; set DECIMALSEP = '.' or ','")));
            }
        };
        let text = text.replace('\u{2212}', "-");
        let (whole, decimals) =
            text.split_once(mark).map_or((&text[..], None), |(whole, decimals)| (whole, Some(decimals)));
        let is_group_mark = |c: char| c == other(mark) || GROUP_MARKS.contains(&c) || Some(c) == self.thousands_mark;
        let groups: Vec<&str> = whole.split(is_group_mark).collect();
        let first = groups[0].trim_start_matches(['-', '+']);
        let is_grouped = (1..=3).contains(&first.len())
            && !first.starts_with('0')
            && groups[1..].iter().all(|group| group.len() == 3);
        let plain = groups.concat() + &decimals.map(|decimals| format!(".{decimals}")).unwrap_or_default();
        Ok((groups.len() == 1 || is_grouped).then_some(plain.into()))
    }
}

#[cfg(test)]
mod tests {
    use starling_driver::{CqlType, Value};

    use super::*;

    #[test]
    fn a_number_is_read_only_if_its_meaning_is_clear() {
        let (unknown, comma) = (Spelling::default(), Spelling { decimal_mark: Some(','), ..Spelling::default() });
        let semicolons = Spelling { doubts_point: true, ..Spelling::default() };
        for (spelling, text, expected) in [
            (&unknown, " 1.234 ", 1.234),
            (&unknown, "1,5", 1.5),
            (&unknown, "0,125", 0.125),
            (&unknown, "-1,234.5", -1234.5),
            (&unknown, "\u{2212}1\u{a0}234,5", -1234.5),
            (&unknown, "1.234.567", 1_234_567.0),
            (&unknown, "1,5E3", 1500.0),
            (&comma, "1.234", 1234.0),
            (&comma, "1,234", 1.234),
        ] {
            assert_eq!(spelling.field(text, &CqlType::Double), Ok(Value::Double(expected)), "{text}");
        }
        for (spelling, text) in [(&unknown, "1,234"), (&semicolons, "1,234"), (&semicolons, "1.234")] {
            assert!(matches!(spelling.field(text, &CqlType::Double), Err(Problem::Ambiguous(_))), "{text}");
        }
        for (spelling, text) in
            [(&comma, "1.5"), (&unknown, "1,2,3"), (&unknown, "12 34"), (&unknown, "1e999"), (&unknown, "5%")]
        {
            assert!(matches!(spelling.field(text, &CqlType::Double), Err(Problem::Invalid(_))), "{text}");
        }
        for (text, expected) in [("1,234", Some(1234.into())), ("12.0", Some(12.into())), ("N/A", Some(Value::Null))] {
            assert_eq!(unknown.field(text, &CqlType::Int).ok(), expected, "{text}");
        }
        for text in ["1.234", "1.000", "1.23E+11", "2147483648"] {
            assert!(unknown.field(text, &CqlType::Int).is_err(), "{text}");
        }
    }
}
