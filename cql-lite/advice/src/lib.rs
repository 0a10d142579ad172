//! Explains a refused CQL statement to the person who typed it: where the mistake is, and what to write instead. It also completes
//! statements. The shell and the web page's console share this crate.

#[doc(hidden)]
pub mod comments;
#[doc(hidden)]
pub mod complete;
pub mod describe;
pub mod filtering;
pub mod grammar;
mod indexes;
pub mod names;
pub mod place;
pub mod sql;
pub mod suggest;
mod word;

pub use word::{BEFORE_TABLE, STATEMENT_WORDS, Word, qualified_name, quoted, table_of, words};
