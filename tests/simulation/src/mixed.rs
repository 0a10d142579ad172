//! The scenario `mixed` (swarm testing): each seed draws which workloads, operations and faults are on, and how often they come.
//! Any of them can meet any other, and the oracles of all workloads stay on.

use std::sync::atomic::Ordering;

use clap::ValueEnum;
use starling_planted::Bug;

use crate::availability::{Incident, Plan, Probes};
use crate::clients::Client;
use crate::features::Feature;
use crate::limits::SmallLimits;
use crate::machine::Machine;
use crate::model_clients::give_models;
use crate::nemesis::{self, Fault};
use crate::random::Random;
use crate::shape::{Clocks, Shape};
use crate::workloads::{BANK, INBOX, MissedWrites, READINGS, STREAMS, VIEWS, WORKLOADS, Workload};
use crate::world::{Event, RunOptions, World};

/// Faults and the operator's pauses take a third of their usual time, because a run is short.
const PACE: u64 = 3;
/// The default of `write_request_timeout`, in milliseconds.
const DEFAULT_TIMEOUT_MS: u64 = 2_000;
/// The interval of repair in seeds that purge. The repair watermark advances only as fast as the replicas are repaired.
const PURGING_COMPARE_INTERVAL_MS: u64 = 6_000;
/// The kinds of faults that a seed switches on and off.
const FAULTS: [Feature; 5] =
    [Feature::NetworkFaults, Feature::Pauses, Feature::Crashes, Feature::DiskFaults, Feature::ClockJumps];
/// The weight of a kind of fault that is as frequent as in the other scenarios.
const WEIGHT_MAX: u64 = 4;
/// Range of the time at which the clocks that were wrong at the first start are corrected, in microseconds. The setup comes after it.
const FIRST_CORRECTION_US: (u64, u64) = (6_000_000, 9_000_000);

/// The choices of a seed, on top of the cluster's [`Shape`].
#[derive(Clone, Debug)]
pub struct Mix {
    /// The weight of each kind of fault in [`FAULTS`]; 0 switches it off.
    weights: [u64; FAULTS.len()],
    /// The timeout of reads and writes, in milliseconds.
    pub timeout_ms: u64,
    /// The limits that are small.
    pub limits: SmallLimits,
    /// Whether the cluster is rolled back to a snapshot after the final checks.
    pub rolls_back: bool,
    /// Whether tombstones are purged within seconds.
    pub purges: bool,
    /// By how many seconds any number of clocks will be wrong together; negative if they are behind.
    pub clock_error_s: i64,
    /// By how many seconds clocks are ahead at the first start.
    first_lead_s: i64,
    /// The number of snapshots at random times.
    pub snapshots: u64,
    /// The incident that replaces the random faults.
    pub(crate) plan: Option<Plan>,
    /// Whether `gc_grace_seconds` is short at times, so that hints may expire. The workload then checks its own writes.
    pub(crate) shortens_grace: bool,
}

impl Mix {
    fn drawn(random: &mut Random, has_streams: bool) -> Self {
        let clock_error_s =
            if random.one_in(5) { random.between(8, 25) as i64 * random.pick(&[1, 1, 1, -1]) } else { 0 };
        Mix {
            weights: FAULTS.map(|_| random.pick(&[0, 0, 1, 2, WEIGHT_MAX])),
            timeout_ms: random.pick(&[300, 400, 700, DEFAULT_TIMEOUT_MS]),
            limits: SmallLimits::drawn(random, has_streams),
            rolls_back: random.one_in(3),
            purges: random.one_in(if clock_error_s == 0 { 6 } else { 2 }),
            clock_error_s: crate::far_clocks::sometimes_far(random, clock_error_s),
            first_lead_s: if random.one_in(5) { random.pick(&[60, 3_600, 365 * 86_400]) } else { 0 },
            snapshots: random.pick(&[0, 1, 3, 6]),
            plan: None,
            shortens_grace: false,
        }
    }

    /// Purging, incidents, and the recovery from wrong clocks need a longer run.
    pub fn stretch(&self) -> u64 {
        if self.purges || self.plan.is_some() || self.clock_error_s != 0 { 2 } else { 1 }
    }

    /// Draws the next fault among the kinds that are on.
    pub fn fault(&self, random: &mut Random, shape: &Shape, nodes: usize) -> Fault {
        if shape.may_lose_disk && random.one_in(4) {
            return Fault::Wipe {
                node: random.below(nodes as u64) as usize,
                back_after_us: random.between(200_000, 15_000_000),
            };
        }
        loop {
            let fault = nemesis::draw_any(random, shape, nodes);
            let kind = FAULTS.iter().position(|kind| Some(*kind) == fault.feature());
            if kind.is_none_or(|kind| random.below(WEIGHT_MAX) < self.weights[kind]) {
                return fault;
            }
        }
    }
}

