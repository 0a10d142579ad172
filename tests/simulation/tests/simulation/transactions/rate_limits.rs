//! The rate limits of roles and of partitions hold for the whole cluster, and a refused request has no effect.

use starling_cql_lite::protocol::error::CqlError;
use starling_simulation::transactions::{Layout, Reply, Script};

use super::cql;

/// Sends 100 requests a second for ten seconds, to the first `nodes` nodes in turn. `#` is the request's number. Returns the admitted numbers.
fn flood(script: &mut Script, nodes: usize, statement: &str, limit: &str) -> Vec<i64> {
    let (began_us, mut tickets) = (script.now_us(), Vec::new());
    for number in 0..1_000 {
        script.run_until("the next request is due", |script| script.now_us() >= began_us + number * 10_000);
        tickets
            .push((number, script.begin(number as usize % nodes, cql(&statement.replace('#', &number.to_string())))));
    }
    tickets.retain(|(_, ticket)| match script.reply(*ticket) {
        Reply::Error(CqlError::Overloaded(message)) if message.contains(limit) => false,
        reply => reply.is_success() || panic!("{statement}: {reply:?}"),
    });
    script.run_for(3_000);
    tickets.into_iter().map(|(number, _)| number).collect()
}

fn numbers(script: &mut Script, select: &str) -> Vec<i64> {
    let Reply::Rows(rows) = script.ask(0, cql(select)) else { panic!("{select}") };
    rows.iter().map(|row| row["c"][0]).collect()
}

fn with_table(limits: &str) -> Script {
    let mut script = Script::new(Layout { has_hints: true, ..Layout::of(3) });
    let create = format!(
        "CREATE TABLE sim.a (k int, c int, l list<int>, PRIMARY KEY (k, c)) WITH per_partition_rate_limit = {{{limits}}}"
    );
    assert!(script.ask(0, cql(&create)).is_success());
    script
}

#[test]
fn a_hot_partition_gets_its_limit_by_every_kind_of_write() {
    let mut script = with_table("'max_writes_per_second': 5, 'max_reads_per_second': 20");
    let writes = [
        "INSERT INTO sim.a (k, c) VALUES (-1, #)",
        "INSERT INTO sim.a (k, c) VALUES (-2, #) IF NOT EXISTS",
        "BEGIN BATCH UPDATE sim.a SET l = l - [1] WHERE k = # AND c = 0; INSERT INTO sim.a (k, c) VALUES (-3, #); APPLY BATCH",
    ];
    for (write, key) in writes.into_iter().zip(1..) {
        let admitted = flood(&mut script, 3, write, "per_partition_rate_limit (max_writes_per_second = 5)");
        assert!((50..=65).contains(&admitted.len()), "{write}: {}", admitted.len());
        assert_eq!(numbers(&mut script, &format!("SELECT c FROM sim.a WHERE k = -{key}")), admitted);
    }
    let reads = flood(&mut script, 3, "SELECT c FROM sim.a WHERE k IN (-9, #)", "max_reads_per_second = 20").len();
    assert!((200..=250).contains(&reads), "{reads}");
    assert_eq!(flood(&mut script, 3, "INSERT INTO sim.a (k, c) VALUES (#, 0)", "").len(), 1_000);
}

#[test]
fn a_role_gets_its_limit_through_one_node_or_through_all() {
    let mut script = with_table("");
    script.limit_role("max_requests_per_second = 20");
    for nodes in [1, 3] {
        let write = format!("INSERT INTO sim.a (k, c) VALUES ({nodes}, #)");
        let admitted = flood(&mut script, nodes, &write, "service level own (max_requests_per_second = 20)");
        assert!((200..=250).contains(&admitted.len()), "{nodes} nodes: {}", admitted.len());
        assert_eq!(numbers(&mut script, &format!("SELECT c FROM sim.a WHERE k = {nodes}")), admitted);
    }
}

#[test]
fn hints_pass_the_limit_of_a_partition() {
    let mut script = with_table("");
    script.crash(2);
    assert_eq!(flood(&mut script, 2, "INSERT INTO sim.a (k, c) VALUES (1, #)", "").len(), 1_000);
    assert!(
        script
            .ask(0, cql("ALTER TABLE sim.a WITH per_partition_rate_limit = {'max_writes_per_second': 1}"))
            .is_success()
    );
    let has_hints = |script: &Script| (0..2).any(|node| !script.node(node).unwrap().handoff.pending().is_empty());
    assert!(has_hints(&script));
    script.start(&[2]);
    script.run_until("the hints are delivered", |script| !has_hints(script));
    assert!(script.ask(2, cql("INSERT INTO sim.a (k, c) VALUES (1, 0)")).is_success());
}
