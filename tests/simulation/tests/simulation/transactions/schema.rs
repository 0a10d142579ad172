//! Conditional writes on tables whose columns are null or change.

use starling_ring::ConsistencyLevel::{All, Serial};
use starling_simulation::transactions::{Layout, Reply, Script, Step, Treatment};

use super::{BACKGROUND_MS, Cast, cluster, cql, decide_without_commit, leave_out, stop_transactions};

const CREATE: &str = "CREATE TABLE sim.t (k int PRIMARY KEY, a bigint, b bigint, c bigint)";

/// The reply with one row of these columns; `None` is null.
fn row(columns: &[(&str, Option<i64>)]) -> Reply {
    Reply::Rows(vec![columns.iter().map(|(name, value)| ((*name).to_owned(), Vec::from_iter(*value))).collect()])
}

fn cluster_with_table() -> (Script, Cast) {
    let (mut script, cast) = cluster(|layout| layout);
    assert_eq!(script.ask(0, cql(CREATE)), Reply::Done);
    assert_eq!(script.ask(0, cql("INSERT INTO sim.t (k) VALUES (1) IF NOT EXISTS")), row(&[("[applied]", Some(1))]));
    (script, cast)
}

/// ScyllaDB issues 7116 and 4567: the digest of a row ended at its first null column.
#[test]
fn replicas_that_differ_only_after_a_null_column_are_found_to_differ() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, cql(CREATE)), Reply::Done);
    let statements = [
        (
            cql("UPDATE sim.t SET c = 3 WHERE k = 0 IF a = null AND b = 1"),
            row(&[("[applied]", Some(0)), ("a", None), ("b", Some(2))]),
        ),
        (cql("SELECT a, b FROM sim.t WHERE k = 1").at(Serial), row(&[("a", None), ("b", Some(2))])),
        (cql("SELECT a, b FROM sim.t WHERE k = 2"), row(&[("a", None), ("b", Some(2))])),
    ];
    for (key, (statement, expected)) in statements.into_iter().enumerate() {
        script.deliver_all();
        assert_eq!(script.ask(0, cql(&format!("UPDATE sim.t SET b = 1 WHERE k = {key}")).at(All)), Reply::Done);
        leave_out(&mut script, 2);
        assert_eq!(script.ask(0, cql(&format!("UPDATE sim.t SET b = 2 WHERE k = {key}"))), Reply::Done);
        // The replica with the old value coordinates, and is one of the quorum.
        leave_out(&mut script, 0);
        assert_eq!(script.ask(2, statement), expected);
    }
    script.finish();
}

#[test]
fn a_proposal_that_is_completed_after_alter_table_writes_the_right_columns() {
    let (mut script, cast) = cluster_with_table();
    decide_without_commit(&mut script, cast, cql("INSERT INTO sim.t (k, a, b, c) VALUES (0, 1, 2, 3) IF NOT EXISTS"));
    stop_transactions(&mut script);
    script.start(&[cast.x]);
    for change in ["DROP a", "ADD aa bigint", "ADD a bigint"] {
        assert_eq!(script.ask(cast.y, cql(&format!("ALTER TABLE sim.t {change}"))), Reply::Done);
    }
    script.deliver_all();
    let found = script.ask(cast.y, cql("SELECT a, aa, b, c FROM sim.t WHERE k = 0").at(Serial));
    assert_eq!(found, row(&[("a", None), ("aa", None), ("b", Some(2)), ("c", Some(3))]));
    script.finish();
}

#[test]
fn neither_recovery_nor_a_late_commit_brings_truncated_data_back() {
    let (mut script, Cast { x, y, .. }) = cluster_with_table();
    script.intercept(|message| if message.step == Step::Commit { Treatment::Hold } else { Treatment::Deliver });
    script.begin(x, cql("INSERT INTO sim.t (k, a) VALUES (0, 1) IF NOT EXISTS"));
    script.run_until("the insert is decided", |script| script.held() > 0);
    assert_eq!(script.ask(y, cql("TRUNCATE sim.t")), Reply::Done);
    script.deliver_all();
    let select = cql("SELECT a FROM sim.t WHERE k = 0");
    assert_eq!(script.ask(y, select.clone().at(Serial)), Reply::Rows(Vec::new()));
    script.release();
    script.run_for(BACKGROUND_MS);
    assert_eq!(script.ask(y, select.at(All)), Reply::Rows(Vec::new()));
    let insert = cql("INSERT INTO sim.t (k, a) VALUES (0, 2) IF NOT EXISTS");
    assert_eq!(script.ask(x, insert), row(&[("[applied]", Some(1))]));
    script.finish();
}
