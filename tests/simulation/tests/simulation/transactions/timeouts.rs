//! Timeouts that an operator changes for the whole cluster.

use starling_simulation::transactions::{Layout, Script, Step, Treatment};

use super::{cql, dropping};

#[test]
fn requests_follow_the_timeouts_of_the_cluster() {
    let mut script = Script::new(Layout::of(3));
    assert!(script.ask(0, cql("CREATE TABLE sim.a (k int PRIMARY KEY)")).is_success());
    for (key, statement) in [
        ("write_request_timeout", "INSERT INTO sim.a (k) VALUES (1)"),
        ("read_request_timeout", "SELECT * FROM sim.a WHERE k = 1"),
        ("range_request_timeout", "SELECT * FROM sim.a"),
    ] {
        for value in [Some("50ms"), None] {
            script.set(key, value);
            script.intercept(|_| Treatment::Delay(50_000));
            assert_eq!(script.ask(1, cql(statement)).is_success(), value.is_none(), "{key} {value:?}");
            script.deliver_all();
        }
    }
}

#[test]
fn a_former_timeout_counts_for_the_writes_of_its_time_after_a_restart() {
    let mut script = Script::new(Layout::of(3));
    ["1m", "5s", "3s"].into_iter().for_each(|value| script.set("write_request_timeout", Some(value)));
    script.crash(1);
    script.start(&[1]);
    let (node, now_ms) = (script.node(1).unwrap(), script.now_us() / 1_000);
    let metadata = &node.cluster_state().unwrap().metadata;
    assert_eq!([now_ms, now_ms + 3_600_000].map(|at_ms| node.write_timeout_at_ms(metadata, at_ms)), [60_000, 3_000]);
}

#[test]
fn a_service_level_shortens_all_requests_and_lengthens_reads() {
    let mut script = Script::new(Layout::of(3));
    assert!(script.ask(0, cql("CREATE TABLE sim.a (k int PRIMARY KEY)")).is_success());
    let succeed = |script: &mut Script, options| {
        script.limit_role(options);
        script.intercept(|_| Treatment::Delay(50_000));
        let outcomes = ["INSERT INTO sim.a (k) VALUES (1)", "SELECT * FROM sim.a WHERE k = 1", "SELECT * FROM sim.a"]
            .map(|statement| script.ask(1, cql(statement)).is_success());
        script.deliver_all();
        outcomes
    };
    assert_eq!(succeed(&mut script, "timeout = 50ms"), [false; 3]);
    assert_eq!(succeed(&mut script, "shares = 5"), [true; 3]);
    for kind in ["write", "read", "range"] {
        script.set(&format!("{kind}_request_timeout"), Some("50ms"));
    }
    assert_eq!(succeed(&mut script, "timeout = 5s"), [false, true, true]);
}

#[test]
fn a_short_timeout_of_a_level_causes_no_hints() {
    let mut script = Script::new(Layout { has_hints: true, ..Layout::of(3) });
    assert!(script.ask(0, cql("CREATE TABLE sim.a (k int PRIMARY KEY)")).is_success());
    script.limit_role("timeout = 20ms");
    script.intercept(|_| Treatment::Delay(50_000));
    assert!(!script.ask(1, cql("INSERT INTO sim.a (k) VALUES (1)")).is_success());
    for _ in 0..50 {
        script.run_for(10);
        assert!(script.node(1).unwrap().handoff.pending().is_empty());
    }
}

#[test]
fn a_write_that_a_level_has_timed_out_still_gets_its_hints() {
    let mut script = Script::new(Layout { has_hints: true, ..Layout::of(3) });
    assert!(script.ask(0, cql("CREATE TABLE sim.a (k int PRIMARY KEY)")).is_success());
    script.limit_role("timeout = 20ms");
    script.intercept(dropping(|message| matches!(message.step, Step::Write | Step::Hint)));
    assert!(!script.ask(1, cql("INSERT INTO sim.a (k) VALUES (1)")).is_success());
    script.run_for(3_000);
    assert_eq!(script.node(1).unwrap().handoff.pending().len(), 2);
}
