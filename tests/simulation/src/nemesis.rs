//! The nemesis, which draws the faults: network partitions, crashes, pauses, disk and clock faults.

use crate::features::Feature;
use crate::network::Weather;
use crate::random::Random;
use crate::shape::{Clocks, Shape};

/// A fault, or the end of one. Traces print these names.
#[derive(Clone, Debug)]
pub enum Fault {
    /// Nodes of one side cannot reach the others.
    Partition { side: Vec<usize>, one_way: bool },
    /// Two nodes cannot reach each other; all others can.
    Cut { a: usize, b: usize, one_way: bool },
    /// All links are mended.
    Heal,
    /// Message loss, duplication and delays change.
    Weather(Weather),
    /// All messages from and to a node are delayed, until the next `Heal`.
    Slow { node: usize, by_us: u64 },
    /// The process is stopped for a while (as with SIGSTOP), and then continues.
    Pause { node: usize, for_us: u64 },
    /// Power failure: unsynced writes are lost. The node restarts after a while.
    Crash { node: usize, back_after_us: u64 },
    /// Power failure of several nodes at once.
    CrashMany { nodes: Vec<usize>, back_after_us: u64 },
    /// A write to disk fails; the node is restarted after a while.
    DiskError { node: usize, back_after_us: u64 },
    /// A disk is full for a while.
    DiskFull { node: usize, for_us: u64 },
    /// Every commit takes longer for a while.
    DiskSlow { node: usize, by_us: u64, for_us: u64 },
    /// A stored value is corrupted.
    Damage { node: usize },
    /// A disk is lost for good; the node starts with an empty one after a while.
    Wipe { node: usize, back_after_us: u64 },
    /// A wall clock is set to this offset from the true time.
    Clock { node: usize, ahead_us: i64 },
    /// A new node wants to join, with this offset of its wall clock.
    Newcomer { ahead_us: i64 },
    /// Several wall clocks are set to this offset for a while, and are then corrected one after the other.
    WrongClocks { nodes: Vec<usize>, ahead_us: i64, for_us: u64 },
}

impl Fault {
    /// The kind of the fault. The end of a fault has none, and a lost disk counts only if the cluster may lose one.
    pub fn feature(&self) -> Option<Feature> {
        Some(match self {
            Fault::Heal | Fault::Wipe { .. } => return None,
            Fault::Partition { .. } | Fault::Cut { .. } | Fault::Weather(_) | Fault::Slow { .. } => {
                Feature::NetworkFaults
            }
            Fault::Pause { .. } => Feature::Pauses,
            Fault::Crash { .. } | Fault::CrashMany { .. } => Feature::Crashes,
            Fault::DiskError { .. } | Fault::DiskFull { .. } | Fault::DiskSlow { .. } | Fault::Damage { .. } => {
                Feature::DiskFaults
            }
            Fault::Clock { .. } | Fault::Newcomer { .. } => Feature::ClockJumps,
            Fault::WrongClocks { .. } => Feature::WrongClocks,
        })
    }

    /// The same fault, with its duration divided by `pace`.
    pub fn at_pace(mut self, pace: u64) -> Self {
        if let Fault::Pause { for_us, .. }
        | Fault::DiskFull { for_us, .. }
        | Fault::DiskSlow { for_us, .. }
        | Fault::Crash { back_after_us: for_us, .. }
        | Fault::CrashMany { back_after_us: for_us, .. }
        | Fault::DiskError { back_after_us: for_us, .. }
        | Fault::Wipe { back_after_us: for_us, .. } = &mut self
        {
            *for_us /= pace;
        }
        self
    }
}

/// Draws the next fault of a cluster that has so many machines by now.
pub fn draw(random: &mut Random, shape: &Shape, nodes: usize) -> Fault {
    if let Some(mix) = &shape.mix {
        return mix.fault(random, shape, nodes);
    }
    shape.focus.and_then(|focus| focus.fault(random, nodes)).unwrap_or_else(|| draw_any(random, shape, nodes))
}

/// Draws a fault of any kind.
pub fn draw_any(random: &mut Random, shape: &Shape, nodes: usize) -> Fault {
    let node = random.below(nodes as u64) as usize;
    match random.below(27) {
        0..=2 => Fault::Partition { side: some_of(random, nodes), one_way: random.one_in(3) },
        3 => {
            let b = (node + 1 + random.below(nodes as u64 - 1) as usize) % nodes;
            Fault::Cut { a: node, b, one_way: random.one_in(2) }
        }
        4..=8 => Fault::Heal,
        9 | 10 => Fault::Weather(Weather::drawn(random)),
        11 | 12 => Fault::Weather(Weather::calm()),
        13 => Fault::Slow { node, by_us: random.between(5_000, 900_000) },
        14 | 15 => Fault::Pause { node, for_us: random.between(50_000, 20_000_000) },
        16..=18 => Fault::Crash { node, back_after_us: random.between(200_000, 25_000_000) },
        19 => Fault::CrashMany { nodes: some_of(random, nodes), back_after_us: random.between(200_000, 15_000_000) },
        20 => Fault::DiskError { node, back_after_us: random.between(500_000, 15_000_000) },
        21 => Fault::DiskFull { node, for_us: random.between(500_000, 15_000_000) },
        22 => {
            let by_us = random.between(20_000, 3_000_000);
            Fault::DiskSlow { node, by_us, for_us: random.between(1_000_000, 20_000_000) }
        }
        23 => Fault::Damage { node },
        24 => Fault::Wipe { node, back_after_us: random.between(200_000, 15_000_000) },
        _ => Fault::Clock { node, ahead_us: clock_error_us(random, shape, node) },
    }
}

/// Draws the next fault of a cluster without data: network and power only.
pub fn draw_links_and_power(random: &mut Random, nodes: usize) -> Fault {
    let node = random.below(nodes as u64) as usize;
    match random.below(12) {
        0 | 1 => Fault::Partition { side: some_of(random, nodes), one_way: random.one_in(3) },
        2 | 3 => Fault::Heal,
        4 => Fault::Weather(Weather::drawn(random)),
        5 => Fault::Weather(Weather::calm()),
        6 => {
            let b = (node + 1 + random.below(nodes as u64 - 1) as usize) % nodes;
            Fault::Cut { a: node, b, one_way: random.one_in(2) }
        }
        7 => Fault::Slow { node, by_us: random.between(5_000, 400_000) },
        8..=10 => Fault::Crash { node, back_after_us: random.between(200_000, 25_000_000) },
        _ => Fault::CrashMany { nodes: some_of(random, nodes), back_after_us: random.between(200_000, 15_000_000) },
    }
}

/// Draws the offset of a wall clock from the true time, in microseconds.
pub fn clock_error_us(random: &mut Random, shape: &Shape, node: usize) -> i64 {
    let most_us: u64 = match shape.clocks {
        Clocks::Good => 5_000,
        Clocks::Wild if shape.has_wild_clock(node) && !random.one_in(3) => 300_000_000,
        Clocks::Drifting | Clocks::Wild => 500_000,
    };
    random.below(2 * most_us) as i64 - most_us as i64
}

/// Draws some of the nodes: at least one, and not all.
fn some_of(random: &mut Random, nodes: usize) -> Vec<usize> {
    let first = random.below(nodes as u64) as usize;
    let count = random.between(1, (nodes as u64 - 1).max(1)) as usize;
    (0..count).map(|i| (first + i) % nodes).collect()
}
