//! The rates of typical loads on hot rows, and the latency over a long link. They count simulated time, in which only messages and
//! syncs take time. docs/manual/figures.md has the printed figures.

use starling_simulation::random::Random;
use starling_simulation::transactions::{Layout, Request, Script, Treatment};

use super::{Crowd, Tally, add, add_if, audit, cluster, measure, read_serially, with_rows};
use crate::transactions::{cql, with_planted_bugs};

const ACCOUNTS: [usize; 8] = [0, 1, 2, 3, 4, 5, 6, 7];

fn transfer(random: &mut Random) -> Request {
    let payer = random.below(8) as usize;
    add(&[payer, (payer + random.between(1, 7) as usize) % 8])
}

fn readers_recover_after_writes() -> bool {
    let (mut script, mut crowd, mut random) = (cluster(10, 8), Crowd::default(), Random::new(1));
    let before = crowd.run(&mut script, (24, 500), |_, _| audit(&ACCOUNTS)).rate();
    let mixed = |client, _| if client < 24 { audit(&ACCOUNTS) } else { transfer(&mut random) };
    let during = crowd.run(&mut script, (32, 4_000), mixed);
    let during = during.done[..24].iter().sum::<u64>() / 4;
    crowd.run(&mut script, (24, 4_500), |_, _| audit(&ACCOUNTS));
    let after = crowd.run(&mut script, (24, 500), |_, _| audit(&ACCOUNTS)).rate();
    println!("24 readers of 8 rows: {before:.0} a second, {during} with 8 writers, and {after:.0} after them");
    after >= 0.9 * before
}

fn readers_of_one_row_share_rounds() -> bool {
    let mut script = cluster(20, 1);
    let mut rate = |request: Request| measure(&mut script, (200, 300), |_| request.clone()).rate();
    let plain = rate(cql("SELECT n FROM sim.plain WHERE k = 0"));
    let ratios = [rate(cql("SELECT n FROM sim.t WHERE k = 0")) / plain, rate(read_serially(0)) / plain];
    println!("200 readers of one row, against plain reads: {ratios:.2?} in the mode full, and at SERIAL");
    ratios.iter().all(|ratio| *ratio >= 0.4)
}

/// A shared round takes two round trips, and three coordinators take turns. So a write takes at least six times as long as a plain write.
fn writers_of_one_row_share_rounds() -> bool {
    let mut script = cluster(20, 1);
    let mut rate = |text: &str, ms| measure(&mut script, (200, ms), |_| cql(text)).rate();
    let plain = rate("UPDATE sim.plain SET n = 1 WHERE k = 0", 200);
    let texts = ["UPDATE sim.t SET n = 1 WHERE k = 0", "UPDATE sim.plain SET n = n + 1 WHERE k = 0 IF n >= 0"];
    let ratios = texts.map(|text| rate(text, 1_000) / plain);
    println!("200 writers of one row, against plain writes: {ratios:.3?} in the mode full, and with a condition");
    ratios.iter().all(|ratio| *ratio >= 0.07)
}

fn orders_do_not_queue_at_a_tested_row() -> bool {
    let mut script = cluster(10, 97);
    let own = |client: usize| [1 + 2 * client, 2 + 2 * client];
    let untested = measure(&mut script, (48, 500), |client| add(&own(client))).rate();
    let tested = measure(&mut script, (48, 500), |client| add_if(0, &own(client))).rate();
    let is_writer = |client| client == 48;
    let changing =
        measure(&mut script, (49, 500), |client| if is_writer(client) { add(&[0]) } else { add_if(0, &own(client)) });
    println!(
        "48 clients order {untested:.0} times a second; {tested:.0} with a tested row, and {:.0} while it is written",
        changing.rate()
    );
    tested >= 0.5 * untested && changing.failures.is_empty()
}

fn latency_does_not_grow_with_the_partitions() -> bool {
    has_short_latencies(cluster(80, 101))
}

/// Three datacenters have two nodes and one replica each. So the coordinator lacks half of the partitions.
fn latency_does_not_grow_with_the_nodes() -> bool {
    let mut script = with_rows(Script::in_datacenters(Layout { replicas: 1, ..Layout::of(6) }, 3), 101);
    script.intercept(|message| Treatment::Delay(if message.from % 3 == message.to % 3 { 0 } else { 40_000 }));
    has_short_latencies(script)
}

fn has_short_latencies(mut script: Script) -> bool {
    [2, 10, 100].into_iter().all(|partitions| {
        let keys = Vec::from_iter(0..partitions);
        [add(&keys), add_if(0, &keys[1..])].into_iter().all(|request| {
            script.run_for(500);
            let began_us = script.now_us();
            let (reply, ms) = (script.ask(0, request), (script.now_us() - began_us) / 1_000);
            println!("{partitions} partitions with round trips of 80 ms: {ms} ms");
            reply.is_success() && ms <= 450
        })
    })
}

fn overload_wastes_no_work() -> bool {
    let mut random = Random::new(2);
    let [few, enough, too_many] = [4, 12, 300].map(|clients| {
        let (mut script, mut crowd) = (cluster(10, 8), Crowd::default());
        crowd.run(&mut script, (clients, 2_500), |_, _| transfer(&mut random));
        crowd.run(&mut script, (clients, 20_000), |_, _| transfer(&mut random))
    });
    let (rates, done) = ([&few, &enough, &too_many].map(Tally::rate), too_many.done.iter().sum::<u64>());
    println!(
        "transfers a second of 4, 12 and 300 clients: {rates:.0?}. Of the last, {done} succeeded, {} were refused and {} failed",
        too_many.refused,
        too_many.failures.len()
    );
    rates[2] >= 0.8 * rates[0].max(rates[1]) && too_many.failures.len() as u64 <= done / 2
}

with_planted_bugs! {
    readers_get_their_rate_back: readers_recover_after_writes, LockChangesVersion;
    waiting_reads_share_a_round: readers_of_one_row_share_rounds, RoundsAreNotShared;
    waiting_writes_share_a_round: writers_of_one_row_share_rounds, RoundsAreNotShared;
    a_tested_row_is_not_locked: orders_do_not_queue_at_a_tested_row, ReadsAreLocked;
    a_transaction_takes_five_round_trips: latency_does_not_grow_with_the_partitions, LocksOneByOne;
    a_near_voter_accepts_first: latency_does_not_grow_with_the_nodes, OnlyOwnReplicaAcceptsFirst;
    hopeless_transactions_are_refused_early: overload_wastes_no_work, HopelessRequestsWait;
}
