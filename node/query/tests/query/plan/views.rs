//! Reads of materialized views, and the entries behind them.

use proptest::prelude::*;
use starling_planted::{Limit, shrink_limits};
use starling_query::plan::{Operation, RowFetch, Standing, ViewPlan, scan_command};
use starling_ring::Token;
use starling_storage::engine::Durability;

use super::support::{Db, START_S};

const TABLE: &str = "CREATE TABLE t (p int, c int, k int, v int, PRIMARY KEY (p, c))";
const BY_K: &str = "CREATE MATERIALIZED VIEW mv AS SELECT * FROM t WHERE k IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (k, c, p)";
const RING: (Token, Token) = (Token::MIN, Token::MAX);

impl Db {
    fn with_views(ddl: &[&str]) -> Db {
        let mut db = Db::new(ddl);
        db.mark_views_built();
        db
    }

    fn mark_views_built(&mut self) {
        let ids: Vec<_> = self.schema.tables().flat_map(|table| &table.views).map(|view| view.id).collect();
        ids.into_iter().for_each(|id| self.schema = self.schema.with_built_range(id, 0, RING).unwrap());
    }

    /// Writes only the entries of a statement, as a coordinator that dies before the row.
    fn write_only_entries(&mut self, cql: &str) {
        let Operation::Write(write) = self.bind(cql, &[]).unwrap() else { panic!("{cql}") };
        let entries: Vec<_> = self.entries_of(&write.mutations[0]).into_iter().map(|entry| entry.mutation).collect();
        self.store.commit(&entries, Durability::NoSync).unwrap();
    }

    /// Deletes the superseded entries of the first view, and returns the standing of all its entries, sorted.
    fn sweep(&mut self) -> Vec<Standing> {
        let base = self.schema.table("ks", "t").unwrap();
        let plan = ViewPlan::new(base, &base.views[0], &Default::default()).unwrap();
        let found = self.store.read(&scan_command(&plan.table, RING, u32::MAX, self.now_s)).unwrap();
        let entries = plan.stored_entries(&found.partitions, self.now_s).unwrap();
        let mut rows =
            RowFetch::new(base, entries.iter().flat_map(|entry| entry.rows.clone()), self.now_s).with_deletions();
        while let Some(command) = rows.next_command() {
            rows.feed(self.store.read(&command).unwrap(), None);
        }
        let mut standings: Vec<Standing> = entries.iter().map(|entry| plan.standing(entry, &rows)).collect();
        let stale = entries.into_iter().filter(|entry| plan.standing(entry, &rows) == Standing::Superseded);
        let deletions = plan.mutations(stale.map(|entry| entry.into_deletion(self.now_s, 1)).collect(), 0, 1);
        self.store
            .commit(&deletions.into_iter().map(|deletion| deletion.mutation).collect::<Vec<_>>(), Durability::NoSync)
            .unwrap();
        standings.sort_unstable();
        standings
    }
}

fn statement() -> impl Strategy<Value = String> {
    (0..12, 0..3, 0..4, 0..3, 0..100).prop_map(|(kind, p, c, k, v)| match kind {
        0 => format!("DELETE FROM t WHERE p = {p} AND c >= {c}"),
        1 => format!("DELETE k FROM t WHERE p = {p} AND c = {c}"),
        2 => format!("UPDATE t SET v = {v} WHERE p = {p} AND c = {c}"),
        3 => format!("UPDATE t USING TTL 5 SET k = {k} WHERE p = {p} AND c = {c}"),
        4 => format!("UPDATE t USING TIMESTAMP {v} SET k = {k} WHERE p = {p} AND c = {c}"),
        _ => format!("INSERT INTO t (p, c, k, v) VALUES ({p}, {c}, {k}, {v})"),
    })
}

const QUERIES: [&str; 12] = [
    "* FROM mv",
    "* FROM mv LIMIT 2",
    "* FROM mv PER PARTITION LIMIT 1",
    "* FROM mv PER PARTITION LIMIT 2 LIMIT 3",
    "DISTINCT k FROM mv",
    "k, c, count(*), max(v) FROM mv GROUP BY k, c",
    "* FROM mv WHERE k = 1 LIMIT 1",
    "* FROM mv WHERE k = 1 AND c > 0 ORDER BY c DESC",
    "* FROM mv WHERE k IN (0, 2) AND c IN (1, 3)",
    "* FROM mv WHERE k IN (0, 1) ORDER BY c DESC PER PARTITION LIMIT 1",
    "* FROM mv WHERE token(k) > token(1)",
    "* FROM mv WHERE v > 50 ALLOW FILTERING",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    /// A plain table with the view's key and rows gives the expected answers.
    #[test]
    fn a_view_answers_as_a_table_with_its_rows(writes in prop::collection::vec(statement(), 0..40), is_built: bool, is_swept: bool, is_small: bool) {
        let mut db = Db::new(&[TABLE, BY_K, "CREATE TABLE plain (p int, c int, k int, v int, PRIMARY KEY (k, c, p))"]);
        if is_built {
            db.mark_views_built();
        }
        writes.iter().for_each(|write| db.run(write));
        db.now_s += 5;
        if is_swept {
            db.sweep();
        }
        for row in db.rows("SELECT k, p, c, v FROM t").iter().filter(|row| !row.starts_with("null")) {
            db.run(&format!("INSERT INTO plain (k, p, c, v) VALUES ({})", row.replace('|', ", ")));
        }
        shrink_limits(if is_small { &[(Limit::LargeAnswerBytes, 1)] } else { &[] });
        for query in QUERIES {
            prop_assert_eq!(db.rows(&format!("SELECT {query}")), db.rows(&format!("SELECT {}", query.replace("mv", "plain"))), "{}", query);
        }
    }
}

