//! Parses types in CQL, such as `frozen<map<text, text>>`.

use thiserror::Error;

use super::{CqlType, MAX_TYPE_DEPTH, native};

/// Why a type cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TypeParseError {
    /// Not a native type; the name may belong to a user-defined type.
    #[error("Unknown type {0}")]
    Unknown(String),
    /// The syntax is invalid.
    #[error("Invalid type '{text}': {reason}")]
    Syntax {
        /// The whole text.
        text: String,
        /// What is wrong with it.
        reason: &'static str,
    },
}

impl CqlType {
    /// Parses a type in CQL. Upper and lower case are the same; a quoted string is the class name of a custom type.
    ///
    /// # Errors
    /// The syntax is invalid, or a name is unknown. User-defined types need [`CqlType::parse_with`].
    pub fn parse(text: &str) -> Result<CqlType, TypeParseError> {
        CqlType::parse_with(text, &mut |_| None)
    }

    /// Parses a type that may contain user-defined types. `user_type` looks one up by its name.
    ///
    /// # Errors
    /// The syntax is invalid, or a name is unknown.
    pub fn parse_with(
        text: &str,
        user_type: &mut dyn FnMut(&str) -> Option<CqlType>,
    ) -> Result<CqlType, TypeParseError> {
        let mut parser = Parser { text, rest: text, user_type };
        let ty = parser.parse_type(0)?;
        parser.skip_space();
        if parser.rest.is_empty() { Ok(ty) } else { Err(parser.error("text after the type")) }
    }
}

/// Whether an unquoted name is that of a built-in type.
pub(super) fn is_built_in(name: &str) -> bool {
    native::by_name(name).is_some() || matches!(name, "list" | "set" | "map" | "tuple" | "vector" | "frozen")
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    user_type: &'a mut dyn FnMut(&str) -> Option<CqlType>,
}

impl<'a> Parser<'a> {
    fn error(&self, reason: &'static str) -> TypeParseError {
        TypeParseError::Syntax { text: self.text.to_owned(), reason }
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn expect(&mut self, wanted: char, reason: &'static str) -> Result<(), TypeParseError> {
        if self.accept(wanted) { Ok(()) } else { Err(self.error(reason)) }
    }

    fn accept(&mut self, wanted: char) -> bool {
        self.skip_space();
        match self.rest.strip_prefix(wanted) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn word(&mut self) -> &'a str {
        self.skip_space();
        let end =
            self.rest.find(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == '.')).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word
    }

    /// The rest of a name in double quotes.
    fn quoted_name(&mut self) -> Result<String, TypeParseError> {
        let mut name = String::new();
        loop {
            let (part, rest) = self.rest.split_once('"').ok_or_else(|| self.error("unterminated quote"))?;
            name.push_str(part);
            self.rest = rest.strip_prefix('"').unwrap_or(rest);
            if self.rest.len() == rest.len() {
                return Ok(name);
            }
            name.push('"');
        }
    }

    fn parse_type(&mut self, depth: usize) -> Result<CqlType, TypeParseError> {
        if depth >= MAX_TYPE_DEPTH {
            return Err(self.error("nested too deeply"));
        }
        if self.accept('\'') {
            let (class, rest) = self.rest.split_once('\'').ok_or_else(|| self.error("unterminated quote"))?;
            self.rest = rest;
            return Ok(super::class::parse(class).unwrap_or_else(|| CqlType::Custom(class.to_owned())));
        }
        if self.accept('"') {
            let name = self.quoted_name()?;
            return (self.user_type)(&name).ok_or(TypeParseError::Unknown(name));
        }
        let name = self.word();
        if name.is_empty() {
            return Err(self.error("a type's name is missing"));
        }
        if let Some(ty) = native::by_name(name) {
            return Ok(ty);
        }
        let name = name.to_ascii_lowercase();
        if !is_built_in(&name) {
            return (self.user_type)(&name).ok_or(TypeParseError::Unknown(name));
        }
        self.expect('<', "expected '<'")?;
        let first = self.parse_type(depth + 1)?;
        let ty = match name.as_str() {
            "list" => CqlType::List(Box::new(first)),
            "set" => CqlType::Set(Box::new(first)),
            "frozen" => first.freeze(),
            "map" => {
                self.expect(',', "a map has a key and a value type")?;
                CqlType::Map(Box::new(first), Box::new(self.parse_type(depth + 1)?))
            }
            "vector" => {
                self.expect(',', "a vector has a type and a dimension")?;
                let dimension = self.word().parse().ok().filter(|d| *d > 0);
                CqlType::Vector(Box::new(first), dimension.ok_or_else(|| self.error("invalid dimension"))?)
            }
            _ => {
                let mut elements = vec![first];
                while self.accept(',') {
                    elements.push(self.parse_type(depth + 1)?);
                }
                CqlType::Tuple(elements)
            }
        };
        self.expect('>', "expected '>'")?;
        Ok(ty)
    }
}
