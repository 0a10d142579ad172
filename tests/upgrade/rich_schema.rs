//! The extra contents of data sets from format version 6 on: user-defined types, counters, indexes, a compact table, constraints
//! and conditional writes.

use starling_driver::{QueryOptions, Session};

use super::data::KEEP;

/// Run while all nodes are up.
pub fn statements() -> Vec<String> {
    [
        "CREATE KEYSPACE rich WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TYPE rich.address (street text, zip int)",
        "CREATE TABLE rich.people (k int PRIMARY KEY, name text, age int CHECK age >= 0, home address, \
         past list<frozen<address>>, tags map<text, int>, look vector<float, 2>) WITH KEEP",
        "INSERT INTO rich.people (k, name, age, home, past, tags, look) \
         VALUES (1, 'Ada', 36, {street: 'Main', zip: 1}, [{zip: 2}], {'a': 1}, [1, 0])",
        "CREATE INDEX ON rich.people (name) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}",
        "CREATE INDEX ON rich.people (age)",
        "CREATE INDEX ON rich.people (ENTRIES(tags))",
        "CREATE INDEX ON rich.people (look) USING 'sai'",
        "ALTER TYPE rich.address ADD floor int",
        "ALTER TYPE rich.address RENAME zip TO code",
        "INSERT INTO rich.people (k, name, age, look) VALUES (2, 'Bob', 7, [0, 1]) IF NOT EXISTS",
        "UPDATE rich.people SET age = 40, home.floor = 3 WHERE k = 2 IF age = 7",
        "DELETE home.street FROM rich.people WHERE k = 1",
        "CREATE TABLE rich.views (k int PRIMARY KEY, total counter) WITH KEEP",
        "UPDATE rich.views SET total += 7 WHERE k IN (1, 2, 3)",
        "UPDATE rich.views SET total -= 9 WHERE k = 2",
        "DELETE FROM rich.views WHERE k = 3",
        "CREATE TABLE rich.dense (k int, a int, b int, v int, PRIMARY KEY (k, a, b)) WITH COMPACT STORAGE",
        "INSERT INTO rich.dense (k, a, v) VALUES (1, 2, 3)",
    ]
    .map(|statement| statement.replace("KEEP", KEEP))
    .into()
}

/// Queries that must return the same results as on the release.
pub const QUERIES: &[&str] = &[
    "SELECT * FROM rich.people",
    "SELECT k FROM rich.people WHERE name = 'ADA'",
    "SELECT k FROM rich.people WHERE age < 38",
    "SELECT k FROM rich.people WHERE tags['a'] = 1",
    "SELECT k FROM rich.people ORDER BY look ANN OF [1, 9] LIMIT 2",
    "SELECT * FROM rich.views",
    "SELECT * FROM rich.dense",
    "SELECT type_name, field_names, field_types FROM system_schema.types WHERE keyspace_name = 'rich'",
    "SELECT index_name, kind, options FROM system_schema.indexes WHERE keyspace_name = 'rich'",
    "SELECT table_name, flags FROM system_schema.tables WHERE keyspace_name = 'rich'",
];

/// Checks that the stored constraint still refuses a write.
pub async fn check_constraint(session: &Session) {
    let written = session.query("UPDATE rich.people SET age = -1 WHERE k = 1", &[], &QueryOptions::default()).await;
    assert_eq!(written.unwrap_err().server().map(|error| error.code()), Some(0x2200));
}
