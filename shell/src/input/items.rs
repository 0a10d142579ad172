//! Finds where statements and commands end. A statement ends with a semicolon. A command also ends with its line.

use std::ops::Range;

use starling_cql_lite::lexer::{Lexer, Token, TokenKind};
use starling_cql_lite::parser::{split_statements, syntax_error};

use crate::command;
use crate::language::STATEMENT_WORDS;

/// The first statement or command of a text.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// From its first token to its last, without the semicolon.
    pub text: Range<usize>,
    /// Where the rest of the text begins.
    pub end: usize,
    pub is_command: bool,
    /// Whether its end is certain, whatever follows the text.
    pub is_complete: bool,
}

fn is_word(text: &str, token: Token, word: &str) -> bool {
    token.kind == TokenKind::Word && text[token.start..token.end].eq_ignore_ascii_case(word)
}

/// The first item of a text; `None` if it has only white space, comments and semicolons.
pub(super) fn first_item(text: &str) -> Option<Found> {
    let mut lexer = Lexer::new(text);
    let first = std::iter::repeat_with(|| lexer.next_token()).find(|token| token.kind != TokenKind::Semicolon)?;
    if first.kind == TokenKind::Eof {
        return None;
    }
    let is_command = command::is_command(&text[first.start..]);
    let is_describe = is_word(text, first, "describe") || is_word(text, first, "desc");
    if is_command && !is_describe && !is_word(text, first, "copy") {
        return Some(one_line(text, first.start));
    }
    let found = |last: Token, end, is_complete| Found { text: first.start..last.end, end, is_command, is_complete };
    let parses = |last: Token| {
        let text = &text[first.start..last.end];
        syntax_error(text).is_none() || command::parse(text) == Ok(command::Command::ShowViews)
    };
    let (mut last, mut may_be_whole) = (first, true);
    loop {
        let token = lexer.next_token();
        match token.kind {
            TokenKind::Eof => return Some(found(last, text.len(), is_describe && parses(last))),
            // Semicolons inside a batch or a transaction do not end it.
            TokenKind::Semicolon
                if may_be_whole || ["batch", "transaction", "commit"].iter().any(|word| is_word(text, last, word)) =>
            {
                if split_statements(&text[first.start..token.end]).rest.is_none() {
                    return Some(found(last, token.end, true));
                }
                may_be_whole = false;
            }
            // DESCRIBE needs no semicolon, but can go on in the next line.
            _ if is_describe && text[last.end..token.start].contains(['\n', '\r']) => {
                let is_statement = STATEMENT_WORDS.iter().any(|word| is_word(text, token, word));
                if is_statement || command::is_command(&text[token.start..]) && parses(last) {
                    return Some(found(last, last.end, true));
                }
            }
            _ => {}
        }
        last = token;
    }
}

/// A command that ends with a semicolon, a comment or its line.
fn one_line(text: &str, start: usize) -> Found {
    let line = text[start..].split(['\n', '\r']).next().unwrap_or_default();
    let (mut lexer, mut length) = (Lexer::new(line), 0);
    loop {
        let token = lexer.next_token();
        let opens_comment = token.kind == TokenKind::Unterminated && line[token.start..].starts_with("/*");
        if opens_comment || matches!(token.kind, TokenKind::Eof | TokenKind::Semicolon) {
            return Found { text: start..start + length, end: start + length, is_command: true, is_complete: true };
        }
        length = token.end;
    }
}

/// Whether a text that was typed at the prompt can be run as it is.
pub(crate) fn is_complete(mut text: &str) -> bool {
    while let Some(found) = first_item(text) {
        if !found.is_complete {
            return false;
        }
        text = &text[found.end..];
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(mut text: &str) -> Vec<&str> {
        let mut items = Vec::new();
        while let Some(found) = first_item(text) {
            items.push(&text[found.text]);
            text = &text[found.end..];
        }
        items
    }

    #[test]
    fn statements_end_in_semicolons_and_commands_with_their_line() {
        let batch = "BEGIN BATCH INSERT 1; INSERT 2; APPLY BATCH";
        let text = format!("SELECT ';' FROM a; consistency quorum\n{batch};\n-- a comment\nHELP;\\d t\rSELECT\n 2");
        assert_eq!(items(&text), ["SELECT ';' FROM a", "consistency quorum", batch, "HELP", "\\d t", "SELECT\n 2"]);
        assert_eq!(items(" ;; -- nothing\n"), [""; 0]);
        assert_eq!(items("HELP it's\nEXIT"), ["HELP it's", "EXIT"]);
    }

    #[test]
    fn a_comment_may_follow_a_command() {
        let text = "PAGING OFF -- it's a; b\r\nEXPAND ON // c\nSHOW HOST /* d\n e */ SOURCE 'a--b;' /* f */;";
        assert_eq!(items(text), ["PAGING OFF", "EXPAND ON", "SHOW HOST", "SOURCE 'a--b;'"]);
    }

    #[test]
    fn describe_and_copy_can_take_several_lines() {
        let text = "DESC TABLES\nDESCRIBE TABLE\n  history\n WITH INTERNALS;DESC KEYSPACE\nSELECT 1;COPY t\nTO STDOUT;";
        let table = "DESCRIBE TABLE\n  history\n WITH INTERNALS";
        assert_eq!(items(text), ["DESC TABLES", table, "DESC KEYSPACE", "SELECT 1", "COPY t\nTO STDOUT"]);
        for complete in ["", "DESC TABLES", "exit", "SELECT 1; HELP"] {
            assert!(is_complete(complete), "{complete}");
        }
        for incomplete in ["DESC TABLE", "COPY t TO 'a'", "SELECT ';", "BEGIN BATCH INSERT;", "/* a"] {
            assert!(!is_complete(incomplete), "{incomplete}");
        }
    }
}
