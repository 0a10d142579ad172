//! The simulated network: delay, loss, duplication, reordering and partitions.

use std::collections::{BTreeMap, BTreeSet};

use crate::random::Random;

/// Quality of the network. Rates are per mille, delays in microseconds. Traces print these names.
#[derive(Clone, Debug)]
pub struct Weather {
    /// Messages lost.
    pub loss: u64,
    /// Messages delivered twice.
    pub duplication: u64,
    /// Messages delayed by up to `delay_us_long`, so that later ones overtake them.
    pub straggling: u64,
    /// Usual delay.
    pub delay_us: (u64, u64),
    /// Delay of a straggler.
    pub delay_us_long: u64,
}

impl Weather {
    /// Nothing is lost.
    pub fn calm() -> Self {
        Weather { loss: 0, duplication: 0, straggling: 0, delay_us: (100, 1_500), delay_us_long: 0 }
    }

    /// Draws loss, duplication and delays at random.
    pub fn drawn(random: &mut Random) -> Self {
        Weather {
            loss: random.below(60),
            duplication: random.below(40),
            straggling: random.below(50),
            delay_us: (100, random.between(1_000, 20_000)),
            delay_us_long: random.between(50_000, 3_000_000),
        }
    }
}

/// The network between nodes, by their numbers.
pub struct Network {
    /// Loss, duplication and delays of all messages.
    pub weather: Weather,
    /// Pairs (from, to) between which nothing arrives.
    cut: BTreeSet<(usize, usize)>,
    /// By node: additional delay of its messages, in microseconds.
    slow: BTreeMap<usize, u64>,
    /// The number of regions, to which the nodes belong in turn, and the delay between two regions in microseconds.
    regions: (usize, u64),
}

impl Network {
    /// A calm network.
    pub fn new() -> Self {
        Network { weather: Weather::calm(), cut: BTreeSet::new(), slow: BTreeMap::new(), regions: (1, 0) }
    }

    /// Divides the nodes among regions, in turn. A message between two regions takes this much longer.
    pub fn set_regions(&mut self, count: usize, delay_us: u64) {
        self.regions = (count, delay_us);
    }

    /// Whether messages from one node reach another at all.
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains(&(from, to))
    }

    /// The pairs of a sender and a receiver between which nothing arrives.
    pub fn cuts(&self) -> impl Iterator<Item = (usize, usize)> {
        self.cut.iter().copied()
    }

    /// Whether some of a node's messages are lost or late.
    pub fn is_poor(&self, node: usize) -> bool {
        self.slow.contains_key(&node) || self.weather.loss + self.weather.straggling > 0
    }

    /// Cuts the links between two sides: both ways, or only one.
    pub fn partition(&mut self, side: &[usize], others: &[usize], one_way: bool) {
        for &a in side {
            for &b in others {
                self.cut.insert((a, b));
                if !one_way {
                    self.cut.insert((b, a));
                }
            }
        }
    }

    /// Delays all messages from and to a node.
    pub fn slow_down(&mut self, node: usize, by_us: u64) {
        self.slow.insert(node, by_us);
    }

    /// Ends all partitions and delays of nodes.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.slow.clear();
    }

    /// The delays after which a message arrives, in microseconds: none if it is lost, two if it is duplicated.
    pub fn fate(&self, random: &mut Random, from: usize, to: usize) -> Vec<u64> {
        let weather = &self.weather;
        if self.is_cut(from, to) || random.per_mille(weather.loss) {
            return Vec::new();
        }
        let slow: u64 = [from, to].iter().filter_map(|node| self.slow.get(node)).sum();
        let (regions, region_delay_us) = self.regions;
        let slow = if from % regions == to % regions { slow } else { slow + region_delay_us };
        let copies = if random.per_mille(weather.duplication) { 2 } else { 1 };
        (0..copies)
            .map(|_| {
                let usual = slow + random.between(weather.delay_us.0, weather.delay_us.1);
                let late = random.per_mille(weather.straggling);
                if late { usual + random.below(weather.delay_us_long.max(1)) } else { usual }
            })
            .collect()
    }
}
