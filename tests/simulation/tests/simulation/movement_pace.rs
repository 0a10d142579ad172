//! Each step of a range movement follows the event that it needs, and waits for no timer. All times are simulated.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use starling_cluster::Metadata;
use starling_simulation::transactions::{Layout, Request, Script, Step, Treatment, Work};

/// The time that one step may take, in microseconds. A step needs a few ticks of the simulated nodes, which are 100 ms apart. The
/// timers that repeat a step take a second or longer.
const STEP_US_MAX: i64 = 700_000;
const NODES: usize = 3;

fn metadata(script: &Script, node: usize) -> Option<Arc<Metadata>> {
    Some(script.node(node)?.view()?.metadata.clone())
}

fn has_movements(script: &Script) -> bool {
    metadata(script, 0).unwrap().all_movements().next().is_some()
}

/// Runs the cluster until a condition holds, and checks that this has taken no longer than one step.
fn expect_soon(script: &mut Script, what: &str, holds: impl FnMut(&Script) -> bool) {
    let began_us = script.now_us();
    script.run_until(what, holds);
    let waited_us = script.now_us() - began_us;
    assert!(waited_us <= STEP_US_MAX, "it took {waited_us} us until {what}");
}

/// Waits until the new replicas have all data, and checks that the movements then end soon, even without gossip.
fn expect_prompt_end(script: &mut Script) {
    script.run_until("the new replicas are complete", |script| {
        metadata(script, 0).unwrap().all_movements().all(|(_, movement)| movement.is_complete())
    });
    script.intercept(|message| if message.step == Step::Gossip { Treatment::Drop } else { Treatment::Deliver });
    expect_soon(script, "the movements have ended", |script| !has_movements(script));
    script.deliver_all();
}

#[test]
fn join_goes_from_step_to_step_without_waiting() {
    for seed in 0..4 {
        let mut script = Script::new(Layout { seed, ..Layout::of(NODES) });
        // Ranges that are complete early must not delay the report of the last range.
        for statement in [
            "CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE other.items (k int PRIMARY KEY)",
        ] {
            script.ask(0, Request::new(Work::Cql(statement.into())));
        }
        assert_eq!(metadata(&script, 0).unwrap().schema.keyspaces["other"].tables.len(), 1);
        script.intercept(
            |message| if message.step == Step::Repair { Treatment::Delay(5_000) } else { Treatment::Deliver },
        );
        let joiner = script.add_node();
        script.run_until("the ranges begin to move", has_movements);
        script.run_until("the new node has copied all ranges", |script| {
            let transfers = script.node(joiner).map(|node| node.anti_entropy.transfers()).unwrap_or_default();
            !transfers.is_empty() && transfers.iter().all(|table| table.ranges_left == 0)
        });
        expect_soon(&mut script, "the second step has begun", |script| {
            metadata(script, 0).unwrap().all_movements().all(|(_, movement)| movement.is_joint)
        });
        expect_prompt_end(&mut script);
        expect_soon(&mut script, "the new node is a member", |script| !script.is_moving());
    }
}

#[test]
fn raised_replication_factor_takes_effect_as_soon_as_the_new_replicas_are_complete() {
    for seed in 0..4 {
        let mut script = Script::new(Layout { seed, replicas: 2, ..Layout::of(NODES) });
        let raise = "ALTER KEYSPACE sim WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
        script.begin(0, Request::new(Work::Cql(raise.into())));
        script.run_until("the ranges begin to move", has_movements);
        expect_prompt_end(&mut script);
    }
}

#[test]
fn the_rate_of_a_stalled_copy_falls() {
    let mut script = Script::new(Layout::of(NODES));
    script
        .intercept(|message| if message.step == Step::Repair { Treatment::Delay(50_000) } else { Treatment::Deliver });
    let joiner = script.add_node();
    let elapsed_us = |script: &Script| {
        let transfers = script.node(joiner).map(|node| node.anti_entropy.transfers()).unwrap_or_default();
        transfers.iter().filter(|table| table.bytes > 0 && table.done < 1.0).map(|table| table.elapsed_us).max()
    };
    script.run_until("a part has arrived", |script| elapsed_us(script).is_some());
    script.intercept(|message| if message.step == Step::Repair { Treatment::Drop } else { Treatment::Deliver });
    let until_us = script.now_us() + 3_000_000;
    script.run_until("three seconds have passed", |script| script.now_us() > until_us);
    assert!(elapsed_us(&script) > Some(2_500_000), "{:?}", elapsed_us(&script));
}
