//! Checks that a restore can create its tables, and tells the operator how to replace a table without losing data.

use starling_assembly::restore::{Selection, is_created_by};
use starling_catalog::schema::Table;
use starling_cql_lite::lexer::keyword::needs_quotes;
use uuid::Uuid;

use super::job::Job;

impl Job {
    /// `uuid` identifies the restore. `captured` is the snapshot's table whose stream the restore needs.
    pub fn check_obstacles(&self, selection: &Selection, uuid: Uuid, captured: Option<&Table>) -> Result<(), String> {
        let mut metadata = self.metadata()?.as_ref().clone();
        let mut existing = Vec::new();
        for (_, table) in
            selection.tables(&metadata.schema).into_iter().filter(|(_, table)| !is_created_by(table, uuid))
        {
            let keyspace = metadata.schema.keyspaces.get_mut(&table.keyspace);
            existing
                .extend(keyspace.and_then(|keyspace| std::sync::Arc::make_mut(keyspace).tables.remove(&table.name)));
        }
        // Other obstacles come first: a DROP would not remove them.
        selection.add_to(&metadata, uuid).map_err(|error| error.to_string())?;
        let Some(table) = existing.first() else { return Ok(()) };
        let (name, statements) = (format!("{}.{}", table.keyspace, table.name), drop_statements(table));
        let has_stream =
            captured.is_some_and(|captured| captured.uuid == table.uuid) && self.request.changes_from.is_none();
        if !has_stream {
            return Err(format!(
                "{name} already exists: drop it first (`{statements}`), or restore into another keyspace (--into NAME)"
            ));
        }
        // An automatic snapshot would keep the stream too. But it depends on the settings and the free disk space of other nodes.
        let snapshot = format!("before-restore-{}", metadata.epoch());
        Err(format!(
            "{name} already exists: restore into another keyspace (--into NAME). To replace the table instead, save its change stream \
             with `starling admin snapshot --name {snapshot} --ttl 7d`, run `{statements}`, and repeat this command with \
             `--changes-from {snapshot}`"
        ))
    }
}

/// The statements that drop a table. Its views have to go first.
fn drop_statements(table: &Table) -> String {
    let quoted =
        |name: &str| if needs_quotes(name) { format!("\"{}\"", name.replace('"', "\"\"")) } else { name.to_owned() };
    let drop = |kind: &str, name: &str| format!("DROP {kind} {}.{};", quoted(&table.keyspace), quoted(name));
    let views = table.views.iter().map(|view| drop("MATERIALIZED VIEW", &view.name));
    views.chain([drop("TABLE", &table.name)]).collect::<Vec<_>>().join(" ")
}
