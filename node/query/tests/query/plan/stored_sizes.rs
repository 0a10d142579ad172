//! A small request is refused if it would take far more space on its replicas.

use starling_query::plan::BoundValue;

use super::support::{Db, list_of_ints, text};

fn db() -> Db {
    Db::new(&[
        "CREATE TABLE plain (k text, c int, v text, s set<int>, PRIMARY KEY (k, c))",
        "CREATE TABLE indexed (k text, c int, v text, s set<int>, PRIMARY KEY (k, c))",
        "CREATE INDEX ON indexed (s)",
        "CREATE CUSTOM INDEX ON indexed (v) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = \
         {'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.DelimiterAnalyzer', 'delimiter': ','}",
    ])
}

fn letters(count: usize) -> BoundValue {
    text(&"x".repeat(count))
}

fn numbers(count: i32) -> BoundValue {
    list_of_ints(&Vec::from_iter(0..count))
}

fn assert_refused(db: &Db, cql: &str, values: &[BoundValue], limit: &str) {
    let error = db.bind(cql, values).err().map(|error| error.to_string());
    assert!(error.as_ref().is_some_and(|error| error.contains(limit)), "{cql}: {error:?}");
}

#[test]
fn index_entries_count_with_their_keys() {
    const LIMIT: &str = "128 MiB of index entries";
    let (mut db, insert) = (db(), "INSERT INTO indexed (k, c, s) VALUES (?, 0, ?)");
    assert_refused(&db, insert, &[letters(4_000), numbers(100_000)], LIMIT);
    assert!(db.bind(insert, &[letters(100), numbers(100_000)]).is_ok());
    assert!(db.bind(&insert.replace("indexed", "plain"), &[letters(4_000), numbers(100_000)]).is_ok());
    let conditional = db.attempt(&format!("{insert} IF NOT EXISTS"), &[letters(4_000), numbers(100_000)]);
    assert!(conditional.is_err_and(|error| error.to_string().contains(LIMIT)));

    let half = [letters(4_000), numbers(20_000)];
    assert!(db.bind(insert, &half).is_ok());
    assert_refused(&db, &format!("BEGIN BATCH {insert}; {insert} APPLY BATCH"), &[half.clone(), half].concat(), LIMIT);
    let words = [letters(4_000), text(&"a,".repeat(100_000))];
    assert_refused(&db, "INSERT INTO indexed (k, c, v) VALUES (?, 0, ?)", &words, LIMIT);
}

#[test]
fn keys_and_values_count_once_for_each_row() {
    let (db, update) = (db(), "UPDATE plain SET v = ? WHERE k = ? AND c IN ?");
    assert!(db.bind(update, &[letters(1_000), letters(1_000), numbers(10_000)]).is_ok());
    assert_refused(&db, update, &[letters(1), letters(2_000), numbers(10_000)], "16 MiB of partition keys");
    assert_refused(&db, update, &[letters(10_000), letters(1), numbers(10_000)], "64 MiB of values");
}