fn draw_shape(random: &mut Random, has_streams: bool) -> Shape {
    let (drawn, mix, has_two_datacenters) =
        (Shape::drawn(random, false), Mix::drawn(random, has_streams), random.per_mille(400));
    let shape = Shape {
        nodes: if has_two_datacenters { 6 } else { drawn.nodes.min(5) },
        datacenters: if has_two_datacenters { 2 } else { 1 },
        is_upgraded: random.one_in(5),
        changes_members: random.one_in(3),
        // A member that is never replaced would stop all range movements.
        replaces_lost: drawn.may_lose_disk,
        gets_replicas: false,
        compare_interval_ms: if mix.purges { PURGING_COMPARE_INTERVAL_MS } else { drawn.compare_interval_ms },
        hashed_rows: 4 * drawn.hashed_rows,
        fault_pause_us: (200_000, random.between(1_000_000, 6_000_000)),
        pace: PACE,
        mix: Some(mix),
        ..drawn
    };
    match random.one_in(8) && shape.nodes == 5 && shape.replicas == 3 {
        true => Shape { replicas: 5, ..shape },
        false => shape,
    }
}

/// Gives a quarter of the seeds an incident. Returns whether the seed checks availability, which needs the default timeouts and queues.
fn draw_incident(random: &mut Random, shape: &mut Shape, chosen: Option<Incident>) -> bool {
    if let Some(incident) = chosen {
        (shape.nodes, shape.datacenters, shape.replicas) = incident.cluster();
        (shape.is_upgraded, shape.changes_members, shape.is_periodic) = (false, false, false);
    }
    let incident = chosen.or_else(|| random.one_in(4).then(|| random.pick(Incident::value_variants())));
    let plan = incident.map(|incident| Plan::drawn(incident, random, shape));
    let Some(mix) = &mut shape.mix else { return false };
    if let Some(plan) = plan {
        (mix.timeout_ms, mix.clock_error_s) = (DEFAULT_TIMEOUT_MS, plan.clock_error_s);
        mix.plan = Some(plan);
        mix.limits.keep_queues();
        shape.stays_away = false;
        shape.clocks = if shape.clocks == Clocks::Wild { Clocks::Drifting } else { shape.clocks };
    }
    mix.timeout_ms == DEFAULT_TIMEOUT_MS && !mix.limits.features.contains(&Feature::SmallQueues)
}

/// Whether the scenario has materialized views.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ViewLoad {
    /// In every second seed, as any workload.
    #[default]
    Drawn,
    /// Never.
    Off,
    /// Always, and no other workload.
    Only,
}

impl RunOptions {
    /// The options of a search for a bug, without the bug and its focus. Only the bugs of change streams get a stream, and
    /// only those of views get views.
    pub fn to_search(bug: Bug) -> RunOptions {
        use Bug::{MinorityIsComplete, PublishOutOfOrder, PublishWithoutQuorum, RemoveBeforeAppend};
        let needs_streams =
            matches!(bug, PublishOutOfOrder | PublishWithoutQuorum | RemoveBeforeAppend | MinorityIsComplete);
        let needs_views = matches!(
            bug,
            Bug::RowBeforeEntry
                | Bug::TrustViewEntry
                | Bug::EntryHasClientTimestamp
                | Bug::EntryTakesTtl
                | Bug::SweepUnmatchedEntry
                | Bug::UseUnbuiltView
                | Bug::ProposeWithoutEntries
        );
        RunOptions {
            lacks_streams: !needs_streams,
            lacks_probes: true,
            views: if needs_views { ViewLoad::Only } else { ViewLoad::Off },
            ..RunOptions::default()
        }
    }
}

/// All nodes, the first seed alone, or any of the nodes.
fn draw_nodes(random: &mut Random, nodes: usize) -> Vec<usize> {
    match random.below(5) {
        0 => vec![0],
        1 => (0..nodes).filter(|_| !random.one_in(3)).collect(),
        _ => (0..nodes).collect(),
    }
}

