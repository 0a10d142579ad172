//! The hidden tables of a user table, and their roles.

use std::collections::BTreeSet;

use starling_catalog::schema::TableRole::{ChangeLog, Companion, Cursors, User, ViewEntries};

use super::session::Session;

#[test]
fn the_lists_of_ids_and_of_definitions_have_every_hidden_table() {
    let mut session = Session::new();
    let first_id = session.schema.next_table_id;
    session.run("CREATE TABLE t (k int PRIMARY KEY, c int) WITH cdc = true");
    session
        .run("CREATE MATERIALIZED VIEW v AS SELECT * FROM t WHERE c IS NOT NULL AND k IS NOT NULL PRIMARY KEY (c, k)");
    session.run("TRUNCATE t");
    let schema = session.schema.add_companions(session.table("t").table.id).unwrap();
    let tables = schema.stored_tables();
    let named = tables.iter().filter(|table| table.role() != Companion);
    assert_eq!(
        named.map(|table| (&*table.name, table.role(), table.owner_name())).collect::<Vec<_>>(),
        [("t", User, "t"), ("t_changes", ChangeLog, "t"), ("t_cursors", Cursors, "t"), ("v", ViewEntries, "t")]
    );
    let stored: BTreeSet<_> = tables.iter().map(|table| table.table).collect();
    assert!(stored.iter().map(|table| table.id.0).eq(first_id..schema.next_table_id), "an id has no table: {stored:?}");
    let keyspace = schema.keyspace(&tables[0].keyspace).unwrap();
    assert_eq!(keyspace.stored_tables().collect::<BTreeSet<_>>(), stored);
    assert_eq!(keyspace.restored_tables().map(|table| table.name.clone()).collect::<Vec<_>>(), ["t"]);
}
