//! Long operations, such as repairs, restores and removals of members. Each has an id that any node can answer for.
//!
//! A removal or a rebalance is recorded in the epoch log, so every node knows its state. Any other operation belongs to the node that
//! runs it. Its id names that node, and the other nodes ask it.

pub mod changes;
pub(crate) mod cidr_groups;
mod id;
mod leave;
pub(in crate::server) mod rebalance;
pub mod repairs;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::{Value, json};
use starling_assembly::Node;
use starling_ring::HostId;

pub use id::OperationId;

use super::refused::Refused;
use super::relay::Relay;
use crate::server::machine::process::clock;

/// Number of operations that a node remembers. Beyond it, the oldest finished operation is forgotten, or else the oldest.
pub const OPERATIONS_MAX: usize = 256;
/// Time limit for asking the node that runs an operation.
const ASK_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that has left stays up for at most this long after the last question about its leaving.
const LINGER: Duration = Duration::from_secs(5);
/// Time for the last response to be written before the process ends.
const LAST_RESPONSE: Duration = Duration::from_millis(200);

/// How far an operation is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is in progress.
    Running,
    /// It cannot continue until the cause given here is removed.
    Stalled(String),
    /// It has succeeded.
    Done,
    /// It has failed for this reason.
    Failed(String),
}

/// The state of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub outcome: Outcome,
    /// Figures that depend on the kind of operation.
    pub progress: Value,
}

impl Report {
    fn has_ended(&self) -> bool {
        matches!(self.outcome, Outcome::Done | Outcome::Failed(_))
    }

    fn to_json(&self, id: OperationId, kind: &str) -> Value {
        let (state, stalled, error) = match &self.outcome {
            Outcome::Running => ("running", None, None),
            Outcome::Stalled(cause) => ("running", Some(cause), None),
            Outcome::Done => ("done", None, None),
            Outcome::Failed(error) => ("failed", None, Some(error)),
        };
        let (id, progress) = (id.to_string(), &self.progress);
        json!({ "id": id, "kind": kind, "state": state, "stalled": stalled, "error": error, "progress": progress })
    }
}

/// Computes the current state of an operation. It runs on a thread that may block.
type Reporter = Arc<dyn Fn(&Node) -> Report + Send + Sync>;

struct Operation {
    number: u64,
    kind: &'static str,
    reporter: Reporter,
    /// The first report that said that the operation has ended. It is the answer from then on.
    last_report: Option<Report>,
}

/// The operations of this node since it started.
#[derive(Default)]
pub struct Operations {
    /// Oldest first.
    known: Mutex<VecDeque<Operation>>,
    /// The time until which this node stays up after it has left, because a command waits for that news.
    linger_until: Mutex<Option<Instant>>,
}

impl Operations {
    /// Registers an operation that `host`, this node, has begun. `reporter` is called whenever somebody asks about it.
    pub fn begin(
        &self,
        host: HostId,
        kind: &'static str,
        reporter: impl Fn(&Node) -> Report + Send + Sync + 'static,
    ) -> OperationId {
        // A random number cannot match an operation of an earlier run.
        let number = clock::random();
        let mut known = self.known.lock();
        if known.len() >= OPERATIONS_MAX {
            let oldest = known.iter().position(|operation| operation.last_report.is_some());
            known.remove(oldest.unwrap_or(0));
        }
        known.push_back(Operation { number, kind, reporter: Arc::new(reporter), last_report: None });
        OperationId::OfNode { host, number }
    }

    /// Number of operations that this node remembers.
    pub fn count(&self) -> usize {
        self.known.lock().len()
    }

    /// The state of any node's operation, as JSON.
    ///
    /// # Errors
    /// If the node that runs the operation cannot be asked, or does not know it.
    pub async fn report(self: &Arc<Self>, node: &Arc<Node>, relay: &Relay, id: OperationId) -> Result<Value, Refused> {
        let no_cluster = || Refused::new(StatusCode::MISDIRECTED_REQUEST, "this node belongs to no cluster yet");
        match id {
            OperationId::Rebalance { epoch } => {
                let report = rebalance::report(&node.epoch_log.status().ok_or_else(no_cluster)?, epoch);
                let unknown =
                    "the cluster does not know this operation: it keeps only the outcome of its latest rebalance";
                Ok(report.ok_or_else(|| Refused::new(StatusCode::NOT_FOUND, unknown))?.to_json(id, "rebalance"))
            }
            OperationId::Leave { host, epoch } => {
                let report = leave::report(&node.epoch_log.status().ok_or_else(no_cluster)?, host, epoch);
                if host == node.host_id() {
                    self.linger_for(if report.has_ended() { LAST_RESPONSE } else { LINGER });
                }
                Ok(report.to_json(id, "leave"))
            }
            OperationId::OfNode { host, .. } if host != node.host_id() => {
                relay.call(node, host, &Method::GET, &format!("/v1/operations/{id}"), ASK_TIMEOUT).await?.json()
            }
            OperationId::OfNode { host, number } => {
                let (operations, node) = (self.clone(), node.clone());
                let found = tokio::task::spawn_blocking(move || operations.own_report(&node, number)).await;
                let found =
                    found.map_err(|error| Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
                let (kind, report) = found.ok_or_else(|| {
                    let error = format!(
                        "node {host} does not know this operation. It has restarted since, or has run {OPERATIONS_MAX} \
                         newer operations. Whether the operation finished is not known: run its command again"
                    );
                    Refused::new(StatusCode::NOT_FOUND, error)
                })?;
                Ok(report.to_json(id, kind))
            }
        }
    }

    fn own_report(&self, node: &Node, number: u64) -> Option<(&'static str, Report)> {
        let (kind, reporter, last_report) = {
            let known = self.known.lock();
            let operation = known.iter().find(|operation| operation.number == number)?;
            (operation.kind, operation.reporter.clone(), operation.last_report.clone())
        };
        let report = last_report.unwrap_or_else(|| reporter(node));
        let mut known = self.known.lock();
        match known.iter_mut().find(|operation| operation.number == number).filter(|_| report.has_ended()) {
            Some(operation) => Some((kind, operation.last_report.get_or_insert(report).clone())),
            None => Some((kind, report)),
        }
    }

    /// Notes that a command has asked this node to leave, and will ask whether it has.
    pub fn expect_questions_about_leaving(&self) {
        self.linger_for(LINGER);
    }

    fn linger_for(&self, time: Duration) {
        *self.linger_until.lock() = Some(Instant::now() + time);
    }

    /// Waits until the command that follows this node's leaving has learnt the outcome, or has stopped asking. Otherwise
    /// the command could not tell a node that has left from a node that has died.
    pub async fn wait_until_leaving_is_reported(&self) {
        let deadline = Instant::now() + LINGER;
        while self.linger_until.lock().is_some_and(|until| Instant::now() < until.min(deadline)) {
            tokio::time::sleep(LAST_RESPONSE / 4).await;
        }
    }
}
