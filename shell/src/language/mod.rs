//! Highlighting and completion of CQL, and the schema that they use.

pub(crate) mod complete;
pub(crate) mod highlight;
pub(crate) mod schema;

pub(crate) use starling_cql_advice::{
    STATEMENT_WORDS, Word, grammar, qualified_name, quoted, sql, suggest, table_of, words,
};
