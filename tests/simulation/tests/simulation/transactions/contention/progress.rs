//! Drawn loads must make progress: more clients do not lower the throughput, no client starves, and the throughput returns after a burst.

use std::collections::BTreeSet;

use starling_simulation::random::Random;
use starling_simulation::transactions::{Request, Treatment};

use super::{Crowd, Tally, add, add_if, audit, cluster, read_serially};
use crate::transactions::{cql, with_planted_bugs};

/// Each phase lasts as long as so many requests take before the burst. Fewer would leave too much to chance.
const PHASE_REQUESTS: f64 = 500.0;
/// No request may fail while the mean latency is below this, in milliseconds. The timeout is ten times as long.
const LIGHT_LOAD_MS: f64 = 200.0;

#[derive(Clone, Copy, Debug)]
struct Load {
    round_trip_ms: u64,
    /// The number of clients before and after the burst, and during it.
    clients: (usize, usize),
    keys: u64,
    /// Whether the lowest keys are drawn most often.
    is_skewed: bool,
    readers_per_mille: u64,
    /// The partitions of a transaction. 0 stands for conditional writes and serial reads of a plain table.
    size: u64,
}

impl Load {
    fn drawn(random: &mut Random) -> Load {
        let (size, few) = (random.pick(&[0, 1, 2, 2, 4]), random.pick(&[3, 6]));
        Load {
            round_trip_ms: random.pick(&[2, 10, 30]),
            clients: (few, few * random.pick(&[4, 8])),
            keys: random.pick(&[1, 4, 16, 64]).max(size),
            is_skewed: random.one_in(2),
            readers_per_mille: random.pick(&[0, 500, 900]),
            size,
        }
    }

    fn request(&self, random: &mut Random) -> Request {
        let mut keys = BTreeSet::new();
        while keys.len() < self.size.max(1) as usize {
            let below = if self.is_skewed { random.between(1, self.keys) } else { self.keys };
            keys.insert(random.below(below) as usize);
        }
        match (&Vec::from_iter(keys)[..], random.per_mille(self.readers_per_mille)) {
            ([key], true) if self.size == 0 => read_serially(*key),
            ([key], false) if self.size == 0 => {
                cql(&format!("UPDATE sim.plain SET n = n + 1 WHERE k = {key} IF n >= 0"))
            }
            (keys, true) => audit(keys),
            ([tested, written @ ..], false) if !written.is_empty() && random.one_in(4) => add_if(*tested, written),
            (keys, false) => add(keys),
        }
    }
}

/// The broken promises of one seed.
fn problems(seed: u64) -> Vec<String> {
    let mut random = Random::new(seed);
    let load = Load::drawn(&mut random);
    let (mut script, mut crowd) = (cluster(load.round_trip_ms, load.keys as usize), Crowd::default());
    let (few, many) = load.clients;
    let pilot = crowd.run(&mut script, (few, 100 * (load.round_trip_ms + 5)), |_, _| load.request(&mut random));
    let ms = (1e3 * PHASE_REQUESTS / pilot.rate().max(1.0)) as u64;
    let [before, _, burst, _, after]: [Tally; 5] = [(few, ms), (many, ms / 4), (many, ms), (few, ms / 2), (few, ms)]
        .map(|phase| crowd.run(&mut script, phase, |_, _| load.request(&mut random)));
    let rates = [&before, &burst, &after].map(Tally::rate);
    let (least, mean) = (burst.done.iter().min().copied().unwrap_or(0), burst.done.iter().sum::<u64>() / many as u64);
    let is_light = |tally: &Tally| 1e3 * tally.done.len() as f64 / tally.rate() < LIGHT_LOAD_MS;
    let is_served = |tally: &Tally| !is_light(tally) || tally.failures.is_empty() && tally.refused == 0;
    println!(
        "seed {seed}: {load:?}: {rates:.0?} a second. In the burst, each client had at least {least} and on average {mean} successes; \
         {} requests were refused, and {} failed",
        burst.refused,
        burst.failures.len()
    );
    let promises = [
        (rates[1] >= 0.8 * rates[0], "the throughput falls when clients are added"),
        (rates[2] >= 0.8 * rates[0], "the throughput does not return after the burst"),
        (least > 0 && least >= mean / 10, "a client starves"),
        ([&before, &burst, &after].into_iter().all(is_served), "requests fail under a light load"),
    ];
    promises.into_iter().filter(|(is_kept, _)| !is_kept).map(|(_, problem)| format!("seed {seed}: {problem}")).collect()
}

#[test]
fn drawn_loads_make_progress() {
    let problems = Vec::from_iter((0..crate::seed_count(12, 80)).flat_map(problems));
    assert!(problems.is_empty(), "{problems:#?}");
}

fn transactions_on_the_same_rows_all_succeed() -> bool {
    let (mut script, mut crowd) = (cluster(10, 12), Crowd::default());
    let keys = Vec::from_iter(0..12);
    // With uneven delays, each coordinator gets some of the locks first.
    let mut random = Random::new(3);
    script.intercept(move |_| Treatment::Delay(random.below(10_000)));
    let tally = crowd.run(&mut script, (3, 5_000), |_, _| add(&keys));
    println!("{:?} succeeded, and {} failed", tally.done, tally.failures.len());
    tally.failures.is_empty() && tally.done.iter().all(|done| *done >= 3)
}

with_planted_bugs! {
    locking_at_once_does_not_deadlock: transactions_on_the_same_rows_all_succeed, WaitsWithLaterLocks;
}
