//! Finds the word of a refused statement that is wrong, and the word that was probably meant.

use crate::grammar::Beginning;
use crate::names::Schema;
use crate::{Word, quoted, table_of, words};

/// The parser runs once for each keyword, so longer statements get no suggestion.
const STATEMENT_BYTES_MAX: usize = 64 << 10;

/// The wrong word of a statement.
#[derive(Debug, PartialEq, Eq)]
pub struct Mistake {
    /// The offset of the wrong word in the statement, in bytes.
    pub offset: usize,
    /// The word that was probably meant.
    pub meant: Option<String>,
}

/// The candidate that a typing error would most easily turn into `typed`.
pub fn nearest<'a>(typed: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let (typed, edits_max) = (typed.to_lowercase(), (typed.chars().count() / 3).clamp(1, 3));
    let distances = candidates.into_iter().map(|each| (strsim::osa_distance(&typed, &each.to_lowercase()), each));
    distances.filter(|(edits, _)| *edits <= edits_max && *edits < typed.len()).min().map(|(_, candidate)| candidate)
}

/// Looks for a mistyped keyword at the offset of a syntax error, or in the word before it. `commands` are further words
/// that can begin the input.
pub fn for_syntax_error(statement: &str, offset: usize, commands: &[&'static str]) -> Mistake {
    let words = if statement.len() <= STATEMENT_BYTES_MAX { words(statement) } else { Vec::new() };
    let at = words.iter().take_while(|word| word.start <= offset).count();
    let mistyped = |at: usize| {
        let (word, previous) = (words[at], at.checked_sub(1).map_or("", |before| words[before].text));
        let mut keywords = Beginning(&statement[..word.start]).keywords(previous);
        keywords.extend(commands.iter().filter(|_| at == 0));
        let firsts: Vec<&str> = keywords.iter().filter_map(|phrase| phrase.split(' ').next()).collect();
        let meant = nearest(word.text, firsts).filter(|meant| word.name().is_some() && !word.is(meant))?;
        Some(Mistake { offset: word.start, meant: Some(meant.to_owned()) })
    };
    (at.saturating_sub(2)..at).rev().find_map(mistyped).unwrap_or(Mistake { offset, meant: None })
}

/// The kind of name that the server has reported as unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// The name of a keyspace.
    Keyspace,
    /// The name of a table.
    Table,
    /// The name of a column.
    Column,
}

impl Missing {
    /// `None` if the message is not about an unknown name.
    pub fn in_message(message: &str) -> Option<Missing> {
        let message = message.to_lowercase();
        let is_missing = ["not exist", "n't exist", "not found"].iter().any(|words| message.contains(words));
        match message.split(' ').next() {
            _ if message.contains("undefined column") || message.contains("unknown identifier") => {
                Some(Missing::Column)
            }
            Some("keyspace") if is_missing => Some(Missing::Keyspace),
            Some("unconfigured") => Some(Missing::Table),
            _ => is_missing.then_some(Missing::Table),
        }
    }
}

/// Looks for the name that the server's message is about.
pub fn for_unknown_name(statement: &str, message: &str, schema: &Schema, current: Option<&str>) -> Option<Mistake> {
    let (words, missing) = (words(statement), Missing::in_message(message)?);
    let mentioned: Vec<&str> = message.split([' ', '\'', '"', '.', ',']).collect();
    let mistake = |(at, word): (usize, &Word<'_>)| {
        let name = word.name().filter(|name| mentioned.contains(&name.as_str()))?;
        let is_qualifier = words.get(at + 1).is_some_and(|next| next.text == ".");
        let previous = words[..at].last()?;
        let known: Vec<&String> = match missing {
            Missing::Keyspace | Missing::Table if is_qualifier || previous.is_any(&["use", "keyspace"]) => {
                schema.keyspaces.keys().collect()
            }
            Missing::Table
                if previous.text == "." || previous.is_any(crate::BEFORE_TABLE) || previous.is("view") || at == 1 =>
            {
                let qualifier = words[..at - 1].last().filter(|_| previous.text == ".").and_then(Word::name);
                schema.keyspaces.get(qualifier.as_deref().or(current)?)?.tables.keys().collect()
            }
            Missing::Column
                if mentioned
                    .windows(2)
                    .any(|pair| pair[1] == name && ["name", "identifier", ""].contains(&pair[0])) =>
            {
                let (keyspace, table) = table_of(&words, at)?;
                schema.columns(keyspace.as_deref().or(current), &table)?.iter().collect()
            }
            _ => return None,
        };
        let meant = nearest(&name, known.iter().map(|name| name.as_str())).map(quoted);
        (!known.contains(&&name)).then_some(Mistake { offset: word.start, meant })
    };
    words.iter().enumerate().find_map(mistake)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Schema {
        let mut schema = Schema::default();
        let columns = ["customer", "Total", "number"].map(str::to_owned).to_vec();
        schema.keyspace("shop".to_owned()).tables.insert("orders".to_owned(), columns);
        schema
    }

    fn shown(statement: &str, mistake: Option<Mistake>) -> String {
        let Some(Mistake { offset, meant }) = mistake else { return String::new() };
        format!("{} {}", words(&statement[offset..])[0].text, meant.unwrap_or_default())
    }

    #[test]
    fn a_mistyped_keyword_is_found() {
        for (statement, wrong, expected) in [
            ("SELECT * FORM t", "FORM", "FORM FROM"),
            ("selct 1", "selct", "selct SELECT"),
            ("SELECT * FROM t WEHRE a = 1", "WEHRE", "WEHRE WHERE"),
            ("CONSISTENY ONE", "CONS", "CONSISTENY CONSISTENCY"),
            ("SELECT * FROM t banana", "banana", "banana "),
        ] {
            let mistake = for_syntax_error(statement, statement.find(wrong).unwrap_or_default(), &["CONSISTENCY"]);
            assert_eq!(shown(statement, Some(mistake)), expected);
        }
    }

    #[test]
    fn a_mistyped_name_is_found() {
        for (statement, message, expected) in [
            ("SELECT custmer FROM orders", "Undefined column name custmer in table shop.orders", "custmer customer"),
            ("SELECT number, total FROM orders", "Undefined column name total in table shop.orders", "total \"Total\""),
            ("SELECT xyz FROM orders", "Undefined column name xyz in table shop.orders", "xyz "),
            ("SELECT * FROM shop.ordres", "table ordres does not exist", "ordres orders"),
            ("DROP TABLE ordr", "Table 'shop.ordr' doesn't exist", "ordr "),
            ("SELECT * FROM shpo.orders", "keyspace shpo does not exist", "shpo shop"),
            ("USE shops", "Keyspace 'shops' does not exist", "shops shop"),
            ("SELECT * FROM orders", "Cannot execute this query", ""),
        ] {
            assert_eq!(shown(statement, for_unknown_name(statement, message, &example(), Some("shop"))), expected);
        }
    }
}
