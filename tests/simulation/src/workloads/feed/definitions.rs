//! Changes the definition of `sim.feed`, and remembers each definition. A restore must give back the definition of its time.

use std::collections::BTreeMap;

use starling_catalog::schema::{Schema, Table};

use crate::random::Random;

#[derive(Default)]
pub(super) struct Definitions {
    changes: u32,
    /// The definitions by their stamps. `None` if the next change came before anybody had looked.
    by_stamp: BTreeMap<u64, Option<String>>,
}

fn describe(table: &Table) -> String {
    let columns = table.columns.iter().map(|column| &column.name);
    let derived = table.indexes.iter().map(|index| &index.name).chain(table.views.iter().map(|view| &view.name));
    format!("{:?} with {:?}", Vec::from_iter(columns.chain(derived)), table.options)
}

impl Definitions {
    /// A statement that changes the columns, the options, the indexes or the views.
    pub fn draw(&mut self, random: &mut Random) -> String {
        self.changes += 1;
        match random.below(8) {
            0 => "CREATE INDEX IF NOT EXISTS feed_by_v ON sim.feed (v)".into(),
            1 => "CREATE MATERIALIZED VIEW IF NOT EXISTS sim.feed_by_c AS SELECT p, c, v FROM sim.feed \
                  WHERE p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (c, p)"
                .into(),
            2 => random
                .pick(&["DROP INDEX IF EXISTS sim.feed_by_v", "DROP MATERIALIZED VIEW IF EXISTS sim.feed_by_c"])
                .into(),
            3 | 4 => format!("ALTER TABLE sim.feed WITH comment = '{}'", self.changes),
            _ => format!("ALTER TABLE sim.feed ADD x{} text", self.changes),
        }
    }

    /// Notes the definition in a schema. Returns the problem if the definition has changed without a stamp.
    pub fn observe(&mut self, schema: &Schema) -> Option<String> {
        let table = schema.table("sim", "feed")?;
        let (stream, now) = (table.stream.as_ref()?, describe(table));
        stream.alterations.iter().for_each(|stamp| _ = self.by_stamp.entry(*stamp).or_default());
        let before = self.by_stamp.insert(stream.altered_at(), Some(now.clone()))??;
        (before != now).then(|| format!("no restore can tell when sim.feed has changed from {before} to {now}"))
    }

    /// Whether the manual lets a restore refuse this stamp: it lies amid more than 16 alterations, which may all have been unpublished.
    pub fn may_be_refused(&self, until: u64) -> bool {
        self.by_stamp.range(until + 1..).count() >= 16
    }

    /// The problem with the schema of a restore to a stamp.
    pub fn difference(&self, restored: &Schema, until: u64) -> Option<String> {
        let expected = self.by_stamp.range(..=until).next_back()?.1.as_ref()?;
        let restored = restored.table("sim", "feed").map(|table| describe(table)).unwrap_or_default();
        (restored != *expected).then(|| format!("it is defined as {restored}, and was {expected} at {until}"))
    }
}
