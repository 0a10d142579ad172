//! The parser: turns CQL text into the syntax tree, by recursive descent.

mod access;
mod assignment;
mod constant;
mod constraint;
mod cursor;
mod data;
mod describe;
mod error;
mod function;
mod name;
mod object;
mod permission;
mod property;
mod relation;
mod schema;
mod script;
mod select;
mod selector;
mod service_level;
mod statement;
mod term;
mod transaction;
mod type_name;

pub use cursor::{MAX_NESTING, MAX_TOKENS};
pub use error::SyntaxError;
pub use script::{Script, ScriptStatement, split_statements};

use crate::ast::ParsedStatement;
use crate::ast::service_level::LevelStatement;
use crate::ast::transaction::Transaction;
use cursor::Parser;

/// Parses one statement; semicolons at its end are allowed.
///
/// The stack and the size of the tree are limited for any text ([`MAX_NESTING`], [`MAX_TOKENS`]), but the caller has to
/// limit the length of the text.
///
/// # Errors
/// The text is not a valid statement, or exceeds a limit.
pub fn parse_statement(text: &str) -> Result<ParsedStatement, SyntaxError> {
    Parser::new(text).only_statement()
}

/// As [`parse_statement`], but refuses texts longer than `max_bytes`.
///
/// # Errors
/// As [`parse_statement`], or the text is too long.
pub fn parse_statement_within(text: &str, max_bytes: usize) -> Result<ParsedStatement, SyntaxError> {
    if text.len() > max_bytes {
        let message = format!("statement of {} bytes is longer than the {max_bytes} allowed", text.len());
        return Err(SyntaxError { line: 1, column: 0, message });
    }
    parse_statement(text)
}

/// Parses a statement about service levels, which [`parse_statement`] refuses. `None` if the text begins as another statement.
#[doc(hidden)]
pub fn parse_level_statement(text: &str) -> Option<Result<LevelStatement, SyntaxError>> {
    Parser::new(text).begins_level_statement().then(|| Parser::new(text).only_level_statement())
}

/// Parses BEGIN TRANSACTION, which [`parse_statement`] refuses. `None` if the text begins as another statement.
#[doc(hidden)]
pub fn parse_transaction(text: &str) -> Option<Result<Transaction, SyntaxError>> {
    Parser::new(text).begins_transaction().then(|| Parser::new(text).only_transaction())
}

/// The syntax error of a statement of any kind, if it has one.
#[doc(hidden)]
pub fn syntax_error(text: &str) -> Option<SyntaxError> {
    if let Some(parsed) = parse_transaction(text) {
        return parsed.err();
    }
    parse_level_statement(text).map_or_else(|| parse_statement(text).err(), Result::err)
}