impl World {
    /// The cluster of a seed of the scenario `mixed`. A planted bug does not change what the seed draws.
    pub fn mixed(seed: u64, options: RunOptions) -> Self {
        let mut random = Random::new(seed);
        let (shape, drawn) = loop {
            let mut shape = draw_shape(&mut random, !options.lacks_streams);
            let mut drawn: Vec<(Box<dyn Workload>, usize)> = Vec::new();
            if options.has_only_readings {
                shape.mix.iter_mut().for_each(|mix| mix.purges = true);
                shape.compare_interval_ms = PURGING_COMPARE_INTERVAL_MS;
                drawn.push(READINGS(&mut random, &mut shape));
                break (shape, drawn);
            }
            if options.has_only_missed_writes {
                // It runs only alone, because it turns hints off and drops writes.
                drawn.push(MissedWrites::drawn(seed, &mut random, &mut shape));
                break (shape, drawn);
            }
            if options.has_only_bank {
                shape.is_upgraded = false;
                drawn.push(BANK(&mut random, &mut shape));
                break (shape, drawn);
            }
            let (has_others, has_streams) = (options.views != ViewLoad::Only, options.has_streams);
            if has_others && !options.lacks_probes && draw_incident(&mut random, &mut shape, options.incident) {
                drawn.push(Probes::drawn(&mut random, &mut shape));
            }
            // Each workload comes with whether every seed has it.
            let others = WORKLOADS.iter().filter(|_| has_others).map(|draw| (draw, false));
            let streams = (has_streams || has_others && !options.lacks_streams).then_some((&STREAMS, has_streams));
            let views = (options.views != ViewLoad::Off).then_some((&VIEWS, has_streams && !has_others));
            let inbox = (options.views != ViewLoad::Off && !options.lacks_probes).then_some((&INBOX, false));
            let newest = [&READINGS, &BANK]
                .into_iter()
                .filter(|_| has_others && !options.lacks_probes)
                .map(|draw| (draw, false));
            for (draw, is_certain) in
                others.chain(streams).chain(views).chain(inbox).chain(newest).filter(|_| options.incident.is_none())
            {
                drawn.extend((is_certain || random.one_in(2)).then(|| draw(&mut random, &mut shape)));
            }
            shape.indexes.iter_mut().filter(|_| options.lacks_probes).for_each(|profile| profile.remove_text_index());
            // Some workload has to create the keyspace before the faults begin, and has to check the data.
            let is_early = |workload: &dyn Workload| !shape.is_upgraded || !workload.needs_upgrade();
            if drawn.iter().any(|(workload, _)| is_early(&**workload) && !workload.setup(&shape).is_empty()) {
                break (shape, drawn);
            }
        };
        let machines = Machine::all(&mut random, &shape);
        let numbers =
            drawn.iter().enumerate().flat_map(|(workload, (_, clients))| std::iter::repeat_n(workload, *clients));
        let mut clients: Vec<Client> =
            numbers.map(|workload| Client { workload, ..Client::new(&mut random) }).collect();
        let workloads: Vec<Box<dyn Workload>> = drawn.into_iter().map(|(workload, _)| workload).collect();
        let wide = workloads.iter().position(|workload| workload.feature() == Feature::WidePartitions);
        give_models(&mut clients, wide, &shape, &mut random);
        let mut world = World::assemble(seed, options, shape, (machines, clients, workloads), random);
        world.set_first_clocks();
        world
    }

    /// Whether the seed has drawn the workload with this feature, or what [`Feature::BetweenDatacenters`] needs.
    pub fn has_drawn(&self, feature: Feature) -> bool {
        match feature {
            Feature::BetweenDatacenters => self.shape.datacenters > 1 && self.has_drawn(Feature::AlterKeyspace),
            _ => self.workloads.iter().any(|running| running.feature == feature),
        }
    }

    /// Lets clocks be far ahead until just before the setup, as before the first step of NTP.
    fn set_first_clocks(&mut self) {
        let Some(lead_s) = self.shape.mix.as_ref().map(|mix| mix.first_lead_s).filter(|lead_s| *lead_s > 0) else {
            return;
        };
        let restarts = self.random.one_in(2);
        for node in draw_nodes(&mut self.random, self.machines.len()) {
            self.machines[node].clock.ahead_us.store(lead_s * 1_000_000, Ordering::Relaxed);
            let at_us = self.random.between(FIRST_CORRECTION_US.0, FIRST_CORRECTION_US.1);
            self.at(at_us, Event::CorrectClock { node, restarts });
            self.features.insert(Feature::WrongFirstClocks);
        }
        self.setup_at_us = FIRST_CORRECTION_US.1 + 1_000_000;
    }

    /// Schedules the snapshots and the wrong clocks of a mix, when the load begins.
    pub(crate) fn begin_mix(&mut self, mix: &Mix) {
        let run_us = self.end_us - self.now();
        for _ in 0..mix.snapshots {
            let delay_us = self.random.below(run_us);
            self.after(delay_us, Event::Snapshot { node: None });
        }
        self.plan_setting_changes(run_us);
        self.plan_rebalances(run_us);
        self.after(0, Event::WatchHealth);
        if let Some(plan) = &mix.plan {
            self.begin_incident(plan);
        } else if mix.clock_error_s != 0 {
            let (nodes, ahead_us) = (draw_nodes(&mut self.random, self.machines.len()), mix.clock_error_s * 1_000_000);
            let (delay_us, for_us) = (self.random.below(run_us / 4), self.random.between(1_000_000, run_us / 2));
            self.after(delay_us, Event::Fault(Fault::WrongClocks { nodes, ahead_us, for_us }));
            self.after(delay_us, Event::AcceptClocks(None));
        }
        self.features.extend(&mix.limits.features);
        self.features.extend(self.shape.is_periodic.then_some(Feature::PeriodicLog));
    }
}
