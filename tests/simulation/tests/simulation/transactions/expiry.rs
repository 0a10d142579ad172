//! Expired cells and whole time windows leave while a node is down, and no older value comes back.

use starling_ring::Token;
use starling_simulation::transactions::{Layout, Reply, Script};

use super::cql;

const WINDOWS: &str =
    " AND compaction = {'class': 'TimeWindowCompactionStrategy', 'compaction_window_unit': 'MINUTES'}";

fn run(script: &mut Script, statement: &str) {
    assert!(script.ask(0, cql(statement)).is_success(), "{statement}");
}

fn cluster(options: &str) -> Script {
    let mut script = Script::new(Layout { purges: true, has_hints: false, ..Layout::of(3) });
    run(
        &mut script,
        &format!(
            "CREATE TABLE sim.t (p int, at timestamp, v int, PRIMARY KEY (p, at)) WITH gc_grace_seconds = 5{options}"
        ),
    );
    // The next writes are early in a window.
    script.run_for((60_000 - script.now_us() / 1_000 % 60_000).unsigned_abs());
    script
}

/// Writes to the present minute.
fn write(script: &mut Script, partition: i32, value: i32, ttl_s: u32) {
    let at_ms = script.now_us() / 60_000_000 * 60_000;
    run(script, &format!("INSERT INTO sim.t (p, at, v) VALUES ({partition}, {at_ms}, {value}) USING TTL {ttl_s}"));
}

fn values(script: &mut Script, node: usize) -> Vec<i64> {
    let Reply::Rows(rows) = script.ask(node, cql("SELECT v FROM sim.t")) else { panic!("the table cannot be read") };
    let mut values = Vec::from_iter(rows.iter().map(|row| row["v"][0]));
    values.sort_unstable();
    values
}

/// Whether a node stores anything of the table, and the number of its windows.
fn stored(script: &Script, node: usize) -> (bool, usize) {
    let table = script.node(node).unwrap().cluster_state().unwrap().schema().table("sim", "t").unwrap().table;
    let store = script.store(node).unwrap();
    (store.has_data_in(table, Token::MIN, Token::MAX).unwrap(), store.window_count(table).0)
}

#[test]
fn repaired_rows_leave_at_their_expiry_while_a_node_is_down_and_a_clock_is_ahead() {
    for (options, windows) in [("", 0), (WINDOWS, 1)] {
        let mut script = cluster(options);
        write(&mut script, 1, 1, 120);
        script.run_for(70_000);
        script.crash(2);
        script.set_clock(1, 3_600_000_000);
        script.run_for(40_000);
        assert_eq!([stored(&script, 0), stored(&script, 1)], [(true, windows); 2]);
        script.run_for(60_000);
        assert_eq!([stored(&script, 0), stored(&script, 1)], [(false, 0); 2]);
        script.start(&[2]);
        assert_eq!((values(&mut script, 2), stored(&script, 0)), (Vec::new(), (false, 0)));
    }
}

/// A node misses the expiring value that replaces a permanent value.
fn replaced_value_stays_away(options: &str) -> bool {
    let mut script = cluster(options);
    write(&mut script, 2, 0, 60);
    write(&mut script, 1, 1, 0);
    script.run_for(100);
    script.crash(2);
    write(&mut script, 1, 2, 60);
    script.run_for(100_000);
    script.start(&[2]);
    script.run_for(20_000);
    values(&mut script, 2).is_empty()
}

fn rows_outlive_their_window() -> bool {
    let mut script = cluster(WINDOWS);
    [(1, 30), (2, 0), (3, 150)].into_iter().for_each(|(number, ttl_s)| write(&mut script, number, number, ttl_s));
    assert_eq!(stored(&script, 0).1, 1);
    script.run_for(80_000);
    assert_eq!(stored(&script, 0).1, 0);
    let is_right = values(&mut script, 0) == [2, 3];
    run(&mut script, "DELETE FROM sim.t WHERE p = 2");
    script.run_for(120_000);
    is_right && stored(&script, 0) == (false, 0)
}

fn an_existing_table_gets_windows() -> bool {
    let mut script = cluster("");
    write(&mut script, 1, 1, 600);
    run(&mut script, &format!("ALTER TABLE sim.t WITH comment = ''{WINDOWS}"));
    for number in [2, 3] {
        script.run_for(40_000);
        write(&mut script, number, number, 600);
    }
    values(&mut script, 0) == [1, 2, 3] && stored(&script, 0).1 == 1
}

#[test]
fn windows_and_early_expiry_change_no_result() {
    assert!(replaced_value_stays_away("") && replaced_value_stays_away(WINDOWS));
    assert!(rows_outlive_their_window());
    assert!(an_existing_table_gets_windows());
}

#[cfg(feature = "planted")]
#[test]
fn the_planted_flaws_are_found() {
    use starling_planted::Flaw;
    for (flaw, passes) in [
        (Flaw::ExpiryIgnoresHorizon, (|| replaced_value_stays_away("")) as fn() -> bool),
        (Flaw::WindowIgnoresHorizon, || replaced_value_stays_away(WINDOWS)),
        (Flaw::WindowDropsSurvivors, rows_outlive_their_window),
        (Flaw::WindowHidesOlderRows, an_existing_table_gets_windows),
    ] {
        Flaw::plant(Some(flaw));
        assert!(!passes(), "{flaw:?}");
    }
}
