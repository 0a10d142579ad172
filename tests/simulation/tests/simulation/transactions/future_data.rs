//! Every form of write wins over data from the future, or fails with an error that names the cause.

use starling_simulation::transactions::{Layout, Reply, Request, Script, Step, Treatment};

use super::{cql, dropping};

const TABLE: &str = "CREATE TABLE sim.t (p int, c int, s int STATIC, v int, l list<bigint>, PRIMARY KEY (p, c))";
const INSERT: &str = "INSERT INTO sim.t (p, c, s, v, l) VALUES (P, 1, 1, 1, [1])";
const SET: &str = "UPDATE sim.t SET v = 2 WHERE p = P AND c = 1";

/// A write under wrong clocks, a write after their correction, a column, and its values in the end.
const CASES: [(&str, &str, &str, &[i64]); 16] = [
    (INSERT, SET, "v", &[2]),
    (INSERT, "UPDATE sim.t SET s = 2 WHERE p = P", "s", &[2]),
    (INSERT, "UPDATE sim.t SET l = [2] WHERE p = P AND c = 1", "l", &[2]),
    (INSERT, "UPDATE sim.t SET l = l + [2, 3] WHERE p = P AND c = 1", "l", &[1, 2, 3]),
    (INSERT, "UPDATE sim.t SET l[0] = 2 WHERE p = P AND c = 1", "l", &[2]),
    (
        "UPDATE sim.t SET l = [1] + l WHERE p = P AND c = 1",
        "UPDATE sim.t SET l = [2] + l WHERE p = P AND c = 1",
        "l",
        &[2, 1],
    ),
    (INSERT, "DELETE v FROM sim.t WHERE p = P AND c = 1", "v", &[]),
    (INSERT, "DELETE FROM sim.t WHERE p = P AND c = 1", "c", &[]),
    (INSERT, "DELETE FROM sim.t WHERE p = P AND c > 0", "c", &[]),
    (INSERT, "DELETE FROM sim.t WHERE p = P", "p", &[]),
    (INSERT, "UPDATE sim.t SET v = 2 WHERE p = P AND c = 1 IF v = 1", "v", &[2]),
    ("DELETE FROM sim.t WHERE p = P", SET, "v", &[2]),
    ("DELETE FROM sim.t WHERE p = P AND c < 5", SET, "v", &[2]),
    ("DELETE FROM sim.t WHERE p = P AND c = 1", "INSERT INTO sim.t (p, c) VALUES (P, 1)", "c", &[1]),
    (
        INSERT,
        "BEGIN BATCH UPDATE sim.t SET v = 2 WHERE p = P AND c = 1; UPDATE sim.t SET v = 2 WHERE p = -1 AND c = 1; APPLY BATCH",
        "v",
        &[2],
    ),
    (
        INSERT,
        "BEGIN BATCH UPDATE sim.t SET v = 2 WHERE p = P AND c = 1; INSERT INTO sim.t (p, c) VALUES (P, 2) IF NOT EXISTS; APPLY BATCH",
        "v",
        &[2],
    ),
];

fn on_partition(statement: &str, partition: usize) -> Request {
    cql(&statement.replace("= P", &format!("= {partition}")).replace("(P,", &format!("({partition},")))
}

fn values(script: &mut Script, column: &str, rest: &str) -> Vec<i64> {
    match script.ask(2, cql(&format!("SELECT {column} AS x FROM {rest}"))) {
        Reply::Rows(rows) => rows.iter().filter_map(|row| row.get("x")).flatten().copied().collect(),
        other => panic!("{other:?}"),
    }
}

fn set_clocks(script: &mut Script, ahead_s: i64) {
    (0..3).for_each(|node| script.set_clock(node, ahead_s * 1_000_000));
    script.run_for(3_000);
}

fn has_error(reply: &Reply, words: &str) -> bool {
    matches!(reply, Reply::Error(error) if error.to_string().contains(words))
}

