//! Finds where statements and commands end. A statement ends with a semicolon. A command also ends with its line.

use std::ops::Range;

use starling_cql_advice::comments::{Tokens, without_comments};
use starling_cql_lite::lexer::{Lexer, Token, TokenKind};
use starling_cql_lite::parser::{split_statements, syntax_error};

use crate::language::STATEMENT_WORDS;
use crate::{command, copy};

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

/// Whether a COPY without a semicolon ends before `rest`, which begins with the first token of a later line. Only the next item or
/// the data of FROM STDIN ends it, so that a COPY with a mistake in its options does not run without them.
fn ends_copy(statement: &str, rest: &str) -> bool {
    let mut lexer = Lexer::new(rest);
    let (first, second, third) = (lexer.next_token(), lexer.next_token(), lexer.next_token());
    // FORMAT and CREATE are also the names of options.
    let is_option = matches!(
        (first.kind, second.kind, third.kind),
        (TokenKind::Word, TokenKind::Eq, _) | (TokenKind::Comma, TokenKind::Word, TokenKind::Eq)
    );
    let goes_on = is_option || ["with", "and"].iter().any(|word| is_word(rest, first, word));
    let is_item = STATEMENT_WORDS.iter().any(|word| is_word(rest, first, word)) || command::is_command(rest);
    !goes_on && (is_item || copy::takes_data(statement)) && copy::is_whole(statement)
}

/// The first item of a text; `None` if it has only white space, comments and semicolons.
pub(super) fn first_item(text: &str) -> Option<Found> {
    let mut tokens = Tokens::new(text);
    let first = std::iter::repeat_with(|| tokens.next_token()).find(|token| token.kind != TokenKind::Semicolon)?;
    if first.kind == TokenKind::Eof {
        return None;
    }
    let is_command = command::is_command(&text[first.start..]);
    let is_describe = is_word(text, first, "describe") || is_word(text, first, "desc");
    let is_copy = is_word(text, first, "copy");
    if is_command && !is_describe && !is_copy {
        return Some(one_line(text, first.start));
    }
    let found = |last: Token, end, is_complete| Found { text: first.start..last.end, end, is_command, is_complete };
    let parses = |last: Token| {
        let text = &without_comments(&text[first.start..last.end]);
        syntax_error(text).is_none() || command::parse(text) == Ok(command::Command::ShowViews)
    };
    let (mut last, mut may_be_whole) = (first, true);
    loop {
        let token = tokens.next_token();
        let begins_line = || text[last.end..token.start].contains(['\n', '\r']);
        match token.kind {
            TokenKind::Eof => return Some(found(last, text.len(), is_describe && parses(last))),
            // Semicolons inside a batch or a transaction do not end it.
            TokenKind::Semicolon
                if may_be_whole || ["batch", "transaction", "commit"].iter().any(|word| is_word(text, last, word)) =>
            {
                if split_statements(&tokens.without_comments(first.start..token.end)).rest.is_none() {
                    return Some(found(last, token.end, true));
                }
                may_be_whole = false;
            }
            // DESCRIBE needs no semicolon, but can go on in the next line.
            _ if is_describe && begins_line() => {
                let is_statement = STATEMENT_WORDS.iter().any(|word| is_word(text, token, word));
                if is_statement || command::is_command(&text[token.start..]) && parses(last) {
                    return Some(found(last, last.end, true));
                }
            }
            _ if is_copy
                && begins_line()
                && ends_copy(&tokens.without_comments(first.start..last.end), &text[token.start..]) =>
            {
                return Some(found(last, last.end, true));
            }
            _ => {}
        }
        last = token;
    }
}

/// A command that ends with a semicolon, a comment or its line.
fn one_line(text: &str, start: usize) -> Found {
    let line = text[start..].split(['\n', '\r']).next().unwrap_or_default();
    let (mut tokens, mut length) = (Tokens::new(line), 0);
    loop {
        let token = tokens.next_token();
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
    fn a_hash_begins_a_comment() {
        let text = "#!/bin/sh\n  #it's; a\r\nSELECT '# b'; #c\nPAGING OFF # d;e\nSELECT #f;# g\n#";
        assert_eq!(items(text), ["SELECT '# b'", "PAGING OFF", "SELECT #f"]);
        let batch = "BEGIN BATCH # it's é\n#APPLY BATCH;\nINSERT 1; APPLY BATCH";
        assert_eq!(items(&format!("{batch}; EXIT")), [batch, "EXIT"]);
        assert_eq!(
            Vec::from_iter(without_comments(batch).split_whitespace()).join(" "),
            "BEGIN BATCH INSERT 1; APPLY BATCH"
        );
    }

    #[test]
    fn copy_ends_with_its_line_unless_it_goes_on() {
        let long = "COPY t (a,\nlist)\nTO 'a'\nWITH\nHEADER = true\nAND NULL = 'x'";
        let text = format!("COPY t TO 'a' WITH HEADER = true\nSAMPLE\n{long}\nSELECT 1;COPY t FROM STDIN\n1");
        assert_eq!(
            items(&text),
            ["COPY t TO 'a' WITH HEADER = true", "SAMPLE", long, "SELECT 1", "COPY t FROM STDIN", "1"]
        );
    }

    #[test]
    fn a_mistake_on_the_next_line_stays_a_part_of_copy() {
        for first in ["COPY t FROM 'a'", "COPY t TO STDOUT WITH HEADER = true", "COPY t FROM STDIN"] {
            for second in ["HEADER=true", ", DELIMITER='|'", "FORMAT = 'csv'", "CREATE = true"] {
                let copy = format!("{first}\n  {second}");
                assert_eq!(items(&format!("{copy};\nEXIT")), [copy.as_str(), "EXIT"]);
            }
        }
        assert_eq!(items("COPY t TO 'a'\nWIHT HEADER = true;"), ["COPY t TO 'a'\nWIHT HEADER = true"]);
        assert_eq!(items("COPY t TO 'a'\nFORMAT csv"), ["COPY t TO 'a'", "FORMAT csv"]);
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
