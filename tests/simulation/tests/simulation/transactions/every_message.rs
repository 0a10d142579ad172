//! Kills the coordinator of one request at each of its messages in turn: before it is sent, after it is sent, and when its
//! answer arrives. The coordinator is a replica, or no replica.

use starling_simulation::transactions::model::Operation::{Append, Insert};
use starling_simulation::transactions::{Reply, Request, Script, Ticket, Treatment, Work};

use super::{APPLIED, BACKGROUND_MS, KEY, cluster, has_part, increment, on_key, read};

/// Sends `request(n)` for n = 0, 1, ..., and kills its coordinator at the n-th point, until a coordinator survives. `check`
/// gets another node, n and the request, while the coordinator is down. All oracles run at the end.
fn kill_at_every_message(request: impl Fn(u32) -> Request, check: impl Fn(&mut Script, usize, u32, Ticket)) {
    for is_replica in [true, false] {
        let (mut script, cast) = cluster(|layout| layout);
        let coordinator = if is_replica { cast.a } else { cast.x };
        assert_eq!(script.ask(cast.y, on_key(Insert(0, 0))), APPLIED);
        // The first counter update with an id creates the companion tables.
        assert_eq!(script.ask(cast.y, increment(1_000).with_id(u128::MAX)), Reply::Done);
        let mut kills = 0;
        loop {
            script.run_for(100);
            let mut points = 0..;
            script.intercept(move |message| {
                let treatments: &[Treatment] = match message.step.is_of_transaction() {
                    true if message.from == coordinator => &[Treatment::KillBeforeSending, Treatment::KillAfterSending],
                    true if message.to == coordinator => &[Treatment::KillReceiver],
                    _ => &[],
                };
                let due = treatments.iter().find(|_| points.next() == Some(kills));
                due.copied().unwrap_or(Treatment::Deliver)
            });
            let ticket = script.begin(coordinator, request(kills));
            let reply = script.reply(ticket);
            script.run_for(100);
            script.deliver_all();
            if script.node(coordinator).is_some() {
                assert!(reply.is_success(), "{reply:?}");
                break;
            }
            check(&mut script, cast.y, kills, ticket);
            script.start(&[coordinator]);
            kills += 1;
        }
        println!("{kills} kills");
        assert!(kills >= 3, "{kills} kills");
        script.finish();
    }
}

fn count_in_list(script: &mut Script, node: usize, element: u32) -> usize {
    read(script, node).rows[&0].list.iter().filter(|found| **found == i64::from(element)).count()
}

#[test]
fn a_conditional_write_applies_once_or_never() {
    kill_at_every_message(
        |n| on_key(Append(0, n.into())),
        |script, node, n, ticket| {
            let least = usize::from(script.reply(ticket) == APPLIED);
            assert!((least..=1).contains(&count_in_list(script, node, n)));
        },
    );
}

#[test]
fn a_conditional_write_that_is_retried_with_its_id_applies_once() {
    kill_at_every_message(
        |n| on_key(Append(0, n.into())).with_id(n.into()),
        |script, node, n, ticket| {
            let retry = script.retry(node, ticket);
            assert_eq!(script.reply(retry), APPLIED);
            assert_eq!(count_in_list(script, node, n), 1);
        },
    );
}

/// The oracle of counters checks each read, update by update.
fn read_counters(script: &mut Script, node: usize) {
    assert!(script.ask(node, Request::new(Work::ReadCounters(KEY))).is_success());
}

#[test]
fn a_counter_update_counts_once_or_never() {
    kill_at_every_message(increment, |script, node, _, _| read_counters(script, node));
}

#[test]
fn a_counter_update_that_is_retried_with_its_id_counts_once() {
    kill_at_every_message(
        |n| increment(n).with_id(n.into()),
        |script, node, _, ticket| {
            let retry = script.retry(node, ticket);
            assert_eq!(script.reply(retry), Reply::Done);
            read_counters(script, node);
        },
    );
}

#[test]
fn a_logged_batch_becomes_whole_or_stays_absent_without_its_coordinator() {
    const PLACES: [i32; 2] = [0, 3];
    kill_at_every_message(
        |n| Request::new(Work::Batch(n as i32, PLACES.to_vec())),
        |script, node, n, _| {
            script.run_for(BACKGROUND_MS);
            let [first, second] = PLACES.map(|place| has_part(script, node, n as i32, place));
            assert_eq!(first, second, "batch {n}");
        },
    );
}
