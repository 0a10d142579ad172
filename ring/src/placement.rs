//! Placement of replicas: replication strategies applied to a topology.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::walk::Walk;
use crate::{Token, Topology};

/// How a keyspace is replicated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationStrategy {
    /// `LocalStrategy`: each node has its own data, which is not replicated.
    Local,
    /// `SimpleStrategy`: the next members on the ring, in any datacenter or rack.
    Simple {
        /// Number of replicas.
        replication_factor: u32,
    },
    /// `NetworkTopologyStrategy`: a number of replicas in each datacenter, on as many racks as possible.
    NetworkTopology {
        /// Number of replicas by datacenter.
        datacenters: BTreeMap<String, u32>,
    },
}

impl ReplicationStrategy {
    /// The class name without its package, as CQL statements give it.
    pub fn class_name(&self) -> &'static str {
        match self {
            ReplicationStrategy::Local => "LocalStrategy",
            ReplicationStrategy::Simple { .. } => "SimpleStrategy",
            ReplicationStrategy::NetworkTopology { .. } => "NetworkTopologyStrategy",
        }
    }

    /// The map that `system_schema.keyspaces.replication` shows, class name in full.
    pub fn options(&self) -> BTreeMap<String, String> {
        let class = format!("org.apache.cassandra.locator.{}", self.class_name());
        let mut options = BTreeMap::from([("class".to_owned(), class)]);
        match self {
            ReplicationStrategy::Local => {}
            ReplicationStrategy::Simple { replication_factor } => {
                options.insert("replication_factor".to_owned(), replication_factor.to_string());
            }
            ReplicationStrategy::NetworkTopology { datacenters } => {
                options.extend(datacenters.iter().map(|(name, factor)| (name.clone(), factor.to_string())));
            }
        }
        options
    }

    /// Number of replicas of each partition, as configured. There may be fewer members.
    pub fn replication_factor(&self) -> u32 {
        match self {
            ReplicationStrategy::Local => 1,
            ReplicationStrategy::Simple { replication_factor } => *replication_factor,
            ReplicationStrategy::NetworkTopology { datacenters } => {
                datacenters.values().fold(0, |sum, &factor| sum.saturating_add(factor))
            }
        }
    }
}

/// CQL's map literal: `{'class': 'SimpleStrategy', 'replication_factor': '3'}`.
impl fmt::Display for ReplicationStrategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{'class': '{}'", self.class_name())?;
        match self {
            ReplicationStrategy::Local => {}
            ReplicationStrategy::Simple { replication_factor } => {
                write!(f, ", 'replication_factor': '{replication_factor}'")?;
            }
            ReplicationStrategy::NetworkTopology { datacenters } => {
                for (name, factor) in datacenters {
                    write!(f, ", '{}': '{factor}'", name.replace('\'', "''"))?;
                }
            }
        }
        f.write_str("}")
    }
}

/// The replicas of every range of the ring, computed once per topology and strategy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Ends of the ring ranges, ascending.
    ends: Vec<Token>,
    /// Where the replicas of range `i` end in `replicas`; they begin where those of `i - 1` end.
    offsets: Vec<u32>,
    replicas: Vec<u16>,
}

impl Placement {
    /// Computes the replicas of every range. With [`ReplicationStrategy::Local`] there are none. With fewer members
    /// than the replication factor there are fewer replicas.
    pub fn new(topology: &Topology, strategy: &ReplicationStrategy) -> Placement {
        let ring = topology.ring();
        let mut walk = match strategy {
            ReplicationStrategy::Local => return Placement::default(),
            ReplicationStrategy::Simple { replication_factor } => Walk::simple(topology, *replication_factor),
            ReplicationStrategy::NetworkTopology { datacenters } => Walk::by_datacenter(topology, datacenters),
        };
        let mut placement = Placement::default();
        for (start, &(end, _)) in ring.iter().enumerate() {
            walk.collect(start, &mut placement.replicas);
            placement.ends.push(end);
            placement.offsets.push(u32::try_from(placement.replicas.len()).unwrap_or(u32::MAX));
            debug_assert!(is_distinct(placement.of_range(start)), "no member is a replica of a range twice");
            debug_assert!(
                placement.of_range(start).len() <= strategy.replication_factor() as usize,
                "a range has no more replicas than the replication factor"
            );
        }
        debug_assert!(placement.ends.is_sorted_by(|a, b| a < b), "tokens are sorted, and each has one owner");
        placement
    }

    /// Replicas of a token, the primary one first, as indices into [`Topology::members`].
    pub fn replicas(&self, token: Token) -> &[u16] {
        if self.ends.is_empty() {
            return &[];
        }
        self.of_range(self.ends.partition_point(|&end| end < token) % self.ends.len())
    }

    /// All ranges `(start exclusive, end inclusive, replicas)` in token order, from [`Token::MIN`] to [`Token::MAX`].
    /// None wraps around. Without replicas there is one range.
    pub fn ranges(&self) -> impl Iterator<Item = (Token, Token, &[u16])> {
        let starts = std::iter::once(Token::MIN).chain(self.ends.iter().copied());
        let ends = self.ends.iter().copied().chain(std::iter::once(Token::MAX));
        let count = self.ends.len().max(1);
        let all = starts.zip(ends).enumerate();
        all.filter(|(_, (start, end))| start < end).map(move |(i, (start, end))| (start, end, self.of_range(i % count)))
    }

    /// Like [`Placement::ranges`], with adjacent ranges joined that have the same set of replicas, for scans. The order
    /// of replicas is that of the first range.
    pub fn scan_ranges(&self) -> Vec<(Token, Token, &[u16])> {
        let mut joined: Vec<(Token, Token, &[u16])> = Vec::new();
        for (start, end, replicas) in self.ranges() {
            match joined.last_mut() {
                Some(last) if is_same_set(last.2, replicas) => last.1 = end,
                _ => joined.push((start, end, replicas)),
            }
        }
        joined
    }

    /// This placement with other replicas in some ranges `(start exclusive, end inclusive, replicas)`, which must be
    /// ascending and disjoint.
    pub fn with_ranges(&self, changed: &[(Token, Token, Vec<u16>)]) -> Placement {
        let mut ends: BTreeSet<Token> = self.ranges().map(|(_, end, _)| end).collect();
        for (start, end, _) in changed {
            ends.extend([*start, *end].into_iter().filter(|token| *token > Token::MIN));
        }
        let mut placement = Placement::default();
        let mut changed = changed.iter().peekable();
        for end in ends {
            while changed.next_if(|(_, last, _)| *last < end).is_some() {}
            let replicas = match changed.peek() {
                Some((start, _, replicas)) if *start < end => replicas.as_slice(),
                _ => self.replicas(end),
            };
            placement.replicas.extend_from_slice(replicas);
            placement.ends.push(end);
            placement.offsets.push(u32::try_from(placement.replicas.len()).unwrap_or(u32::MAX));
        }
        placement
    }

    fn of_range(&self, position: usize) -> &[u16] {
        let end = self.offsets.get(position).map_or(0, |&offset| offset as usize);
        let start = position.checked_sub(1).and_then(|i| self.offsets.get(i)).map_or(0, |&offset| offset as usize);
        self.replicas.get(start..end).unwrap_or_default()
    }
}

/// Whether no member is listed twice.
fn is_distinct(members: &[u16]) -> bool {
    members.iter().enumerate().all(|(place, member)| !members[..place].contains(member))
}

/// Whether two lists without duplicates have the same elements.
fn is_same_set(a: &[u16], b: &[u16]) -> bool {
    a.len() == b.len() && a.iter().all(|member| b.contains(member))
}
