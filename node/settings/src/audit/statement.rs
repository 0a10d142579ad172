//! What a statement is, and its text without values and passwords.

use std::borrow::Cow;
use std::iter;

use starling_cql_lite::lexer::{Lexer, TokenKind};

use super::Category;

/// What schema and roles consist of, as statements name it.
const OBJECTS: [&str; 13] = [
    "KEYSPACE",
    "SCHEMA",
    "TABLE",
    "COLUMNFAMILY",
    "TYPE",
    "INDEX",
    "VIEW",
    "FUNCTION",
    "AGGREGATE",
    "TRIGGER",
    "ROLE",
    "USER",
    "IDENTITY",
];
/// Those of them that roles are about.
const OF_ROLES: [&str; 3] = ["ROLE", "USER", "IDENTITY"];
/// Number of words at most before the object, as in `CREATE OR REPLACE FUNCTION`.
const WORDS_BEFORE_OBJECT_MAX: usize = 4;

/// Category and name of a statement, such as `CREATE_TABLE`, by its first words.
pub fn kind(text: &str) -> (Category, String) {
    let mut words = words(text);
    let verb = words.next().unwrap_or_default();
    let category = match verb.as_str() {
        "CREATE" | "ALTER" | "DROP" | "ADD" => {
            let object = words.take(WORDS_BEFORE_OBJECT_MAX).find(|word| OBJECTS.contains(&word.as_str()));
            let Some(object) = object else { return (Category::Other, verb) };
            let category = if OF_ROLES.contains(&object.as_str()) { Category::Dcl } else { Category::Ddl };
            return (category, format!("{verb}_{object}"));
        }
        "GRANT" | "REVOKE" | "LIST" => Category::Dcl,
        "TRUNCATE" => Category::Ddl,
        "INSERT" | "UPDATE" | "DELETE" => Category::Dml,
        "BEGIN" => return (Category::Dml, "BATCH".into()),
        "SELECT" => Category::Query,
        _ => Category::Other,
    };
    (category, verb)
}

fn words(text: &str) -> impl Iterator<Item = String> {
    let mut lexer = Lexer::new(text);
    iter::from_fn(move || {
        let token = lexer.next_token();
        let word = (token.kind == TokenKind::Word).then(|| text.get(token.start..token.end))?;
        word.map(str::to_ascii_uppercase)
    })
}

/// The text with `?` in place of passwords.
pub fn without_passwords(text: &str) -> Cow<'_, str> {
    if sets_password(&kind(text).1) { Cow::Owned(replaced(text, true)) } else { Cow::Borrowed(text) }
}

/// The text with `?` in place of users' data and passwords; that of schema and roles stays.
pub fn without_values(text: &str) -> Cow<'_, str> {
    let (category, name) = kind(text);
    match category {
        Category::Ddl | Category::Dcl if !sets_password(&name) => Cow::Borrowed(text),
        _ => Cow::Owned(replaced(text, category == Category::Dcl)),
    }
}

fn sets_password(name: &str) -> bool {
    ["CREATE_ROLE", "ALTER_ROLE", "CREATE_USER", "ALTER_USER"].contains(&name)
}

/// Puts `?` in place of all literals, or only of those after the word WITH. What does not end counts as one.
fn replaced(text: &str, only_after_with: bool) -> String {
    let mut lexer = Lexer::new(text);
    let (mut shown, mut end, mut replaces) = (String::new(), 0, !only_after_with);
    loop {
        let token = lexer.next_token();
        if token.start > end && !shown.is_empty() {
            // Comments may say anything, and are left out.
            shown.push(' ');
        }
        end = token.end;
        let part = text.get(token.start..token.end).unwrap_or_default();
        match token.kind {
            TokenKind::Eof => return shown.trim_end().to_owned(),
            TokenKind::Unterminated | TokenKind::InvalidCharacter => return shown + "?",
            TokenKind::String
            | TokenKind::DollarString
            | TokenKind::Integer
            | TokenKind::Float
            | TokenKind::Blob
            | TokenKind::Uuid
            | TokenKind::Duration
                if replaces =>
            {
                shown.push('?');
            }
            _ => shown.push_str(part),
        }
        replaces |= part.eq_ignore_ascii_case("with");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_have_a_kind() {
        for (text, category, name) in [
            ("create table t (a int PRIMARY KEY)", Category::Ddl, "CREATE_TABLE"),
            ("CREATE OR REPLACE FUNCTION f", Category::Ddl, "CREATE_FUNCTION"),
            ("/* c */ drop materialized view v", Category::Ddl, "DROP_VIEW"),
            ("ALTER ROLE a WITH SUPERUSER = true", Category::Dcl, "ALTER_ROLE"),
            ("GRANT SELECT ON t TO a", Category::Dcl, "GRANT"),
            ("ADD IDENTITY 'x' TO ROLE 'a'", Category::Dcl, "ADD_IDENTITY"),
            ("TRUNCATE t", Category::Ddl, "TRUNCATE"),
            ("SELECT * FROM t", Category::Query, "SELECT"),
            ("BEGIN UNLOGGED BATCH APPLY BATCH", Category::Dml, "BATCH"),
            ("USE k", Category::Other, "USE"),
            ("CREATE", Category::Other, "CREATE"),
            ("", Category::Other, ""),
        ] {
            assert_eq!(kind(text), (category, name.to_owned()), "{text}");
        }
    }

    #[test]
    fn values_and_passwords_are_left_out() {
        for (text, shown) in [
            ("INSERT INTO t (a, b) VALUES (1, 'x''y') -- it's 7", "INSERT INTO t (a, b) VALUES (?, ?)"),
            ("SELECT * FROM t WHERE a = -1.5e3 AND b=0xff", "SELECT * FROM t WHERE a = -? AND b=?"),
            ("SELECT * FROM t WHERE a = 'x", "SELECT * FROM t WHERE a = ?"),
            ("SELECT $$x$$", "SELECT ?"),
            ("CREATE TABLE t (a int) WITH comment = 'x'", "CREATE TABLE t (a int) WITH comment = 'x'"),
            (
                "CREATE ROLE 'ann' WITH PASSWORD = 'x' AND LOGIN = true",
                "CREATE ROLE 'ann' WITH PASSWORD = ? AND LOGIN = true",
            ),
            ("alter user ann with hashed password 'x'", "alter user ann with hashed password ?"),
            ("CREATE ROLE ann WITH PASWORD = 'x'", "CREATE ROLE ann WITH PASWORD = ?"),
            ("CREAT ROLE ann WITH PASSWORD = 'x'", "CREAT ROLE ann WITH PASSWORD = ?"),
        ] {
            assert_eq!(without_values(text), shown);
        }
        assert_eq!(without_passwords("SELECT 'x'"), "SELECT 'x'");
        assert_eq!(without_passwords("CREATE USER ann WITH PASSWORD 'x"), "CREATE USER ann WITH PASSWORD ?");
    }
}