#[test]
fn each_form_of_write_wins_and_other_rows_get_the_present_time() {
    for has_driver_timestamp in [false, true] {
        let mut script = Script::new(Layout::of(3));
        assert_eq!(script.ask(0, cql(TABLE)), Reply::Done);
        set_clocks(&mut script, 3_600);
        for (partition, (first, ..)) in CASES.iter().enumerate() {
            assert_eq!(script.ask(0, on_partition(first, partition)), Reply::Done);
        }
        set_clocks(&mut script, 0);
        for (partition, (_, second, column, expected)) in CASES.iter().enumerate() {
            let timestamp_us = has_driver_timestamp.then(|| script.now_us());
            assert!(
                script.ask(1, Request { timestamp_us, ..on_partition(second, partition) }).is_success(),
                "{second}"
            );
            assert_eq!(values(&mut script, column, &format!("sim.t WHERE p = {partition}")), *expected, "{second}");
        }
        assert!(values(&mut script, "writetime(v)", "sim.t WHERE p = -1")[0] < script.now_us() + 1_000_000);
        let now_us = script.now_us();
        let explicit = |c| cql(&format!("UPDATE sim.t USING TIMESTAMP {now_us} SET v = 3 WHERE p = 0 AND c = {c}"));
        assert!(has_error(&script.ask(0, explicit(1)), "while a clock was ahead"));
        let same_as_driver = Request { timestamp_us: Some(now_us), ..explicit(1) };
        assert!(has_error(&script.ask(0, same_as_driver), "while a clock was ahead"));
        assert_eq!(script.ask(0, explicit(2)), Reply::Done);
    }
}

#[test]
fn an_entry_that_the_sweep_has_removed_under_wrong_clocks_is_written_again() {
    let mut script = Script::new(Layout::of(3));
    let view = "CREATE MATERIALIZED VIEW sim.mv AS SELECT * FROM sim.t WHERE k IS NOT NULL AND p IS NOT NULL PRIMARY KEY (k, p)";
    for statement in ["CREATE TABLE sim.t (p int PRIMARY KEY, k int)", view] {
        assert_eq!(script.ask(0, cql(statement)), Reply::Done);
    }
    set_clocks(&mut script, 3_600);
    let set = |script: &mut Script, k: i32| {
        let request =
            Request { timestamp_us: Some(script.now_us()), ..cql(&format!("UPDATE sim.t SET k = {k} WHERE p = 1")) };
        assert_eq!(script.ask(0, request), Reply::Done);
    };
    set(&mut script, 1);
    set(&mut script, 2);
    script.run_until("the entry is removed", |script| {
        (0..3).any(|node| script.node(node).unwrap().views.totals().entries_removed > 0)
    });
    set_clocks(&mut script, 0);
    set(&mut script, 1);
    // The removed entry lingers until its time, and must not be the only one.
    set_clocks(&mut script, 7_200);
    assert_eq!(values(&mut script, "p", "sim.mv WHERE k = 1"), [1]);
}

#[test]
fn a_conditional_write_that_is_reported_as_applied_can_be_read() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, cql(TABLE)), Reply::Done);
    for (partition, ahead_us) in [500_000, 1_800_000, 60_000_000].into_iter().enumerate() {
        let delete = format!("DELETE FROM sim.t USING TIMESTAMP {} WHERE p = P AND c = 1", script.now_us() + ahead_us);
        assert_eq!(script.ask(0, on_partition(&delete, partition)), Reply::Done);
        let is_within_skew = ahead_us < 2_000_000;
        for node in 0..3 {
            let reply = script.ask(
                node,
                on_partition(&format!("INSERT INTO sim.t (p, c, v) VALUES (P, 1, {node}) IF NOT EXISTS"), partition),
            );
            assert!(
                if is_within_skew { reply.is_success() } else { has_error(&reply, "s in the future") },
                "{reply:?}"
            );
        }
        assert_eq!(
            values(&mut script, "v", &format!("sim.t WHERE p = {partition}")),
            Vec::from_iter(is_within_skew.then_some(0))
        );
    }
}

