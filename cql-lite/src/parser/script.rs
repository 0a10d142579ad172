//! Splits scripts into statements.

use crate::lexer::{Lexer, Token, TokenKind};

/// The statements of a script.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script<'a> {
    /// The statements that end in a semicolon, without the semicolon. Empty ones are left out.
    pub statements: Vec<ScriptStatement<'a>>,
    /// The text after the last semicolon, unless it is only white space and comments: a statement that is incomplete or
    /// lacks its semicolon.
    pub rest: Option<ScriptStatement<'a>>,
}

/// One statement of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScriptStatement<'a> {
    /// The statement's text, from its first token to its last.
    pub text: &'a str,
    /// Offset of the statement in the script, in bytes.
    pub offset: usize,
}

/// Splits a script at the semicolons that end statements; those in strings, quoted names, comments, batches and transactions do not.
/// The statements need not be valid.
pub fn split_statements(script: &str) -> Script<'_> {
    let mut lexer = Lexer::new(script);
    let mut found = Script::default();
    let mut current: Option<Current> = None;
    loop {
        let token = lexer.next_token();
        if token.kind == TokenKind::Eof {
            break;
        }
        let text = script.get(token.start..token.end).unwrap_or_default();
        match &mut current {
            Some(statement) if token.kind == TokenKind::Semicolon && statement.is_ended_by_semicolon() => {
                found.statements.push(statement.text_in(script));
                current = None;
            }
            Some(statement) => statement.push(token, text),
            None if token.kind == TokenKind::Semicolon => {}
            None => current = Some(Current::new(token, text)),
        }
    }
    found.rest = current.map(|statement| statement.text_in(script));
    found
}

/// The statement being read.
struct Current {
    start: usize,
    end: usize,
    place: Place,
}

/// Where the last token stands, as far as that decides whether a semicolon ends the statement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Start,
    /// After BEGIN, and perhaps UNLOGGED or COUNTER.
    Begin,
    Batch,
    Apply,
    /// Right after BEGIN TRANSACTION. A semicolon here is a habit from SQL, and ends the statement, so that the user gets advice.
    Opening,
    Transaction,
    /// After a dot in a transaction, where COMMIT is a name.
    Dot,
    Commit,
    Other,
}

impl Current {
    fn new(token: Token, text: &str) -> Self {
        let mut current = Self { start: token.start, end: token.end, place: Place::Start };
        current.push(token, text);
        current
    }

    fn push(&mut self, token: Token, text: &str) {
        self.end = token.end;
        let is = |word| is_word(token, text, word);
        self.place = match self.place {
            Place::Start if is("explain") => Place::Start,
            Place::Start if is("begin") => Place::Begin,
            Place::Begin if is("unlogged") || is("counter") => Place::Begin,
            Place::Begin if is("batch") => Place::Batch,
            Place::Begin if is("transaction") => Place::Opening,
            Place::Start | Place::Begin | Place::Other => Place::Other,
            Place::Apply if is("batch") => Place::Other,
            Place::Batch | Place::Apply if is("apply") => Place::Apply,
            Place::Batch | Place::Apply => Place::Batch,
            Place::Commit if is("transaction") => Place::Other,
            Place::Opening | Place::Transaction | Place::Commit if is("commit") => Place::Commit,
            _ if token.kind == TokenKind::Dot => Place::Dot,
            Place::Opening | Place::Transaction | Place::Dot | Place::Commit => Place::Transaction,
        };
    }

    fn is_ended_by_semicolon(&self) -> bool {
        !matches!(self.place, Place::Batch | Place::Apply | Place::Transaction | Place::Dot)
    }

    fn text_in<'a>(&self, script: &'a str) -> ScriptStatement<'a> {
        ScriptStatement { text: script.get(self.start..self.end).unwrap_or_default(), offset: self.start }
    }
}

fn is_word(token: Token, text: &str, word: &str) -> bool {
    token.kind == TokenKind::Word && text.eq_ignore_ascii_case(word)
}
