//! The problems of this node itself.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use starling_assembly::metrics::{OperationKind, RequestOutcome};
use starling_ring::ConsistencyLevel;

use super::Severity::{self, Critical, Warning};
use super::{Problem, Reports};
use crate::server::machine::process::{clock, descriptors};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
/// A certificate is reported this long before it expires.
const EXPIRY_NOTICE_S: i64 = 14 * 86_400;
pub(super) const FAULTY_DISK: &str = "troubleshooting.md#a-disk-that-hangs-or-fails";
pub(super) const WAITS_FOR_NODE: &str = "waits for a faulty node";

/// A counter of failures, and the time when it last rose.
#[derive(Default)]
pub(super) struct Counter {
    value: u64,
    rose_at: Option<Instant>,
}

impl Counter {
    fn has_risen(&mut self, value: u64, within: Duration) -> bool {
        if std::mem::replace(&mut self.value, value) < value {
            self.rose_at = Some(Instant::now());
        }
        self.rose_at.is_some_and(|at| at.elapsed() < within)
    }
}

#[derive(Default)]
pub(super) struct Counters {
    requests: Counter,
    connections: Counter,
    altered: Counter,
    backups: Counter,
}

/// A problem of this node. `what` continues the sentence "Node ADDRESS".
pub(super) fn problem(
    Reports { node, .. }: &Reports,
    severity: Severity,
    what: &str,
    detail: String,
    manual: &'static str,
) -> Problem {
    let summary = format!("Node {} {what}", node.running_settings().listen_address);
    Problem { summary, detail, manual, severity, is_own: true, host_id: Some(node.host_id().to_string()) }
}

pub(super) fn storage_errors(reports: &Reports, errors: &mut Counter) -> Vec<Problem> {
    let has_errors = errors.has_risen(reports.world.store.engine().stats().unwrap_or_default().background_errors, HOUR);
    let detail = "In the last hour, a flush or compaction failed. See the node's log.";
    Vec::from_iter(has_errors.then(|| problem(reports, Critical, "has storage errors", detail.to_owned(), FAULTY_DISK)))
}

/// Which limit refuses connections, and how to raise it.
fn connection_limit(Reports { native, .. }: &Reports) -> String {
    let remedy = match native.limits.tcp_connections() < native.limits.connections {
        true => format!("its limit of {} file descriptors (ulimit -n, LimitNOFILE)", descriptors::limit()),
        false => "native_transport_max_concurrent_connections".to_owned(),
    };
    format!(
        "It allows {} client connections. Close idle connections, or raise {remedy}.",
        native.limits.tcp_connections()
    )
}

pub(super) fn problems(reports: &Reports, counters: &mut Counters) -> Vec<Problem> {
    let Reports { node, world, native, .. } = reports;
    let mut problems = Vec::new();
    let mut add = |severity: Severity, what: &str, detail: String, manual: &'static str| {
        problems.push(problem(reports, severity, what, detail, manual));
    };
    if native.is_closed() {
        let detail = "It was drained, or is leaving the cluster.";
        add(Warning, "serves no clients", detail.to_owned(), "node.md#start-and-stop");
    }
    if node.is_ready() && !node.resync.is_complete() {
        let detail = "It may have lost writes, and is fetching them from other replicas.";
        add(Warning, "is catching up", detail.to_owned(), "healing.md#lost-commit-log-writes");
    }
    if let Some(reason) = world.disk.why_low() {
        let detail = format!("The reason: {reason}. Free some space, or add a node.");
        add(Critical, "refuses writes", detail, "disk-space.md#when-the-disk-is-full");
    }
    if let Some(reason) = node.clock().problem() {
        add(Warning, "has a clock problem", format!("The reason: {reason}."), "clocks.md#a-clock-that-is-wrong");
    }
    // A node that is down or has just started is reported elsewhere, or needs nothing.
    let lasting: Vec<String> =
        node.awaited().into_iter().filter(|node| node.is_hidden).map(|node| node.description).collect();
    if !lasting.is_empty() {
        add(
            Warning,
            WAITS_FOR_NODE,
            format!("Repair, purging and the builds of views wait: {}.", lasting.join(", ")),
            "troubleshooting.md#a-node",
        );
    }
    if counters.requests.has_risen(failed_requests(reports), MINUTE) {
        let detail = "In the last minute, requests timed out, or lacked replicas or capacity.";
        add(Critical, "has failed requests", detail.to_owned(), "troubleshooting.md#requests");
    }
    if counters.connections.has_risen(native.figures.refused.load(Ordering::Relaxed), MINUTE) {
        add(Critical, "has refused connections", connection_limit(reports), "limits.md#file-descriptors");
    }
    if counters.altered.has_risen(node.anti_entropy.metrics.leaves_altered.load(Ordering::Relaxed), HOUR) {
        let detail = "In the last hour, data changed without a write. Check the disk.";
        add(Warning, "has found damaged data", detail.to_owned(), "healing.md#finding-silent-corruption");
    }
    if counters.backups.has_risen(world.uploads.backup_failures.load(Ordering::Relaxed), HOUR) {
        let detail = "An attempt failed in the last hour. See the node's log.";
        add(Warning, "has a failed backup", detail.to_owned(), "snapshots.md#backing-up-a-snapshot");
    }
    for (job, error) in world.jobs.errors_since(clock::wall_us() / 1_000 - MINUTE.as_millis() as i64) {
        add(Warning, &format!("has an error in its job {job}"), error, "diagnosis.md#background-jobs");
    }
    for (peers, expiry_s) in [("nodes", world.links.certificate_expiry_s()), ("clients", native.certificate_expiry_s())]
    {
        let left_s = expiry_s.map(|at| at - clock::wall_us() / 1_000_000).filter(|left| *left < EXPIRY_NOTICE_S);
        if let Some(days) = left_s.map(|left| left.max(0) / 86_400) {
            let what = format!("needs a new certificate for {peers}");
            add(Warning, &what, format!("Days left: {days}."), "security.md#certificates");
        }
    }
    problems
}

/// The requests that failed because of the cluster, and not because of their statement.
fn failed_requests(reports: &Reports) -> u64 {
    use RequestOutcome::{Failure, Overloaded, Timeout, Unavailable};
    let mut failed = 0;
    for (kind, level) in
        OperationKind::ALL.into_iter().flat_map(|kind| ConsistencyLevel::ALL_LEVELS.map(|level| (kind, level)))
    {
        let count = |outcome| reports.node.metrics().requests(kind, Some(level), outcome);
        failed += [Timeout, Unavailable, Failure, Overloaded].map(count).iter().sum::<u64>();
    }
    failed
}
