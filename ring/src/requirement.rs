//! How many responses a consistency level requires, and from which datacenters (Cassandra's `blockFor`).

use std::sync::Arc;

use crate::{ConsistencyLevel, ReplicationStrategy, Topology};

/// A consistency level that is not allowed for the statement. The texts are Cassandra's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequirementError {
    /// ANY for a read.
    #[error("ANY ConsistencyLevel is only supported for writes")]
    AnyForRead,
    /// SERIAL or LOCAL_SERIAL for a plain write.
    #[error("You must use conditional updates for serializable writes")]
    SerialForWrite,
    /// SERIAL or LOCAL_SERIAL for the commit of a conditional update.
    #[error(
        "{0} is not supported as conditional update commit consistency. Use ANY if you mean \"make sure it is \
         accepted but I don't care how many replicas commit it for non-SERIAL reads\""
    )]
    SerialForCommit(ConsistencyLevel),
    /// A serial consistency that is not serial.
    #[error("Invalid consistency for conditional update. Must be one of SERIAL or LOCAL_SERIAL")]
    NotSerial,
}

/// Too few replicas are alive, so nothing was sent. The numbers are those of CQL's Unavailable error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Cannot achieve consistency level {level}{}", match .datacenter {
    Some(name) => format!(" in DC {name}"),
    None => String::new(),
})]
pub struct Unavailable {
    /// The requested level.
    pub level: ConsistencyLevel,
    /// Live replicas required; for EACH_QUORUM, in the datacenter that has too few.
    pub required: u32,
    /// Live replicas, counted in the same way.
    pub alive: u32,
    /// For EACH_QUORUM: the datacenter that has too few.
    pub datacenter: Option<String>,
}

/// The quorum of one datacenter, for EACH_QUORUM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatacenterQuorum {
    /// Name.
    pub name: String,
    /// Index in the topology; `None` if it has no members.
    pub index: Option<u16>,
    /// Responses required from there.
    pub required: u32,
}

/// The replicas whose responses count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All replicas.
    Everywhere,
    /// The replicas in the datacenter with this index; `None` if the coordinator's datacenter has no members.
    Datacenter(Option<u16>),
    /// All replicas, with a quorum in each datacenter.
    Each(Arc<[DatacenterQuorum]>),
}

/// The number of responses that a consistency level requires, and the replicas that count. Cheap to clone. It depends
/// on the replication strategy, the topology and the level only, so it can be cached.
///
/// As in Cassandra, the numbers follow from the configured replication factor, even if there are fewer members: with a
/// factor of 3, QUORUM requires 2 responses, and is unavailable on a single node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirement {
    level: ConsistencyLevel,
    required: u32,
    scope: Scope,
}

/// A majority of `replication_factor`.
pub fn quorum(replication_factor: u32) -> u32 {
    replication_factor / 2 + 1
}

impl Requirement {
    /// For a write. Serial levels are refused: they only go with conditional updates.
    pub fn for_write(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        topology: &Topology,
        local_datacenter: &str,
    ) -> Result<Requirement, RequirementError> {
        if level.is_serial() {
            return Err(RequirementError::SerialForWrite);
        }
        Ok(Requirement::of_level(level, strategy, topology, local_datacenter))
    }

    /// For a read. SERIAL and LOCAL_SERIAL need what QUORUM and LOCAL_QUORUM need; ANY is refused.
    pub fn for_read(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        topology: &Topology,
        local_datacenter: &str,
    ) -> Result<Requirement, RequirementError> {
        if level == ConsistencyLevel::Any {
            return Err(RequirementError::AnyForRead);
        }
        Ok(Requirement::of_level(level, strategy, topology, local_datacenter))
    }

    /// For the Paxos phases of a conditional update: `level` must be SERIAL or LOCAL_SERIAL.
    pub fn for_serial(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        topology: &Topology,
        local_datacenter: &str,
    ) -> Result<Requirement, RequirementError> {
        if !level.is_serial() {
            return Err(RequirementError::NotSerial);
        }
        Ok(Requirement::of_level(level, strategy, topology, local_datacenter))
    }

    /// For the commit of a conditional update, whose regular consistency level must not be serial.
    pub fn for_commit(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        topology: &Topology,
        local_datacenter: &str,
    ) -> Result<Requirement, RequirementError> {
        if level.is_serial() {
            return Err(RequirementError::SerialForCommit(level));
        }
        Ok(Requirement::of_level(level, strategy, topology, local_datacenter))
    }

