//! The syntax of COPY.

use starling_cql_lite::lexer::TokenKind;

use crate::error_text::Failure;
use crate::language::suggest::Mistake;
use crate::language::{Word, qualified_name, words};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CopyStatement {
    /// The keyspace and the table; `None` asks for a proposal.
    pub table: Option<(Option<String>, String)>,
    pub columns: Option<Vec<String>>,
    pub is_import: bool,
    /// `None` is standard input or output.
    pub path: Option<String>,
    /// The names are in lower case. An option for one column has a name such as `decimalsep(price)`.
    pub options: Vec<(String, String)>,
}

/// Whether data follows the statement, even if the statement has a mistake.
pub(super) fn reads_stdin(text: &str) -> bool {
    words(text).windows(2).any(|pair| pair[0].is("from") && pair[1].is("stdin"))
}

struct Parser<'a> {
    rest: &'a [Word<'a>],
    length: usize,
}

impl<'a> Parser<'a> {
    /// Takes the next word if `read` accepts it.
    fn next<T>(&mut self, expected: &str, read: impl Fn(&Word<'a>) -> Option<T>) -> Result<T, Failure> {
        let value = self.rest.first().and_then(read).ok_or_else(|| self.expected(expected))?;
        self.rest = &self.rest[1..];
        Ok(value)
    }

    fn accept(&mut self, text: &str) -> bool {
        self.next("", |word| word.text.eq_ignore_ascii_case(text).then_some(())).is_ok()
    }

    fn expected(&self, what: &str) -> Failure {
        let offset = self.rest.first().map_or(self.length, |word| word.start);
        Failure {
            message: format!("COPY expects {what} here; see HELP COPY"),
            mistake: Some(Mistake { offset, meant: None }),
            advice: None,
        }
    }

    fn option(&mut self) -> Result<(String, String), Failure> {
        use TokenKind as K;
        let mut name = self.next("the name of an option", Word::name)?;
        if self.accept("(") {
            name = format!("{name}({})", self.next("a column", Word::name)?);
            self.next(")", |word| (word.kind == K::RightParen).then_some(()))?;
        }
        self.next("=", |word| (word.kind == K::Eq).then_some(()))?;
        let sign = if self.accept("-") { "-" } else { "" };
        let is_value =
            |word: &Word<'_>| matches!(word.kind, K::Word | K::String | K::DollarString | K::Integer | K::Float);
        Ok((name, self.next("a value", |word| is_value(word).then(|| format!("{sign}{}", word.unquoted())))?))
    }
}

impl CopyStatement {
    pub fn parse(text: &str) -> Result<CopyStatement, Failure> {
        let words = words(text);
        let mut parser = Parser { rest: words.get(1..).unwrap_or_default(), length: text.len() };
        let mut statement = CopyStatement::default();
        if !parser.rest.first().is_some_and(|word| word.is("from")) {
            let (keyspace, name, count) = qualified_name(parser.rest).ok_or_else(|| parser.expected("a table"))?;
            (statement.table, parser.rest) = (Some((keyspace, name)), &parser.rest[count..]);
        }
        if parser.accept("(") {
            let columns = statement.columns.insert(vec![parser.next("a column", Word::name)?]);
            while !parser.accept(")") {
                parser.next("a comma or )", |word| (word.kind == TokenKind::Comma).then_some(()))?;
                columns.push(parser.next("a column", Word::name)?);
            }
        }
        statement.is_import =
            parser.next("FROM or TO", |word| word.is_any(&["from", "to"]).then(|| word.is("from")))?;
        let standard = if statement.is_import { "STDIN" } else { "STDOUT" };
        if !parser.accept(standard) {
            let expected = format!("{standard}, or a file's name in single quotes,");
            statement.path =
                Some(parser.next(&expected, |word| (word.kind == TokenKind::String).then(|| word.unquoted()))?);
        }
        while !parser.rest.is_empty() {
            let keyword = if statement.options.is_empty() { "WITH" } else { "AND" };
            parser.next(keyword, |word| word.is(keyword).then_some(()))?;
            statement.options.push(parser.option()?);
        }
        Ok(statement)
    }
}

#[test]
fn statements_are_parsed_or_their_mistake_is_shown() {
    let parsed = CopyStatement::parse("copy Ks.\"T\" (a, \"B\") from 'it''s' with HEADER = true and maxrows = -1");
    let expected = CopyStatement {
        table: Some((Some("ks".to_owned()), "T".to_owned())),
        columns: Some(vec!["a".to_owned(), "B".to_owned()]),
        is_import: true,
        path: Some("it's".to_owned()),
        options: vec![("header".to_owned(), "true".to_owned()), ("maxrows".to_owned(), "-1".to_owned())],
    };
    assert_eq!(parsed.ok(), Some(expected));
    for (text, offset) in
        [("COPY", 4), ("COPY t TO STDIN", 10), ("COPY t FROM a.csv", 12), ("COPY t TO 'a' WITH b", 20)]
    {
        let mistake = CopyStatement::parse(text).err().and_then(|failure| failure.mistake);
        assert_eq!(mistake.map(|mistake| mistake.offset), Some(offset), "{text}");
    }
}
