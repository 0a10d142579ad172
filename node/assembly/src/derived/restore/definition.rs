//! Finds the definition that a captured table had at a time: its columns, options, indexes and views.

use starling_catalog::schema::{ChangeStream, Schema, Table};
use starling_format::record;
use starling_storage::model::ColumnId;

/// The two known definitions that are nearest to a stamp. Each is a schema with only the table.
pub(super) struct Definitions {
    until: u64,
    before: Schema,
    after: Option<Schema>,
    /// The stamp of a definition that was changed without a new stamp. Release 4 stamps only the changes of columns, and no release
    /// stamps a lowered `ttl` of the stream.
    changed_after: Option<u64>,
}

pub(super) fn decode(encoded: &[u8]) -> Result<Schema, String> {
    record::decode(encoded).map_err(|error| format!("a logged schema is damaged: {error}"))
}

fn stream(schema: &Schema) -> Option<&ChangeStream> {
    schema.tables().next()?.stream.as_ref()
}

fn stamp(schema: &Schema) -> u64 {
    stream(schema).map_or(0, ChangeStream::altered_at)
}

impl Definitions {
    /// Begins with the definition in the snapshot.
    pub fn new(saved: Schema, until: u64) -> Self {
        Definitions { until, before: saved, after: None, changed_after: None }
    }

    /// Takes another definition. The order does not matter.
    pub fn add(&mut self, schema: Schema) {
        let altered_at = stamp(&schema);
        if altered_at == stamp(&self.before) {
            if schema.tables().zip(self.before.tables()).any(|(one, other)| !one.has_definition_of(other)) {
                self.changed_after = Some(altered_at);
            }
        } else if altered_at > self.until {
            if self.after.as_ref().is_none_or(|after| altered_at < stamp(after)) {
                self.after = Some(schema);
            }
        } else if altered_at > stamp(&self.before) {
            self.before = schema;
        }
    }

    /// The definition at the stamp, and whether it is certain.
    pub fn finish(self) -> Result<(Schema, bool), String> {
        let Definitions { until, before, after, changed_after } = self;
        let (known_at, later) = (stamp(&before), after.as_ref().and_then(stream));
        if later.is_some_and(|stream| stream.may_lack_alteration(known_at, until)) {
            return Err(too_often("altered"));
        }
        let has_gap =
            later.is_some_and(|stream| stream.alterations.iter().any(|stamp| known_at < *stamp && *stamp <= until));
        match after.filter(|_| has_gap) {
            Some(after) => Ok((with_columns_of_both(&before, after)?, false)),
            None => Ok((before, changed_after != Some(known_at))),
        }
    }
}

pub(super) fn too_often(changed: &str) -> String {
    format!(
        "the table was {changed} so often around that time that the stream lacks the exact times. Choose an earlier or a later time"
    )
}

/// The schema for a time between two logged definitions of a table. Rows may use the columns of both.
fn with_columns_of_both(earlier: &Schema, mut later: Schema) -> Result<Schema, String> {
    let Some((before, after)) = earlier.tables().next().zip(later.tables().next()) else { return Ok(later) };
    let mut table = Table::clone(after);
    if (before.next_column_id..after.next_column_id).any(|id| after.column_by_id(ColumnId(id)).is_none()) {
        return Err(
            "a column was added and dropped around that time, and the stream lacks its definition. Choose another time"
                .into(),
        );
    }
    for dropped in before.columns.iter().filter(|column| after.column_by_id(column.id).is_none()) {
        table.restore_column(dropped.clone());
    }
    later.replace(table);
    Ok(later)
}
