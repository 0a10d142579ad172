//! The file that describes a load of one's own: its schema, how values are made, its statements. Strict: what is wrong is
//! named with its line.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_saphyr::Spanned;

use super::column::Column;
use crate::args::Level;

/// The whole file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct File {
    /// Statements that make the schema, in their order.
    #[serde(default)]
    pub schema: Vec<String>,
    /// How the values of bind markers are made, by the markers' names.
    #[serde(default)]
    pub columns: BTreeMap<String, Spanned<Column>>,
    /// Statements to run before the measurement.
    #[serde(default)]
    pub load: Vec<Spanned<Load>>,
    /// The statements that are measured, by the names under which they are counted.
    pub statements: BTreeMap<String, Spanned<Statement>>,
}

/// What fills a table.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// Name of the statement.
    pub statement: String,
    /// It runs once for each combination of the values of these columns.
    pub every: Vec<String>,
}

/// A statement.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Statement {
    /// Its text.
    pub cql: String,
    /// How often it runs, relative to the sum of all shares.
    pub share: u32,
    /// Its consistency level, where not that of the command line.
    pub consistency: Option<Level>,
    /// Rows that it should find; fewer are counted.
    #[serde(default)]
    pub rows: u32,
}

impl File {
    /// Reads the file.
    ///
    /// # Errors
    /// It cannot be read, or there is a mistake in it.
    pub fn read(path: &Path) -> Result<File> {
        let name = path.display();
        let text = std::fs::read_to_string(path).with_context(|| format!("{name} cannot be read"))?;
        File::parse(&text).with_context(|| name.to_string())
    }

    pub(super) fn parse(text: &str) -> Result<File> {
        let file: File = serde_saphyr::from_str(text)?;
        for (name, column) in &file.columns {
            if let Err(why) = column.value.check() {
                bail!("line {}: column `{name}`: {why}", column.referenced.line());
            }
        }
        ensure!(file.statements.values().any(|statement| statement.value.share > 0), "all shares are zero");
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "\
schema:
  - CREATE TABLE a.t (k int PRIMARY KEY, v text)
columns:
  k: { type: int, distinct: 100, distribution: zipfian }
  v: { type: text, bytes: 5..10 }
load:
  - { statement: put, every: [k] }
statements:
  put: { cql: 'INSERT INTO a.t (k, v) VALUES (:k, :v)', share: 1 }
  get: { cql: 'SELECT v FROM a.t WHERE k = :k', share: 3, consistency: local-quorum, rows: 1 }
";

    #[test]
    fn a_file_is_read() {
        let file = File::parse(GOOD).unwrap();
        assert_eq!(file.columns["k"].value.distinct, Some(100));
        let get = &file.statements["get"].value;
        assert_eq!((get.share, get.consistency, get.rows), (3, Some(Level::LocalQuorum), 1));
    }

    #[test]
    fn mistakes_are_named_with_their_line() {
        for (right, wrong, line, part) in [
            ("distinct: 100", "distnct: 100", 4, "distnct"),
            ("zipfian", "zipf", 4, "zipf"),
            ("type: int", "type: integer", 4, "integer"),
            ("distinct: 100", "distinct: 0", 4, "distinct"),
            ("type: int, ", "type: int, bytes: 7, ", 4, "bytes"),
            (", bytes: 5..10", "", 5, "bytes"),
            ("5..10", "10..5", 5, "10..5"),
            ("share: 1", "share: -1", 9, "share"),
            ("share: 1", "", 9, "share"),
            ("local-quorum", "some", 10, "some"),
            ("rows: 1", "row: 1", 10, "row"),
        ] {
            assert!(GOOD.contains(right));
            let error = format!("{:#}", File::parse(&GOOD.replace(right, wrong)).unwrap_err());
            assert!(error.contains(&format!("line {line}")) && error.contains(part), "{wrong}: {error}");
        }
        assert!(File::parse(&GOOD.replace("share: 1", "share: 0").replace("share: 3", "share: 0")).is_err());
        assert!(File::parse("").is_err() && File::parse("statements: {}").is_err());
    }
}