#[test]
fn only_an_entry_with_a_newer_value_or_deletion_in_its_row_is_superseded() {
    use Standing::{Current, Superseded, Unmatched};
    let mut db = Db::with_views(&[TABLE, BY_K]);
    (0..4).for_each(|c| db.run(&format!("INSERT INTO t (p, c, k) VALUES (0, {c}, 1)")));
    db.run("UPDATE t SET k = 2 WHERE p = 0 AND c = 0");
    db.run("DELETE k FROM t WHERE p = 0 AND c = 1");
    db.run("DELETE FROM t WHERE p = 0 AND c > 2");
    db.write_only_entries("UPDATE t SET k = 3 WHERE p = 0 AND c = 2");
    assert_eq!(db.sweep(), [Superseded, Superseded, Superseded, Unmatched, Current, Current]);
    assert_eq!(db.sweep(), [Unmatched, Current, Current]);
    assert_eq!(db.rows("SELECT c FROM mv WHERE k IN (1, 2, 3)"), ["2", "0"]);
}

#[test]
fn the_entry_of_a_failed_write_with_a_ttl_does_not_end_the_older_entry() {
    let mut db = Db::with_views(&[TABLE, BY_K]);
    db.run("INSERT INTO t (p, c, k) VALUES (0, 0, 1)");
    db.run("UPDATE t SET v = 1 WHERE p = 0 AND c = 0");
    db.write_only_entries("UPDATE t USING TTL 1 SET k = 1 WHERE p = 0 AND c = 0");
    db.now_s += 100;
    assert_eq!(db.rows("SELECT k FROM mv"), ["1"]);
}

#[test]
fn an_entry_expires_soon_after_its_value() {
    let mut db = Db::with_views(&[TABLE, BY_K]);
    db.run("INSERT INTO t (p, c, k) VALUES (0, 0, 1) USING TTL 800");
    db.now_s = START_S + 799;
    assert_eq!(db.rows("SELECT k FROM mv"), ["1"]);
    db.now_s = START_S + 900;
    assert_eq!(db.sweep(), []);
}

#[test]
fn a_view_of_key_columns_has_the_rows_that_any_column_keeps_alive() {
    let view = "CREATE MATERIALIZED VIEW mv AS SELECT p, c FROM t WHERE p IN (0, 1) AND c >= 1 PRIMARY KEY (c, p)";
    let mut db = Db::with_views(&[TABLE, view]);
    for (p, c) in [(0, 0), (0, 1), (1, 1), (2, 1)] {
        db.run(&format!("UPDATE t SET v = 1 WHERE p = {p} AND c = {c}"));
    }
    assert_eq!(db.rows("SELECT * FROM mv"), ["1|0", "1|1"]);
    db.run("DELETE v FROM t WHERE p = 0 AND c = 1");
    assert_eq!(db.rows("SELECT * FROM mv"), ["1|1"]);
    db.run("UPDATE t USING TIMESTAMP 1 SET k = 1 WHERE p = 0 AND c = 1");
    assert_eq!(db.rows("SELECT * FROM mv"), ["1|0", "1|1"]);
}

/// A clustering column stores the decimal 1.50 as 1.5, which is another partition of the base table.
#[test]
fn unusual_key_values_find_their_rows() {
    let view =
        "CREATE MATERIALIZED VIEW mv AS SELECT * FROM t WHERE p IS NOT NULL AND k IS NOT NULL PRIMARY KEY (k, p)";
    let mut db = Db::with_views(&["CREATE TABLE t (p decimal PRIMARY KEY, k text, v int)", view]);
    for values in ["1.50, 'a', 1", "2, '', 2", "3, '', 3"] {
        db.run(&format!("INSERT INTO t (p, k, v) VALUES ({values})"));
    }
    assert_eq!(db.rows("SELECT k, v FROM mv"), ["''|2", "''|3", "'a'|1"]);
}

#[test]
fn a_large_view_is_refused_until_it_is_built() {
    let mut db = Db::new(&[TABLE, BY_K]);
    (0..10_001).for_each(|p| db.run(&format!("INSERT INTO t (p, c, k) VALUES ({p}, 0, {p})")));
    assert!(db.select("SELECT * FROM mv WHERE k = 7").err().unwrap().to_string().contains("still being built"));
    db.mark_views_built();
    assert_eq!(db.rows("SELECT p FROM mv WHERE k = 7"), ["7"]);
}

#[test]
fn clients_cannot_change_a_view() {
    let mut db = Db::with_views(&[TABLE, BY_K]);
    for statement in ["INSERT INTO mv (k, c, p) VALUES (1, 1, 1)", "DELETE FROM mv WHERE k = 1", "TRUNCATE mv"] {
        assert!(db.error(statement).contains("materialized view"), "{statement}");
    }
}

#[test]
fn a_decimal_from_the_clustering_key_is_found_in_any_spelling() {
    let mut db = Db::with_views(&[
        "CREATE TABLE t (p int, c decimal, PRIMARY KEY (p, c))",
        "CREATE MATERIALIZED VIEW mv AS SELECT * FROM t WHERE c IS NOT NULL AND p IS NOT NULL PRIMARY KEY (c, p)",
    ]);
    db.run("INSERT INTO t (p, c) VALUES (1, 2.50)");
    for restriction in ["= 2.50", "= 2.5", "IN (2.5, 2.500)"] {
        assert_eq!(db.rows(&format!("SELECT p FROM mv WHERE c {restriction}")), ["1"]);
    }
}
