//! The words of a statement, and the names among them.

use starling_cql_lite::lexer::keyword::needs_quotes;
use starling_cql_lite::lexer::{Lexer, TokenKind};

/// The first words of CQL's statements, other than DESCRIBE.
pub const STATEMENT_WORDS: &[&str] = &[
    "ADD", "ALTER", "ATTACH", "BEGIN", "CREATE", "DELETE", "DETACH", "DROP", "EXPLAIN", "GRANT", "INSERT", "LIST",
    "REVOKE", "SELECT", "TRUNCATE", "UPDATE", "USE",
];

/// A token with its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Word<'a> {
    /// The kind of the token.
    pub kind: TokenKind,
    /// The token as it is written.
    pub text: &'a str,
    /// Its offset in the whole text, in bytes.
    pub start: usize,
}

/// All tokens of a text.
pub fn words(text: &str) -> Vec<Word<'_>> {
    let mut lexer = Lexer::new(text);
    let tokens = std::iter::repeat_with(|| lexer.next_token()).take_while(|token| token.kind != TokenKind::Eof);
    tokens.map(|token| Word { kind: token.kind, text: &text[token.start..token.end], start: token.start }).collect()
}

impl Word<'_> {
    /// Whether it is this keyword.
    pub fn is(&self, keyword: &str) -> bool {
        self.kind == TokenKind::Word && self.text.eq_ignore_ascii_case(keyword)
    }

    /// Whether it is one of these keywords.
    pub fn is_any(&self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is(keyword))
    }

    /// The name that it stands for: in lower case, unless it is quoted.
    pub fn name(&self) -> Option<String> {
        match self.kind {
            TokenKind::Word => Some(self.text.to_ascii_lowercase()),
            TokenKind::QuotedName => Some(self.unquoted()),
            _ => None,
        }
    }

    /// The text without its quotes.
    pub fn unquoted(&self) -> String {
        let inner = |width: usize| &self.text[width..self.text.len() - width];
        match self.kind {
            TokenKind::QuotedName => inner(1).replace("\"\"", "\""),
            TokenKind::String => inner(1).replace("''", "'"),
            TokenKind::DollarString => inner(2).to_owned(),
            _ => self.text.to_owned(),
        }
    }
}

/// A name as it is written in a statement.
pub fn quoted(name: &str) -> String {
    if needs_quotes(name) { format!("\"{}\"", name.replace('"', "\"\"")) } else { name.to_owned() }
}

/// Reads `name` or `keyspace.name` from the start of the words. Also returns how many words that took.
pub fn qualified_name(words: &[Word<'_>]) -> Option<(Option<String>, String, usize)> {
    match words {
        [keyspace, dot, name, ..] if dot.kind == TokenKind::Dot => Some((Some(keyspace.name()?), name.name()?, 3)),
        [name, ..] => Some((None, name.name()?, 1)),
        [] => None,
    }
}

/// The words after which a table is named.
pub const BEFORE_TABLE: &[&str] =
    &["from", "into", "update", "table", "columnfamily", "truncate", "on", "copy", "like"];

/// The keyspace and the table that a statement is about. In a batch, that is the table which is named last before the word
/// at `position`.
pub fn table_of(words: &[Word<'_>], position: usize) -> Option<(Option<String>, String)> {
    let is_table = |at: &usize| words[at - 1].is_any(BEFORE_TABLE) && !words[*at].is_any(&["table", "if"]);
    let position = position.clamp(1, words.len().max(1));
    // SELECT and DELETE name their columns before their table.
    let verb =
        words[..position.min(words.len())].iter().rposition(|word| word.is_any(STATEMENT_WORDS) && !word.is("list"));
    let at = (verb.unwrap_or(0) + 1..words.len()).find(is_table).or_else(|| (1..position).find(is_table))?;
    qualified_name(&words[at..]).map(|(keyspace, table, _)| (keyspace, table))
}
