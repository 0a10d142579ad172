//! The problems that a restore or a clone leaves: tables that are not filled yet, and backups that have ended.

use starling_assembly::Node;
use starling_cluster::Metadata;

use super::Problem;
use super::Severity::Warning;

pub(super) fn problems(node: &Node) -> Vec<Problem> {
    let Some(cluster) = node.cluster_state() else { return Vec::new() };
    let mut problems = incomplete_tables(&cluster.metadata);
    if cluster.metadata.has_lost_schedule() && node.running_settings().snapshot_interval.get().ms == 0 {
        let detail = "It was started from a snapshot of a cluster that had a schedule. Give it a snapshot_location of its own, \
                      and a snapshot_interval. If it needs no backups, run `starling admin set --cluster snapshot_interval 0s`.";
        let summary = "This clone takes no backups".into();
        let manual = "snapshots.md#snapshots-on-a-schedule";
        problems.push(Problem {
            summary,
            detail: detail.into(),
            manual,
            severity: Warning,
            is_own: false,
            host_id: None,
        });
    }
    problems
}

fn incomplete_tables(metadata: &Metadata) -> Vec<Problem> {
    let incomplete = metadata.schema.tables().filter(|table| table.unfinished_restore().is_some());
    let names = Vec::from_iter(incomplete.map(|table| format!("{}.{}", table.keyspace, table.name)));
    let Some(first) = names.first() else { return Vec::new() };
    let others = if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
    let detail = format!(
        "Until then, {first}{others} cannot be used by transactions, conditional writes, serial reads and counters. If the restore \
         has failed, run the same command again. If the node that began it is gone, drop the tables first. To keep the tables as \
         they are, run `starling admin abandon-restore {first}`."
    );
    vec![Problem {
        summary: "A restore has not finished".into(),
        detail,
        manual: "reference/snapshots.md#resuming-a-restore",
        severity: Warning,
        is_own: false,
        host_id: None,
    }]
}
