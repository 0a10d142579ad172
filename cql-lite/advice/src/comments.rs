//! CQL has no comments with `#`, but people write them, so the shell and the console leave them out.

use std::ops::Range;

use starling_cql_lite::lexer::{Lexer, Token, TokenKind};

/// The tokens of a text, without its comments that begin with `#`.
pub struct Tokens<'a> {
    text: &'a str,
    /// The offset at which the lexer has begun.
    start: usize,
    lexer: Lexer<'a>,
    /// Whether a token has been read since the last semicolon.
    is_inside: bool,
    /// Whether the last statement is a CONSISTENCY command, and its line has not ended. It has no semicolon to hide.
    is_command: bool,
    /// The end of the last token.
    end: usize,
    comments: Vec<Range<usize>>,
}

impl<'a> Tokens<'a> {
    /// Starts at the beginning of the text.
    pub fn new(text: &'a str) -> Self {
        Tokens {
            text,
            start: 0,
            lexer: Lexer::new(text),
            is_inside: false,
            is_command: false,
            end: 0,
            comments: Vec::new(),
        }
    }

    /// The next token, with its offsets in the whole text.
    pub fn next_token(&mut self) -> Token {
        loop {
            let mut token = self.lexer.next_token();
            (token.start, token.end) = (self.start + token.start, self.start + token.end);
            if self.is_command && self.text[self.end..token.start].contains(['\n', '\r']) {
                (self.is_command, self.is_inside) = (false, false);
            }
            let Some(length) = self.comment_at(token.start) else {
                if !self.is_inside {
                    self.is_command = self.text[token.start..token.end].eq_ignore_ascii_case("consistency");
                }
                self.end = token.end;
                self.is_inside = token.kind != TokenKind::Semicolon;
                return token;
            };
            self.start = token.start + length;
            self.lexer = Lexer::new(&self.text[self.start..]);
            self.comments.push(token.start..self.start);
        }
    }

    /// The length of the comment that begins here. In `color = #fff;`, the `#` is a mistake that must not hide the semicolon.
    fn comment_at(&self, at: usize) -> Option<usize> {
        let (before, rest) = self.text.split_at(at);
        let comment = rest.strip_prefix('#')?.split(['\n', '\r']).next()?;
        let begins_line = before.trim_end_matches([' ', '\t']).ends_with(['\n', '\r']);
        let stands_alone = comment.chars().next().is_none_or(|next| next.is_whitespace() || next == '#');
        (!self.is_inside || self.is_command || begins_line || stands_alone).then_some(comment.len() + 1)
    }

    /// A part of the text that has been read, with spaces for these comments.
    pub fn without_comments(&self, part: Range<usize>) -> String {
        let mut text = self.text[part.clone()].to_owned();
        for comment in self.comments.iter().filter(|comment| part.contains(&comment.start)) {
            text.replace_range(comment.start - part.start..comment.end - part.start, &" ".repeat(comment.len()));
        }
        text
    }
}

/// A statement or a script, with spaces for its comments that begin with `#`.
pub fn without_comments(text: &str) -> String {
    let mut tokens = Tokens::new(text);
    if text.contains('#') {
        while tokens.next_token().kind != TokenKind::Eof {}
    }
    tokens.without_comments(0..text.len())
}
