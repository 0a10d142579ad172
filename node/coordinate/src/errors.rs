//! Builds the CQL errors (Unavailable, timeouts, failures) with which reads and writes end.

use starling_cql_lite::protocol::error::{CqlError, FailedReplica, FailureCode, WriteType};
use starling_message::ReplicaFailure;
use starling_ring::{Requirement, Tally, Unavailable};

use super::replicas::Replica;

/// A replica that has failed, as the client is told.
pub(super) fn failed_replica(replica: &Replica, reason: Option<ReplicaFailure>) -> FailedReplica {
    FailedReplica { address: replica.address, code: code(reason) }
}

fn code(reason: Option<ReplicaFailure>) -> FailureCode {
    match reason {
        Some(ReplicaFailure::Behind | ReplicaFailure::Gone) => FailureCode::INCOMPATIBLE_SCHEMA,
        Some(
            ReplicaFailure::Overloaded
            | ReplicaFailure::Storage
            | ReplicaFailure::DiskFull
            | ReplicaFailure::Malformed
            | ReplicaFailure::CatchingUp,
        )
        | None => FailureCode::UNKNOWN,
    }
}

/// The error for a client whose request has too few live replicas.
pub fn unavailable(error: Unavailable) -> CqlError {
    CqlError::Unavailable {
        message: error.to_string(),
        consistency: error.level,
        required: error.required,
        alive: error.alive,
    }
}

pub(super) fn nobody_alive(requirement: &Requirement) -> CqlError {
    CqlError::unavailable(requirement.level(), requirement.required(), 0)
}

pub(super) fn write_timeout(tally: &Tally, write_type: WriteType) -> CqlError {
    CqlError::write_timeout(tally.requirement().level(), tally.received(), tally.required(), write_type)
}

/// The protocol has no failure code for a full disk, so the message names the replicas that have one.
pub(super) fn write_failure(
    tally: &Tally,
    failures: &[(FailedReplica, Option<ReplicaFailure>)],
    write_type: WriteType,
) -> CqlError {
    let level = tally.requirement().level();
    let mut error = CqlError::write_failure(level, tally.received(), tally.required(), tally.failures(), write_type)
        .with_failures(failures.iter().map(|(replica, _)| *replica).collect());
    if let CqlError::WriteFailure { message, .. } = &mut error {
        for (replica, _) in failures.iter().filter(|(_, reason)| *reason == Some(ReplicaFailure::DiskFull)) {
            message.push_str(&format!("; the disk of node {} is full", replica.address));
        }
    }
    error
}

pub(super) fn read_timeout(tally: &Tally, data_present: bool) -> CqlError {
    CqlError::read_timeout(tally.requirement().level(), tally.received(), tally.required(), data_present)
}

pub(super) fn read_failure(tally: &Tally, failures: &[FailedReplica], data_present: bool) -> CqlError {
    let level = tally.requirement().level();
    CqlError::read_failure(level, tally.received(), tally.required(), tally.failures(), data_present)
        .with_failures(failures.to_vec())
}
