//! The problems of what this node depends on: its disk, file descriptors, threads and name lookups. Nothing here waits for any of them.

use std::time::Duration;

use super::Severity::{self, Critical, Warning};
use super::{Problem, Reports, own};
use crate::server::machine::disk::calls;
use crate::server::machine::process::{descriptors, threads};

/// A failed call to the disk is reported for this long.
const FAILURE_NOTICE: Duration = Duration::from_secs(60);

pub(super) fn problems(reports: &Reports) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |severity: Severity, what: &str, detail: String, manual: &'static str| {
        problems.push(own::problem(reports, severity, what, detail, manual));
    };
    let directory = reports.world.disk.folder().display();
    if let Some((call, taken)) = calls::hanging() {
        let detail = format!(
            "A call of the kind {call} in {directory} has taken {} s so far. Check the disk or its mount. The node goes on by \
             itself when the disk responds.",
            taken.as_secs()
        );
        add(Critical, "has a disk that does not respond", detail, own::FAULTY_DISK);
    }
    if let Some((_, error)) = calls::failures().1.filter(|(at, _)| at.elapsed() < FAILURE_NOTICE) {
        let detail =
            format!("A call has failed in the last minute ({error}). Check the disk or the mount of {directory}.");
        add(Critical, "has a disk that fails", detail, own::FAULTY_DISK);
    }
    if descriptors::are_used_up() {
        let detail = format!(
            "Its limit is {}. Raise that limit (ulimit -n, LimitNOFILE, or prlimit while the node runs), or the machine's \
             fs.file-max.",
            descriptors::limit()
        );
        add(Critical, "has no free file descriptor", detail, "limits.md#file-descriptors");
    }
    if let Some(error) = threads::refusal() {
        let detail = format!("The system says: {error}. Raise the limit of tasks (ulimit -u, TasksMax, pids.max).");
        add(Warning, "cannot start threads", detail, "troubleshooting.md#a-node");
    }
    let names = reports.world.unresolved_seeds.lock().join(", ");
    if !names.is_empty() {
        add(
            Warning,
            "cannot look up a seed",
            format!("The lookup fails for {names}. Check the names and the name server."),
            "troubleshooting.md#a-node",
        );
    }
    problems
}
