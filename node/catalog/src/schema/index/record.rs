//! The stored form of an index. It has the options as they were written, and their meaning is derived again when it is read.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use starling_format::Since;
use starling_model::index::IndexId;
use starling_model::model::ColumnId;

use super::settings::Settings;
use super::words::ANALYZER_VERSION;
use super::{Index, IndexClass, IndexTarget, VectorSearch};
use crate::schema::Table;

#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::schema) struct IndexRecord {
    pub id: u32,
    pub name: String,
    column: u32,
    target: IndexTarget,
    class_name: Option<String>,
    options: BTreeMap<String, String>,
    /// A vector index without the option `search` is approximate only if it was created since format version 7.
    #[serde(with = "Since::<7>")]
    is_approximate: bool,
    /// The version of the analyser that finds the index's words; 0 for other indexes.
    #[serde(with = "Since::<8>")]
    analyzer_version: u8,
}

impl IndexRecord {
    pub fn of(index: &Index) -> Self {
        IndexRecord {
            id: index.id.0,
            name: index.name.clone(),
            column: index.column.0,
            target: index.target,
            class_name: index.class_name.clone(),
            options: index.options.clone(),
            is_approximate: index.settings.search != VectorSearch::Exact,
            analyzer_version: index.settings.analyzer_version(),
        }
    }

    /// The index of this record. Fails if the table lacks its column, or if its class or options are not valid.
    pub fn into_index(self, table: &Table) -> Result<Index, String> {
        let IndexRecord { id, name, column, target, class_name, options, is_approximate, analyzer_version } = self;
        let column = table.column_by_id(ColumnId(column)).ok_or_else(|| format!("index {name} has no column"))?;
        let wrong = |error| format!("index {name}: {error}");
        let class = IndexClass::named(class_name.as_deref()).map_err(wrong)?;
        let known_version = analyzer_version.clamp(1, ANALYZER_VERSION);
        let mut settings = Settings::of(class, column, target, &options, known_version).map_err(wrong)?;
        if analyzer_version != settings.analyzer_version() {
            return Err(format!("index {name} needs version {analyzer_version} of its analyzer"));
        }
        if !is_approximate {
            settings.search = VectorSearch::Exact;
        }
        Ok(Index { id: IndexId(id), name, column: column.id, target, class, class_name, options, settings })
    }
}
