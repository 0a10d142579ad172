//! The sweep of a large Paxos state reads only what has changed, and still finishes each proposal.

use starling_simulation::cost::Payer;
use starling_simulation::transactions::{Layout, Reply, Script, Step};

use super::{BACKGROUND_MS, cql, dropping};

fn with_large_state() -> Script {
    let mut script = Script::metered(Layout::of(3));
    assert!(script.ask(0, cql("CREATE TABLE sim.t (k text PRIMARY KEY, v int)")).is_success());
    for key in 0..100 {
        assert!(script.ask(0, cql(&format!("INSERT INTO sim.t (k) VALUES ('{key:5000}') IF NOT EXISTS"))).is_success());
    }
    script.run_for(BACKGROUND_MS);
    script
}

#[test]
fn an_unchanged_state_is_not_read() {
    let mut script = with_large_state();
    script.take_costs();
    script.run_for(BACKGROUND_MS);
    let costs = script.take_costs().into_iter().filter(|((payer, _), _)| *payer == Payer::Transactions);
    assert_eq!(costs.map(|(_, amount)| amount.bytes).sum::<u64>(), 0);
}

/// Whether a write appears that only its coordinator has accepted, and that several sweeps have failed to finish.
fn finishes_proposal() -> bool {
    let mut script = with_large_state();
    script.intercept(dropping(|message| message.step == Step::Accept));
    script.begin(0, cql("INSERT INTO sim.t (k, v) VALUES ('late', 1) IF NOT EXISTS"));
    script.run_for(100);
    // Without a quorum no round begins, so no promise is written that would have the token read again.
    script.intercept(dropping(|_| true));
    script.run_for(3 * BACKGROUND_MS);
    script.intercept(dropping(|message| message.step == Step::Repair));
    script.run_for(BACKGROUND_MS);
    match script.ask(1, cql("SELECT v FROM sim.t WHERE k = 'late'")) {
        Reply::Rows(rows) => rows.len() == 1,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_proposal_stays_known_until_it_is_finished() {
    assert!(finishes_proposal());
}

#[cfg(feature = "planted")]
#[test]
fn a_sweep_that_forgets_leaves_the_proposal_unfinished() {
    starling_planted::Flaw::plant(Some(starling_planted::Flaw::SweepForgetsUnfinished));
    assert!(!finishes_proposal());
}
