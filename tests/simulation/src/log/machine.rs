//! A simulated machine: a disk that survives crashes, and the cluster state machine that runs on it.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use starling_cluster::{Cluster, ClusterConfig, Identity, LogPosition, Records, StoredLog, journal};
use starling_format::{FormatVersion, record};
use starling_message::PeerMessage;
use starling_ring::{HostId, Member};
use uuid::Uuid;

use super::shape::Shape;
use crate::random::Random;

/// Cluster name of all nodes.
pub const CLUSTER_NAME: &str = "simulation";
/// Prefix of the keys of log entries; the position follows.
const ENTRY_KEY: &[u8] = b"log/entry/";

/// Number of last writes that a machine may lose with the end of its log, at most.
pub const DAMAGED_MAX: usize = 4;

/// A machine with its disk.
pub struct Machine {
    pub identity: Identity,
    disk: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The values that the last writes replaced, to undo them.
    replaced: VecDeque<Records>,
    pub life: Option<Cluster>,
    /// The newest format version that its release supports.
    pub newest_format: FormatVersion,
    /// How many times a node was started here.
    pub lives: u32,
    pub is_ready: bool,
    /// It has been a member.
    pub is_member: bool,
    /// Why its node stopped by itself.
    pub ended: Option<String>,
    /// Its disk is lost for good.
    pub is_wiped: bool,
    /// The operator keeps it off.
    pub is_held: bool,
    /// The last position that it has on disk or has sent to others. It must never go back behind it.
    pub shown: LogPosition,
    /// The newest position of the whole log when the node was started.
    pub began_at: LogPosition,
    /// The last position that was passed to the oracle.
    pub observed: LogPosition,
    random: Random,
}

/// The address of a machine, by its number.
pub fn address(number: usize) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, number as u8 + 1)), 7000)
}

impl Machine {
    /// A new machine with an empty disk.
    pub fn new(number: usize, shape: &Shape, seeds: Vec<SocketAddr>, random: &mut Random) -> Self {
        let at = address(number);
        let datacenter = random.below(shape.datacenters) + 1;
        let rack = random.below(shape.racks) + 1;
        let member = Member {
            datacenter: format!("dc{datacenter}"),
            rack: format!("r{rack}"),
            ..Member::at(HostId(Uuid::from_u64_pair(random.bits(), number as u64)), at.ip())
        };
        let identity = Identity {
            member,
            generation: 0,
            cluster_name: CLUSTER_NAME.into(),
            num_tokens: 2,
            seeds,
            cluster_id_if_founding: Uuid::from_u64_pair(random.bits(), number as u64),
            replaces: None,
        };
        Machine {
            identity,
            disk: BTreeMap::new(),
            replaced: VecDeque::new(),
            life: None,
            newest_format: FormatVersion::NEWEST,
            lives: 0,
            is_ready: false,
            is_member: false,
            ended: None,
            is_wiped: false,
            is_held: false,
            shown: LogPosition::ZERO,
            began_at: LogPosition::ZERO,
            observed: LogPosition::ZERO,
            random: Random::new(random.bits()),
        }
    }

    pub fn host(&self) -> HostId {
        self.identity.member.host_id
    }

    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.identity.member.listen_address, self.identity.member.storage_port)
    }

    /// Whether it starts again by itself after a power failure.
    pub fn may_start(&self) -> bool {
        self.life.is_none() && !self.is_wiped && !self.is_held && self.ended.is_none()
    }

    /// Starts a node with what is on the disk.
    ///
    /// # Errors
    /// If the disk cannot be read, or the log on it has gone back.
    pub fn start(&mut self, config: &ClusterConfig, now_ms: u64) -> Result<(), String> {
        self.lives += 1;
        self.identity.generation += 1;
        self.is_ready = false;
        self.ended = None;
        let stored = StoredLog::load(self.disk.iter()).map_err(|damaged| damaged.to_string())?;
        let position = stored.metadata.as_ref().map_or(LogPosition::ZERO, |metadata| metadata.position);
        if position < self.shown {
            return Err(format!("it stood on {} and stands on {position} after a restart", self.shown));
        }
        self.observed = LogPosition::ZERO;
        let config = ClusterConfig { format_version_max: self.newest_format, ..config.clone() };
        let life = Cluster::new(config, self.identity.clone(), stored, now_ms);
        self.life = Some(life);
        Ok(())
    }

    /// The newest format version of the records on its disk.
    pub fn disk_format(&self) -> FormatVersion {
        self.disk.values().map(|value| record::version(value)).max().unwrap_or_default()
    }

    /// Power failure.
    pub fn crash(&mut self) {
        self.life = None;
        self.is_ready = false;
    }

    /// Power failure that also damages the end of the log: the last writes are lost, and the node knows it.
    pub fn crash_and_damage(&mut self, writes: usize) {
        self.crash();
        for _ in 0..writes {
            for (key, value) in self.replaced.pop_back().unwrap_or_default().into_iter().rev() {
                match value {
                    Some(value) => _ = self.disk.insert(key, value),
                    None => _ = self.disk.remove(&key),
                }
            }
        }
        self.replaced.clear();
        self.shown = LogPosition::ZERO;
        self.disk.insert(journal::FORGETFUL_KEY.to_vec(), b"1".to_vec());
    }

    /// Whether enough was written to lose some of it.
    pub fn has_writes(&self) -> bool {
        self.replaced.len() == DAMAGED_MAX
    }

    /// Writes records atomically.
    pub fn persist(&mut self, records: Records) {
        let before = records.iter().map(|(key, _)| (key.clone(), self.disk.get(key).cloned())).collect();
        self.replaced.push_back(before);
        if self.replaced.len() > DAMAGED_MAX {
            self.replaced.pop_front();
        }
        for (key, value) in records {
            let Some(value) = value else {
                self.disk.remove(&key);
                continue;
            };
            let position = key.strip_prefix(ENTRY_KEY).and_then(LogPosition::from_bytes);
            self.shown = self.shown.max(position.unwrap_or_default());
            self.disk.insert(key, value);
        }
    }

    /// Advances the node's timers.
    pub fn tick(&mut self, now_ms: u64) {
        let random = &mut self.random;
        if let Some(life) = &mut self.life {
            life.note_wall_ms(now_ms as i64);
            life.tick(now_ms, &mut || random.bits());
        }
    }

    /// Delivers a message.
    pub fn receive(&mut self, now_ms: u64, from: HostId, message: PeerMessage) {
        let random = &mut self.random;
        if let Some(life) = &mut self.life {
            life.receive(now_ms, from, message, &mut || random.bits());
        }
    }

    /// Recovers the log from this node, as the operator's command does.
    ///
    /// # Errors
    /// If the node refuses.
    pub fn recover(&mut self, now_ms: u64) -> Result<LogPosition, starling_cluster::RecoverError> {
        let random = &mut self.random;
        match &mut self.life {
            Some(life) => life.recover(now_ms, &mut || random.bits()),
            None => Err(starling_cluster::RecoverError::NoMember),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_goes_back_is_detected() {
        let mut random = Random::new(1);
        let shape = Shape::drawn(&mut random);
        let mut machine = Machine::new(0, &shape, vec![address(0)], &mut random);
        let config = ClusterConfig::default();
        machine.start(&config, 0).unwrap();
        machine.crash();
        machine.shown = LogPosition::FIRST;
        assert!(machine.start(&config, 0).is_err());
    }
}
