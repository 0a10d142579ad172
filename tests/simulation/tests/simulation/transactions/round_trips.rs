//! Counts the round trips of requests without contention, by their latency on a slow network.

use starling_ring::ConsistencyLevel::Any;
use starling_simulation::transactions::model::Operation::{Insert, Read};
use starling_simulation::transactions::{Layout, Request, Script, Treatment};

use super::{cluster, cql, dropping, on_key};

/// Much longer than the simulated disks and clients take, in microseconds.
const ROUND_TRIP_US: u64 = 80_000;

fn round_trips(script: &mut Script, node: usize, request: Request) -> u64 {
    script.run_for(500);
    let began_us = script.now_us();
    let reply = script.ask(node, request);
    assert!(reply.is_success(), "{reply:?}");
    script.now_us().abs_diff(began_us) / ROUND_TRIP_US
}

#[test]
fn an_uncontended_write_takes_two_round_trips_and_a_serial_read_one() {
    let (mut script, cast) = cluster(|layout| layout);
    script.intercept(|_| Treatment::Delay(ROUND_TRIP_US / 2));
    assert_eq!(round_trips(&mut script, cast.a, on_key(Insert(0, 1))), 2);
    assert_eq!(round_trips(&mut script, cast.b, on_key(Insert(1, 1)).with_id(1)), 2);
    // A coordinator that is no replica commits in a third round trip, which the level ANY does not wait for.
    assert_eq!(round_trips(&mut script, cast.x, on_key(Insert(2, 1)).at(Any)), 2);
    assert_eq!(round_trips(&mut script, cast.x, on_key(Insert(3, 1))), 3);
    for node in [cast.c, cast.y] {
        assert_eq!(round_trips(&mut script, node, on_key(Read)), 1);
        assert_eq!(round_trips(&mut script, node, on_key(Insert(0, 2))), 1, "a false condition");
        assert_eq!(round_trips(&mut script, node, on_key(Read)), 1, "a read after a false condition");
    }
    script.finish();
}

#[test]
fn a_write_to_another_datacenter_does_not_wait_for_a_silent_replica_to_forward_it() {
    let mut script = Script::new(Layout { has_remote_node: true, ..Layout::of(4) });
    assert!(script.ask(0, cql("CREATE TABLE sim.t (p int PRIMARY KEY)")).is_success());
    script.intercept(dropping(|message| (message.from, message.to) == (3, 1)));
    script.run_for(10_000);
    for key in 0..20 {
        assert_eq!(round_trips(&mut script, 3, cql(&format!("INSERT INTO sim.t (p) VALUES ({key})"))), 0);
    }
}