#[test]
fn a_client_whose_clock_is_a_little_ahead_loses_no_write() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, cql(TABLE)), Reply::Done);
    for (partition, ahead_s) in [(0, 3_600), (1, 5)] {
        set_clocks(&mut script, ahead_s);
        assert_eq!(script.ask(0, on_partition(INSERT, partition)), Reply::Done);
    }
    set_clocks(&mut script, 0);
    script.run_for(500);
    // The timestamp of partition 1 is within the allowed skew by now.
    for (partition, ahead_us) in [(1, 0), (0, 3_000_000)] {
        let request = Request { timestamp_us: Some(script.now_us() + ahead_us), ..on_partition(SET, partition) };
        assert_eq!(script.ask(1, request), Reply::Done);
        assert_eq!(values(&mut script, "v", &format!("sim.t WHERE p = {partition}")), [2]);
    }
    let explicit = format!("DELETE FROM sim.t USING TIMESTAMP {} WHERE p = 0", script.now_us() + 5_000_000);
    assert!(has_error(&script.ask(0, cql(&explicit)), "while a clock was ahead"));
}

#[test]
fn a_deletion_wins_even_if_it_cannot_read_all_its_rows_in_time() {
    let mut script = Script::new(Layout { timeout_ms: Some(2_000), ..Layout::of(3) });
    assert_eq!(script.ask(0, cql("CREATE TABLE sim.t (p int, c int, v text, PRIMARY KEY (p, c))")), Reply::Done);
    let insert = |c: i32, bytes| cql(&format!("INSERT INTO sim.t (p, c, v) VALUES (0, {c}, '{}')", "x".repeat(bytes)));
    (0..40).for_each(|c| assert_eq!(script.ask(0, insert(c, 600_000)), Reply::Done));
    set_clocks(&mut script, 3_600);
    assert_eq!(script.ask(0, insert(40, 1)), Reply::Done);
    set_clocks(&mut script, 0);
    // Each page waits for this replica.
    script.intercept(dropping(|message| message.step == Step::Read && message.to == 2));
    assert_eq!(script.ask(0, cql("DELETE FROM sim.t WHERE p = 0")), Reply::Done);
    script.deliver_all();
    assert_eq!(script.ask(1, insert(7, 1)), Reply::Done);
    assert_eq!(values(&mut script, "c", "sim.t WHERE p = 0"), [7]);
}

#[test]
fn one_of_two_disagreeing_clocks_expires_nothing() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, cql(TABLE)), Reply::Done);
    assert!(script.ask(0, on_partition(&format!("{INSERT} IF NOT EXISTS USING TTL 3000"), 0)).is_success());
    (0..3).for_each(|node| script.crash(node));
    script.set_clock(2, 86_400_000_000);
    script.start(&[0, 2]);
    assert!(script.ask(2, cql("INSERT INTO sim.t (p, c, v) VALUES (0, 1, 2) IF NOT EXISTS")).is_success());
    assert_eq!(values(&mut script, "v", "sim.t WHERE p = 0"), [1]);
}

