//! Transactions whose keys never meet, on links that can carry only so many messages.

use starling_simulation::transactions::{Request, Script, Treatment};

use super::{Crowd, Tally, add, audit, cluster, list};
use crate::transactions::{cql, with_planted_bugs};

/// The time that the network takes for one message, in microseconds. Messages queue for it, as real messages do for a core.
const MESSAGE_US: u64 = 100;

/// Runs a load for some seconds, and counts the answers of all but the first three.
fn run_wide(clients: usize, request: fn(&[usize]) -> Request) -> Tally {
    let (mut script, mut crowd, mut keys) = (cluster(0, 1), Crowd::default(), 1..);
    let mut free_at_us = 0;
    script.intercept(move |message| {
        if !message.step.is_of_paxos() {
            return Treatment::Deliver;
        }
        free_at_us = message.sent_us.max(free_at_us) + MESSAGE_US;
        Treatment::Delay(free_at_us - message.sent_us)
    });
    let mut run = |script: &mut Script, ms| {
        crowd.run(script, (clients, ms), |_, _| request(&Vec::from_iter(keys.by_ref().take(20))))
    };
    run(&mut script, 3_000);
    run(&mut script, 4_000)
}

fn keeps_its_rate(request: fn(&[usize]) -> Request, clients: usize) -> bool {
    let [enough, too_many] = [6, clients].map(|clients| run_wide(clients, request));
    let (done, failed) = (too_many.done.iter().sum::<u64>(), too_many.failures.len() as u64);
    println!(
        "6 and {clients} clients: {:.0} and {:.0} a second. Of the last, {done} succeeded, {} were refused and {failed} failed",
        enough.rate(),
        too_many.rate(),
        too_many.refused
    );
    enough.refused == 0 && too_many.rate() >= 0.8 * enough.rate() && failed <= done / 10
}

fn set(keys: &[usize]) -> Request {
    cql(&format!("BEGIN TRANSACTION UPDATE sim.t SET n = 1 WHERE k IN ({}); COMMIT TRANSACTION", list(keys)))
}

/// Adding to a missing row writes nothing, so that transaction is answered before it has unlocked.
fn writers_keep_their_rate() -> bool {
    keeps_its_rate(set, 150) && keeps_its_rate(add, 150)
}

fn readers_keep_their_rate() -> bool {
    keeps_its_rate(audit, 600)
}

with_planted_bugs! {
    too_many_wide_writers_are_refused_early: writers_keep_their_rate, AllTransactionsBegin;
    too_many_wide_readers_are_refused_early: readers_keep_their_rate, AllTransactionsBegin;
}

#[test]
fn a_long_link_is_no_overload() {
    let (mut script, mut crowd, mut keys) = (cluster(220, 1), Crowd::default(), 1..);
    let mut run = |load| crowd.run(&mut script, load, |_, _| set(&Vec::from_iter(keys.by_ref().take(20))));
    run((3, 1_500));
    // The window has to grow for so many clients.
    run((75, 2_500));
    let tally = run((75, 2_500));
    println!("{:.0} transactions a second", tally.rate());
    assert_eq!((tally.refused, tally.failures.len()), (0, 0));
    assert!(tally.done.iter().all(|done| *done >= 2), "{:?}", tally.done);
}
