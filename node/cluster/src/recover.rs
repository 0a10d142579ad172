//! Forced recovery after a majority of the voters is lost for good: one surviving node begins a new generation of the
//! log.
//!
//! Entries that this node does not have are given up, and so are unreachable members, which are refused until they are
//! readmitted. Nodes whose last entry is not part of the new generation are refused too.

use std::sync::Arc;

use starling_ring::HostId;

use super::deciders::choose;
use super::entry::{Change, Entry, EntryId};
use super::log::LocalLog;
use super::{LogPosition, Random, journal};

/// Why the log cannot be recovered from this node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// This node does not belong to a cluster.
    #[error("this node is not a member of a cluster yet")]
    NoMember,
    /// A majority of the voters is alive, so that no recovery is needed.
    #[error(
        "{alive} of the {deciders} voters are alive: that is a majority, so the epoch log does not have to be recovered"
    )]
    MajorityAlive {
        /// Number of voters.
        deciders: usize,
        /// Number of voters that are alive.
        alive: usize,
    },
    /// Another surviving node has later entries.
    #[error("{host} has entry {position} and this node only {own}: recover there, so that nothing decided is lost")]
    OtherKnowsMore {
        /// Host id of that node.
        host: HostId,
        /// Position of its last entry.
        position: LogPosition,
        /// Position of this node's last entry.
        own: LogPosition,
    },
    /// The new entry could not be created.
    #[error("the log cannot be recovered: {0}")]
    Failed(String),
}

/// The result of a recovery: a new generation of the log.
pub(super) struct Recovery {
    /// Position of its first entry.
    pub position: LogPosition,
    /// This node's position before the recovery.
    pub before: LogPosition,
    /// The other surviving nodes, which have to be told.
    pub others: Vec<HostId>,
}

impl LocalLog {
    /// Begins a new generation of the log from this node's copy.
    ///
    /// # Errors
    /// If the majority is not lost, or if another surviving node has later entries.
    pub fn recover(&mut self, now_ms: u64, random: Random<'_>) -> Result<Recovery, RecoverError> {
        let members = &self.members;
        let this = members.host_id();
        let Some(metadata) = members.metadata().filter(|m| m.member(this).is_some()).cloned() else {
            return Err(RecoverError::NoMember);
        };
        let (deciders, own) = (metadata.deciders.len(), metadata.position);
        if self.has_majority() {
            let alive = metadata.deciders.iter().filter(|host| members.is_alive(**host)).count();
            return Err(RecoverError::MajorityAlive { deciders, alive });
        }
        let (alive, lost): (Vec<HostId>, Vec<HostId>) =
            metadata.admitted().map(|m| m.host_id).partition(|host| members.is_alive(*host));
        let known = alive.iter().filter_map(|host| Some((members.gossiped_position(*host)?, *host))).max();
        if let Some((position, host)) = known.filter(|(position, _)| *position > own) {
            return Err(RecoverError::OtherKnowsMore { host, position, own });
        }
        let failed = |error: &dyn std::fmt::Display| RecoverError::Failed(error.to_string());
        let generation = own.generation.next(random()).ok_or_else(|| failed(&"there are no generations left"))?;
        let epoch = own.epoch.checked_add(1).ok_or_else(|| failed(&"there are no epochs left"))?;
        let position = LogPosition { generation, epoch };
        // The entry forgets the joining nodes that it names. A joining node that is a replica stays, because it may have the
        // only copy of some data.
        let lost = lost.into_iter().filter(|host| metadata.member(*host).is_some() || !metadata.holds_data(*host));
        let change = Change::Recovered { lost: lost.collect() };
        let draft = metadata.draft(position, &change).map_err(|error| failed(&error))?;
        let entry = Entry {
            position,
            // Regular proposals are numbered from 1.
            id: EntryId { proposer: this, life: members.identity.generation, number: 0 },
            proposed_at_ms: members.wall_ms,
            summary: format!("after {own}, by {this}"),
            deciders: choose(&draft.eligible(), &[], |host| members.is_alive(host)),
            change,
        };
        let next = metadata.apply(&entry).map_err(|error| failed(&error))?;
        let mut records = self.journal.append(Arc::new(entry), &next);
        if self.acceptor.remember() {
            records = records.map(|records| [records, journal::remembers()].concat());
        }
        self.adopt(now_ms, Arc::new(next), records);
        let others = alive.into_iter().filter(|host| *host != this).collect();
        Ok(Recovery { position, before: own, others })
    }
}

#[cfg(test)]
mod tests {
    use starling_ring::{Member, Token};
    use uuid::Uuid;

    use super::*;
    use crate::{Cluster, ClusterConfig, Identity, Metadata, NotApplicable, StoredLog};

    fn member(number: u8) -> Member {
        let host = HostId(Uuid::from_u128(number.into()));
        Member { tokens: vec![Token(number.into())], ..Member::at(host, [10, 0, 0, number].into()) }
    }

    /// Three voters at the highest epoch, as a malformed snapshot can describe them.
    fn at_highest_epoch() -> Metadata {
        let mut metadata = Metadata::found(Uuid::from_u128(7), "c".into(), member(1));
        metadata.members = (1..=3).map(member).collect();
        metadata.deciders = metadata.members.iter().map(|member| member.host_id).collect();
        metadata.position.epoch = u64::MAX;
        metadata
    }

    #[test]
    fn recovery_is_refused_at_the_highest_epoch() {
        let identity = Identity {
            member: member(1),
            generation: 1,
            cluster_name: "c".into(),
            num_tokens: 1,
            seeds: Vec::new(),
            cluster_id_if_founding: Uuid::nil(),
            replaces: None,
        };
        let stored = StoredLog { metadata: Some(at_highest_epoch()), ..StoredLog::default() };
        let mut cluster = Cluster::new(ClusterConfig::default(), identity, stored, 0);
        assert_eq!(cluster.recover(0, &mut || 0), Err(RecoverError::Failed("there are no epochs left".into())));
    }

    #[test]
    fn no_entry_follows_the_highest_epoch() {
        let metadata = at_highest_epoch();
        let entry = Entry {
            position: metadata.position.next(),
            id: EntryId { proposer: member(1).host_id, life: 1, number: 1 },
            proposed_at_ms: 0,
            summary: String::new(),
            deciders: metadata.deciders.clone(),
            change: Change::Deciders,
        };
        assert!(matches!(metadata.apply(&entry), Err(NotApplicable::Position { .. })));
    }
}
