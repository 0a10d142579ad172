//! The calls from a coordinator to a worker, as JSON. A call is repeated until its task has ended. A task may run more than once.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use starling_assembly::restore::slices::{SliceError, SliceOrder, Tokens};
use starling_cluster::LogPosition;
use starling_ring::HostId;

use super::super::fetcher::Failure;

pub const TASK_PATH: &str = "/internal/restore/task";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Call {
    pub coordinator: HostId,
    /// It changes when a restore is resumed.
    pub attempt: u64,
    pub number: u64,
    pub task: Task,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Task {
    /// Succeeds if the worker can read this checkpoint without the coordinator.
    Reach {
        checkpoint: usize,
    },
    /// Reads and verifies a part of a checkpoint. `table` is an id and an incarnation.
    Survey {
        checkpoint: usize,
        table: (u32, u32),
        range: Tokens,
    },
    /// Repairs tables while they are empty. Their next repair then compares only the journals.
    Synchronise {
        tables: Vec<u32>,
        position: LogPosition,
    },
    /// `batches` is a part of the offered batches.
    Restore {
        order: SliceOrder,
        checkpoints: Vec<usize>,
        batches: Range<u64>,
        bytes: u64,
    },
    /// Waits until the indexes and views of these tables are built.
    AwaitBuilds {
        tables: Vec<u32>,
        position: LogPosition,
    },
    End,
}

/// Each task sets only the fields that it has.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Done {
    pub pieces: Vec<(Tokens, u64)>,
    pub windows: usize,
    pub partitions: u64,
    pub bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum TaskError {
    Slice(SliceError),
    /// The source or the worker has failed, so further tasks would fail too.
    Interrupted(String),
    /// The worker does not answer.
    Silent,
}

impl From<Failure> for TaskError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Damaged(what) => TaskError::Slice(SliceError::Unreadable(what)),
            Failure::Interrupted(error) => TaskError::Interrupted(error),
        }
    }
}

impl From<String> for TaskError {
    fn from(error: String) -> Self {
        TaskError::Interrupted(error)
    }
}

impl std::fmt::Display for TaskError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            TaskError::Slice(SliceError::Behind | SliceError::Outdated) => {
                "it knows other tables or replicas than the coordinator"
            }
            TaskError::Slice(SliceError::NeedsWrites(why) | SliceError::Unreadable(why) | SliceError::Failed(why))
            | TaskError::Interrupted(why) => why,
            TaskError::Silent => "it was down or did not answer",
        })
    }
}

/// The answer to a call.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// How much of the task is done, from 0 to 1.
    pub share: f64,
    pub outcome: Option<Result<Done, TaskError>>,
    /// The worker's downloads since its last answer. The coordinator counts its own downloads directly.
    pub downloaded_bytes: u64,
    /// The error of a request that the worker is retrying.
    pub retrying: Option<String>,
}
