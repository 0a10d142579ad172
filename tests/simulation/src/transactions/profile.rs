//! The configuration that a seed of this scenario draws, on top of the cluster's [`Shape`].

use super::request::CREATE_COUNTERS;
use crate::focus::Focus;
use crate::random::Random;
use crate::shape::Shape;
use crate::world::RunOptions;

/// Faults and the operator's pauses take a third of their usual time, because a run is short.
const PACE: u64 = 3;
/// `gc_grace_seconds` of clusters that purge during a run. With the margin of the repair watermark, it is longer than any
/// message is delayed.
pub(super) const SHORT_GC_GRACE_S: u32 = 5;
pub(super) const DEFAULT_GC_GRACE_S: u32 = 864_000;

/// The load, the settings and the faults of single messages.
#[derive(Clone, Debug)]
pub struct Profile {
    /// Number of clients.
    pub clients: usize,
    /// Whether clients draw requests. Otherwise a script sends them.
    pub has_load: bool,
    /// Whether clients repeat requests with an id although no attempt has failed.
    pub repeats: bool,
    /// Number of partitions that clients use at a time.
    pub hot_keys: u64,
    /// Time between two bursts, in microseconds. All clients begin a burst together, so that they contend.
    pub beat_us: u64,
    /// The load lasts so many times as long as usual, and is that much thinner.
    pub stretch: u64,
    pub gc_grace_s: u32,
    /// The settings `write_request_timeout` and `read_request_timeout`, in milliseconds.
    pub timeout_ms: u64,
    /// Per mille of the messages of requests that are lost, in addition to the network's faults.
    pub loss: u64,
    /// Per mille of those messages that are delayed.
    pub straggling: u64,
    /// A node is killed at one in so many of those messages; 0 for never.
    pub kill_one_in: u64,
    /// Whether all machines sync their commit logs periodically. Only Paxos and counters are durable then.
    pub is_all_periodic: bool,
    /// Whether the run goes on until the companion tables are empty. That takes more than ten simulated minutes.
    pub awaits_purge: bool,
}

impl Profile {
    /// One client without load or faults, and the default timeout.
    pub(super) fn quiet(gc_grace_s: u32) -> Self {
        Profile {
            clients: 1,
            has_load: false,
            repeats: false,
            hot_keys: 2,
            beat_us: 200_000,
            stretch: 1,
            gc_grace_s,
            timeout_ms: 2_000,
            loss: 0,
            straggling: 0,
            kill_one_in: 0,
            is_all_periodic: false,
            awaits_purge: false,
        }
    }

    fn drawn(random: &mut Random, options: &RunOptions) -> Self {
        // Only a longer run purges during the load.
        let (gc_grace_s, stretch) = if random.one_in(8) { (SHORT_GC_GRACE_S, 4) } else { (DEFAULT_GC_GRACE_S, 1) };
        let sequential = Profile { has_load: true, stretch, ..Profile::quiet(gc_grace_s) };
        let clients = random.between(8, 14);
        let contended = Profile {
            clients: clients as usize,
            repeats: true,
            hot_keys: random.between(2, 7),
            beat_us: clients * stretch * 10_000,
            awaits_purge: options.is_calm || random.one_in(250),
            ..sequential
        };
        match (options.is_calm, options.plant) {
            // Contention and repeated requests alone expose some planted bugs.
            (true, Some(_)) => sequential,
            (true, None) => contended,
            (false, _) => Profile {
                timeout_ms: random.pick(&[300, 300, 300, 700, 2_000]),
                loss: random.pick(&[0, 5, 20, 60]),
                straggling: random.pick(&[0, 10, 40, 120]),
                kill_one_in: random.pick(&[0, 3_000, 1_000, 400]),
                ..contended
            },
        }
    }

    /// Whether tombstones are purged within seconds.
    pub fn purges(&self) -> bool {
        self.gc_grace_s == SHORT_GC_GRACE_S
    }

    /// The profile in the scenario `mixed`. It has fewer clients, because other workloads run too.
    pub fn mixed(random: &mut Random, shape: &Shape) -> Self {
        let (drawn, clients) = (Profile::drawn(random, &RunOptions::default()), random.between(2, 8));
        let (purges, timeout_ms) =
            shape.mix.as_ref().map_or((false, drawn.timeout_ms), |mix| (mix.purges, mix.timeout_ms));
        Profile {
            clients: clients as usize,
            stretch: shape.stretch(),
            beat_us: clients * shape.stretch() * 30_000,
            gc_grace_s: if purges { SHORT_GC_GRACE_S } else { DEFAULT_GC_GRACE_S },
            timeout_ms,
            awaits_purge: false,
            ..drawn
        }
    }

    /// The statements that create the tables.
    pub fn setup(&self, shape: &Shape) -> Vec<String> {
        let tables = [
            "sim.ledger (k int, c int, version bigint static, v bigint, l list<bigint>, PRIMARY KEY (k, c))",
            "sim.parts (k int, c int, v bigint, PRIMARY KEY (k, c))",
        ];
        let tables = tables.map(|table| format!("CREATE TABLE {table} WITH gc_grace_seconds = {}", self.gc_grace_s));
        tables.into_iter().chain((!shape.is_upgraded).then(|| self.create_counters())).collect()
    }

    pub(super) fn create_counters(&self) -> String {
        format!("{CREATE_COUNTERS} WITH gc_grace_seconds = {}", self.gc_grace_s)
    }
}

/// Draws the cluster of a seed.
pub(super) fn draw_shape(random: &mut Random, options: &RunOptions) -> (Shape, Profile) {
    let mut shape = Shape::drawn(random, options.is_calm);
    let mut profile = Profile::drawn(random, options);
    profile.is_all_periodic = !shape.is_calm && !shape.may_lose_disk && random.one_in(12);
    if shape.datacenters == 1 && shape.replicas == 3 && random.one_in(5) {
        shape = Shape { nodes: random.between(5, 6) as usize, replicas: 5, gets_replicas: false, ..shape };
    } else if shape.is_calm {
        shape.replicas = random.pick(&[1, 2, 3, 3]);
    }
    if let Some(focus) = options.focus {
        shape = focus.narrow(shape);
        let is_all_periodic = focus == Focus::PowerCuts;
        profile = Profile { timeout_ms: 300, is_all_periodic, ..profile };
        profile = match focus {
            Focus::Contention => Profile { hot_keys: 1, loss: 20, straggling: 400, kill_one_in: 0, ..profile },
            _ => Profile { loss: 150, kill_one_in: 200, ..profile },
        };
    }
    // A member that has lost its disk may never report the new release, and the upgrade would not end.
    shape.is_upgraded &= !shape.is_calm && !shape.may_lose_disk && random.one_in(2) && options.plant.is_none();
    shape.replicas = options.replicas.unwrap_or(shape.replicas);
    // The repair watermark advances only as fast as the replicas are repaired.
    if profile.awaits_purge {
        shape.compare_interval_ms = 60_000;
    } else if profile.purges() || random.one_in(6) {
        shape.compare_interval_ms = 6_000;
    }
    // Hashing and streaming row by row would take longer than the load lasts.
    shape.hashed_rows *= 8;
    shape.fault_pause_us = (200_000, profile.stretch * random.between(1_000_000, 6_000_000));
    (Shape { pace: PACE, transactions: Some(profile.clone()), ..shape }, profile)
}
