//! Statements that differ only in their values, comments, spacing or the length of a list have one fingerprint.

use starling_cql_lite::lexer::{Lexer, TokenKind};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A longer statement is shown cut off. Its fingerprint still covers all of it.
const TEXT_BYTES_MAX: usize = 1 << 10;
const WORDS_THAT_ARE_VALUES: [&str; 5] = ["true", "false", "null", "nan", "infinity"];

/// Calls `take` with each token of a valid statement, and whether a space precedes it. A value becomes `?`, and so does a list of
/// values after IN or in a collection.
fn normalise(text: &str, mut take: impl FnMut(&str, bool)) {
    use TokenKind as T;
    let mut lexer = Lexer::new(text);
    // The number of open brackets within the list that is being skipped.
    let (mut depth, mut end, mut previous) = (0_u32, 0, "");
    loop {
        let token = lexer.next_token();
        let part = text.get(token.start..token.end).unwrap_or_default();
        let is_spaced = std::mem::replace(&mut end, token.end) < token.start;
        let shown = match token.kind {
            T::Eof | T::Unterminated | T::InvalidCharacter => return,
            T::LeftParen | T::LeftBracket | T::LeftBrace if depth > 0 => {
                depth += 1;
                continue;
            }
            T::RightParen | T::RightBracket | T::RightBrace if depth > 0 => {
                depth -= 1;
                continue;
            }
            _ if depth > 0 => continue,
            T::LeftParen if !previous.eq_ignore_ascii_case("in") => part,
            T::LeftParen | T::LeftBracket | T::LeftBrace => {
                depth = 1;
                if part == "(" {
                    "(?)"
                } else if part == "[" {
                    "[?]"
                } else {
                    "{?}"
                }
            }
            T::String | T::DollarString | T::Integer | T::Float | T::Blob | T::Uuid | T::Duration => "?",
            T::Word if WORDS_THAT_ARE_VALUES.iter().any(|word| part.eq_ignore_ascii_case(word)) => "?",
            T::Semicolon if previous != "?" || text.get(end..).is_some_and(|rest| rest.trim().is_empty()) => continue,
            _ => part,
        };
        take(shown, is_spaced);
        previous = shown;
    }
}

/// `seed` tells apart equal texts that mean different tables.
pub(super) fn fingerprint(text: &str, seed: u64) -> u64 {
    let mut hash = seed;
    normalise(text, |part, _| hash = xxh3_64_with_seed(part.as_bytes(), hash));
    hash
}

/// The statement without its values.
pub(super) fn without_values(text: &str) -> String {
    let mut shown = String::new();
    normalise(text, |part, is_spaced| {
        if shown.len() <= TEXT_BYTES_MAX {
            shown.extend((is_spaced && !shown.is_empty()).then_some(' '));
            shown.push_str(part);
        }
    });
    if shown.len() > TEXT_BYTES_MAX {
        shown.truncate(shown.floor_char_boundary(TEXT_BYTES_MAX));
        shown.push_str("...");
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_comments_and_lengths_of_lists_do_not_count() {
        let first = "UPDATE t SET s = {'a': [1]}, b = true WHERE k IN (1, 2) AND c = 'secret';";
        let second = "UPDATE  t /* hidden */ SET s = {}, b = null\nWHERE k IN ((3)) AND c = $$x$$";
        assert_eq!(without_values(first), "UPDATE t SET s = {?}, b = ? WHERE k IN (?) AND c = ?");
        assert_eq!(without_values(second), without_values(first));
        assert_eq!(fingerprint(first, 1), fingerprint(second, 1));
        assert_ne!(fingerprint(first, 1), fingerprint(first, 2));
        assert_ne!(fingerprint(first, 1), fingerprint(&first.replace(" c ", " d "), 1));
    }

    #[test]
    fn a_long_statement_is_cut_off() {
        let text = format!("SELECT {} FROM t", vec!["\"é\""; 1_000].join(", "));
        assert!(without_values(&text).len() <= TEXT_BYTES_MAX + 3);
    }
}