#[test]
fn a_driver_with_the_right_time_wins_while_all_clocks_are_ahead() {
    let mut script = Script::new(Layout::of(3));
    assert_eq!(script.ask(0, cql(TABLE)), Reply::Done);
    set_clocks(&mut script, 3_600);
    // Node 1 forgets the jump.
    script.crash(1);
    script.start(&[1]);
    let write = |script: &mut Script, statement: &str, partition, ahead_s: i64| {
        let timestamp_us = Some(script.now_us() + ahead_s * 1_000_000);
        let reply = script.ask(1, Request { timestamp_us, ..on_partition(statement, partition) });
        assert!(reply.is_success(), "{statement}: {reply:?}");
    };
    for (partition, (first, second, column, expected)) in CASES.iter().enumerate() {
        assert_eq!(script.ask(0, on_partition(first, partition)), Reply::Done);
        write(&mut script, second, partition, 0);
        assert_eq!(values(&mut script, column, &format!("sim.t WHERE p = {partition}")), *expected, "{second}");
    }
    assert!(values(&mut script, "writetime(v)", "sim.t WHERE p = -1")[0] <= script.now_us());

    write(&mut script, SET, 99, 0);
    script.run_for(100);
    write(&mut script, INSERT, 99, -1);
    assert_eq!(values(&mut script, "v", "sim.t WHERE p = 99"), [2], "the drivers' writes keep their order");
    write(&mut script, INSERT, 0, -60);
    assert_eq!(values(&mut script, "v", "sim.t WHERE p = 0"), [2], "a chosen old timestamp loses");
    script.run_for(130_000);
    write(&mut script, SET, 0, 3_600);
    write(&mut script, INSERT, 0, 0);
    assert_eq!(values(&mut script, "v", "sim.t WHERE p = 0"), [2], "the drivers have confirmed the jump");
}

#[test]
fn a_driver_with_the_former_time_is_protected_on_all_nodes_and_in_retries() {
    let mut script = Script::new(Layout::of(3));
    for create in [TABLE, "CREATE TABLE sim.s (p int PRIMARY KEY) WITH client_timestamps = 'server'"] {
        assert_eq!(script.ask(0, cql(create)), Reply::Done);
    }
    set_clocks(&mut script, 3_600);
    let at = |script: &Script, statement: &str, partition, ahead_s: i64| Request {
        timestamp_us: Some(script.now_us() + ahead_s * 1_000_000),
        ..on_partition(statement, partition)
    };
    for partition in 0..8 {
        assert_eq!(script.ask(0, on_partition(INSERT, partition)), Reply::Done);
        assert_eq!(script.ask(0, at(&script, SET, 98, 0)), Reply::Done);
        script.run_for(20_000);
        assert_eq!(script.ask(1, at(&script, SET, 99, 3_600)), Reply::Done);
    }
    assert_eq!(script.ask(1, at(&script, SET, 0, -5)), Reply::Done);
    assert_eq!(values(&mut script, "v", "sim.t WHERE p = 0"), [2]);

    let both =
        ["s = 3, v = 9", "s = 9, v = 3"].map(|cells| script.begin(1, at(&script, &SET.replace("v = 2", cells), 1, 0)));
    assert_eq!(both.map(|ticket| script.reply(ticket)), [Reply::Done, Reply::Done]);
    assert_eq!(values(&mut script, "s + v", "sim.t WHERE p = 1"), [12], "concurrent writes do not mix");
    script.intercept(|message| {
        if message.step == Step::Read && message.from == 1 { Treatment::Delay(500_000) } else { Treatment::Deliver }
    });
    let slow = script.begin(1, at(&script, INSERT, 97, 0));
    script.run_for(100);
    assert_eq!([script.ask(0, at(&script, SET, 97, 0)), script.reply(slow)], [Reply::Done, Reply::Done]);
    script.deliver_all();
    assert_eq!(values(&mut script, "v", "sim.t WHERE p = 97"), [2], "a slow read does not change the drivers' order");
    assert_eq!(
        [script.ask(0, at(&script, SET, 96, 1)), script.ask(0, at(&script, INSERT, 96, 0))],
        [Reply::Done, Reply::Done]
    );
    assert_eq!(values(&mut script, "v", "sim.t WHERE p = 96"), [2], "a driver's clock may be a little ahead");
    let explicit = SET.replace("SET", &format!("USING TIMESTAMP {} SET", script.now_us() - 500));
    assert!(has_error(&script.ask(1, at(&script, &explicit, 2, 0)), "Leave out USING TIMESTAMP"));

    script.intercept(dropping(|message| message.step == Step::Read));
    assert!(has_error(&script.ask(1, at(&script, SET, 3, 0)), "correct the clocks"));
    assert_eq!(script.ask(1, at(&script, "INSERT INTO sim.s (p) VALUES (1)", 0, 0)), Reply::Done);
}
