//! Change streams: scenarios that random seeds rarely reach.

use std::collections::BTreeSet;

use starling_planted::Bug;
use starling_ring::ConsistencyLevel::One;
use starling_simulation::transactions::{Layout, Reply, Script, Step};

use super::{cql, dropping};

/// The values of the column `p` that a query returns.
fn keys(script: &mut Script, query: &str) -> BTreeSet<i64> {
    match script.ask(0, cql(query).at(One)) {
        Reply::Rows(rows) => rows.iter().flat_map(|row| row["p"].clone()).collect(),
        other => panic!("{other:?}"),
    }
}

/// Some writes reach only a joining node, which then deletes its rows before it copies their range. Returns the keys that the stream
/// has and the table lacks.
fn keys_only_in_the_stream(_bug: Option<Bug>) -> Vec<i64> {
    let mut script = Script::new(Layout { replicas: 1, ..Layout::of(2) });
    #[cfg(feature = "planted")]
    starling_planted::plant(_bug);
    let create = "CREATE TABLE sim.t (p int PRIMARY KEY, v int) WITH cdc = {'shards': 1}";
    assert_eq!(script.ask(0, cql(create)), Reply::Done);
    script.run_for(3_000);
    script.intercept(dropping(|message| message.step == Step::Pull || message.step == Step::Write && message.to == 1));
    script.add_node();
    script.run_until("the node begins to join", Script::is_moving);
    let mut key = 0;
    while script.is_moving() {
        key += 1;
        assert!(key < 10_000, "the node does not join");
        script.begin(0, cql(&format!("INSERT INTO sim.t (p, v) VALUES ({key}, 1)")).at(One));
        script.run_for(5);
    }
    script.deliver_all();
    script.run_for(20_000);
    let published = keys(&mut script, "SELECT p FROM sim.t_changes WHERE shard = 0");
    assert!(!published.is_empty());
    published.difference(&keys(&mut script, "SELECT p FROM sim.t")).copied().collect()
}

#[test]
fn a_change_whose_only_holder_has_deleted_the_range_is_written_again() {
    assert_eq!(keys_only_in_the_stream(None), [0; 0]);
    #[cfg(feature = "planted")]
    assert_ne!(keys_only_in_the_stream(Some(Bug::TrustMovedOutbox)), [0; 0]);
}