    fn of_level(
        level: ConsistencyLevel,
        strategy: &ReplicationStrategy,
        topology: &Topology,
        local_datacenter: &str,
    ) -> Requirement {
        let factor = strategy.replication_factor();
        // Other strategies ignore datacenters: the local quorum is the same number, of local responses.
        let local_factor = match strategy {
            ReplicationStrategy::NetworkTopology { datacenters } => {
                datacenters.get(local_datacenter).copied().unwrap_or(0)
            }
            _ => factor,
        };
        let required = match level {
            ConsistencyLevel::Any | ConsistencyLevel::One | ConsistencyLevel::LocalOne => 1,
            ConsistencyLevel::Two => 2,
            ConsistencyLevel::Three => 3,
            ConsistencyLevel::Quorum | ConsistencyLevel::Serial => quorum(factor),
            ConsistencyLevel::All => factor,
            ConsistencyLevel::LocalQuorum | ConsistencyLevel::LocalSerial => quorum(local_factor),
            ConsistencyLevel::EachQuorum => match strategy {
                ReplicationStrategy::NetworkTopology { datacenters } => {
                    return Requirement::each_quorum(level, datacenters, topology);
                }
                _ => quorum(factor),
            },
        };
        let scope = if level.is_datacenter_local() {
            Scope::Datacenter(topology.datacenter_index(local_datacenter))
        } else {
            Scope::Everywhere
        };
        Requirement { level, required, scope }
    }

    fn each_quorum(
        level: ConsistencyLevel,
        datacenters: &std::collections::BTreeMap<String, u32>,
        topology: &Topology,
    ) -> Requirement {
        let quorums: Arc<[DatacenterQuorum]> = datacenters
            .iter()
            .filter(|&(_, &factor)| factor > 0)
            .map(|(name, &factor)| DatacenterQuorum {
                name: name.clone(),
                index: topology.datacenter_index(name),
                required: quorum(factor),
            })
            .collect();
        let required = quorums.iter().fold(0u32, |sum, each| sum.saturating_add(each.required));
        Requirement { level, required, scope: Scope::Each(quorums) }
    }

    /// The requirement of a write while replicas are pending: one more response for each pending replica that counts,
    /// so that both the old and the new replicas have a quorum. `pending`: the datacenters of the pending replicas.
    pub fn with_pending(mut self, pending: &[u16]) -> Requirement {
        if pending.is_empty() || self.level == ConsistencyLevel::Any {
            return self;
        }
        let count_in = |index: Option<u16>| {
            u32::try_from(pending.iter().filter(|&&each| Some(each) == index).count()).unwrap_or(u32::MAX)
        };
        let added = match &mut self.scope {
            Scope::Everywhere => u32::try_from(pending.len()).unwrap_or(u32::MAX),
            Scope::Datacenter(index) => count_in(*index),
            Scope::Each(quorums) => {
                let mut grown = quorums.to_vec();
                let mut added = 0u32;
                for each in &mut grown {
                    let count = count_in(each.index);
                    each.required = each.required.saturating_add(count);
                    added = added.saturating_add(count);
                }
                *quorums = grown.into();
                added
            }
        };
        self.required = self.required.saturating_add(added);
        self
    }

    /// The level.
    pub fn level(&self) -> ConsistencyLevel {
        self.level
    }

    /// Number of responses required: `blockFor` in CQL's timeout and failure errors.
    pub fn required(&self) -> u32 {
        self.required
    }

    /// The replicas whose responses count.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Whether responses from this datacenter count.
    pub fn counts(&self, datacenter: u16) -> bool {
        match &self.scope {
            Scope::Everywhere => true,
            Scope::Datacenter(index) => *index == Some(datacenter),
            Scope::Each(quorums) => quorums.iter().any(|each| each.index == Some(datacenter)),
        }
    }

    /// Checks that enough replicas are alive. `live`: the datacenters of the live replicas, with pending ones for a
    /// write. ANY is always available, as a hint is sufficient.
    pub fn check_available(&self, live: impl Iterator<Item = u16> + Clone) -> Result<(), Unavailable> {
        let count = |index: Option<u16>| live.clone().filter(|&each| Some(each) == index).count();
        let (alive, required, datacenter) = match &self.scope {
            _ if self.level == ConsistencyLevel::Any => return Ok(()),
            Scope::Everywhere => (live.count(), self.required, None),
            Scope::Datacenter(index) => (count(*index), self.required, None),
            Scope::Each(quorums) => {
                let short = quorums.iter().map(|each| (count(each.index), each));
                match short.into_iter().find(|(alive, each)| *alive < each.required as usize) {
                    Some((alive, each)) => (alive, each.required, Some(each.name.clone())),
                    None => return Ok(()),
                }
            }
        };
        if alive >= required as usize {
            return Ok(());
        }
        let alive = u32::try_from(alive).unwrap_or(u32::MAX);
        Err(Unavailable { level: self.level, required, alive, datacenter })
    }
}
