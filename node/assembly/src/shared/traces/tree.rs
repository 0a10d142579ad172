//! The results of EXPLAIN and EXPLAIN ANALYZE: a tree, with one line in each row.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_message::ReplicaWork;
use starling_query::plan::transaction::BoundTransaction;
use starling_query::plan::{EXPLAIN_COLUMN, Operation, Page, counted, path_text};
use starling_ring::ConsistencyLevel;
use starling_storage::index::LookupPath;

use super::Trace;
use super::visit::{Visit, milliseconds, work_text};
use crate::shared::client::{ClientResponse, ColumnMetadata, RowsMetadata};
use crate::shared::cluster_state::ClusterState;

/// Lines are padded to the longest line, but not beyond this many characters.
const PADDED_WIDTH_MAX: usize = 1_000;

/// The replicas of at most this many partitions are listed.
const PARTITIONS_SHOWN: usize = 5;

/// A line, with the lines below it.
pub(crate) struct Plan {
    line: String,
    children: Vec<Plan>,
    /// At the root: the names of the indexes that the replicas choose from.
    indexes: Vec<String>,
}

impl From<String> for Plan {
    fn from(line: String) -> Plan {
        Plan { line, children: Vec::new(), indexes: Vec::new() }
    }
}

fn replicas_line(cluster: &ClusterState, keyspace: &str, token: starling_ring::Token) -> Option<String> {
    let replicas = cluster.placement(keyspace)?.replicas(token).iter().filter_map(|index| {
        let address = cluster.topology().member(*index)?.listen_address;
        Some(if cluster.is_alive(*index) { address.to_string() } else { format!("{address} (down)") })
    });
    Some(format!("replicas of token {token}: {}", replicas.collect::<Vec<_>>().join(", ")))
}

impl Plan {
    /// `probed` says how this node would answer the first lookup. `None` for statements that neither read nor write rows.
    pub fn of(
        operation: &Operation,
        level: ConsistencyLevel,
        cluster: &ClusterState,
        probed: Option<LookupPath>,
    ) -> Option<Plan> {
        let (title, steps) = operation.explain_probed(probed)?;
        let indexes = if let Operation::Read(read) = operation { read.index_names() } else { Vec::new() };
        let mut plan = Plan {
            line: format!("{title} at {level}"),
            children: steps.into_iter().map(Plan::from).collect(),
            indexes,
        };
        let mut listed = Vec::new();
        operation.for_each_partition(|table, token, _| {
            if listed.len() < PARTITIONS_SHOWN {
                listed.extend(replicas_line(cluster, &table.keyspace, token));
            }
        });
        let is_virtual = matches!(operation, Operation::Read(read) if read.is_virtual());
        plan.children.extend(listed.into_iter().filter(|_| !is_virtual).map(Plan::from));
        Some(plan)
    }

    pub fn of_transaction(bound: &BoundTransaction, level: ConsistencyLevel, cluster: &ClusterState) -> Plan {
        let ((title, steps), shown) = (bound.explain(), bound.participants().iter().take(PARTITIONS_SHOWN));
        let replicas = shown.filter_map(|one| replicas_line(cluster, &one.table.keyspace, one.token));
        Plan {
            children: steps.into_iter().chain(replicas).map(Plan::from).collect(),
            ..format!("{title} at {level}").into()
        }
    }

    /// The plan, with what the replicas did for the trace's request.
    pub(super) fn analysed(
        mut self,
        trace: &Trace,
        response: &ClientResponse,
        cluster: Option<&ClusterState>,
    ) -> ClientResponse {
        let mut by_replica: BTreeMap<String, BTreeMap<&str, Vec<&Visit>>> = BTreeMap::new();
        for visit in &trace.visits {
            by_replica.entry(visit.replica_name(cluster)).or_default().entry(visit.task).or_default().push(visit);
        }
        let replicas = by_replica.into_iter().map(|(name, tasks)| Plan {
            children: tasks.into_iter().map(|(task, visits)| summary(task, &visits, &self.indexes).into()).collect(),
            ..format!("replica {name}").into()
        });
        let outcome = match (response.without_warnings(), trace.ended.map_or(0, |(at_us, _)| at_us)) {
            (ClientResponse::Rows { page, .. }, at_us) => {
                let further = if page.paging_state.is_some() { " of the first page" } else { "" };
                format!("returned {}{further} in {}", counted(page.row_count(), "row"), milliseconds(at_us))
            }
            (ClientResponse::Error(error), at_us) => format!("failed after {}: {error}", milliseconds(at_us)),
            (_, at_us) => format!("done in {}", milliseconds(at_us)),
        };
        let mut run = Plan { children: replicas.collect(), ..outcome.into() };
        if trace.omitted_visits > 0 {
            run.children.push(format!("at least {} further requests are not counted", trace.omitted_visits).into());
        }
        self.children.push(run);
        let warnings = if let ClientResponse::Warned(_, warnings) = response { warnings.clone() } else { Vec::new() };
        self.into_response().with_warnings(warnings)
    }

    pub fn into_response(self) -> ClientResponse {
        let mut lines = vec![self.line.clone()];
        self.draw_children("", &mut lines);
        // cqlsh aligns every value right. Lines of equal length keep the tree's shape there.
        let width = lines.iter().map(|line| line.chars().count()).max().unwrap_or(0).min(PADDED_WIDTH_MAX);
        let page = Page {
            width: 1,
            cells: lines.into_iter().map(|line| Some(Bytes::from(format!("{line:width$}")))).collect(),
            paging_state: None,
        };
        ClientResponse::Rows {
            metadata: RowsMetadata::Text(&[EXPLAIN_COLUMN]),
            page,
            descriptions: ColumnMetadata::Full,
        }
    }

    fn draw_children(&self, indent: &str, lines: &mut Vec<String>) {
        for (at, child) in self.children.iter().enumerate() {
            let (branch, below) = if at + 1 == self.children.len() { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            lines.push(format!("{indent}{branch}{}", child.line));
            child.draw_children(&format!("{indent}{below}"), lines);
        }
    }
}

/// One line for all visits of a replica with one task.
fn summary(task: &str, visits: &[&Visit], indexes: &[String]) -> String {
    let total = visits.iter().filter_map(|visit| visit.work).reduce(|mut sum, work| {
        if let Some(read) = work.read {
            let counts = sum.read.get_or_insert_default();
            (counts.rows, counts.tombstones) = (counts.rows + read.rows, counts.tombstones + read.tombstones);
        }
        ReplicaWork { elapsed_us: sum.elapsed_us + work.elapsed_us, queued_us: sum.queued_us + work.queued_us, ..sum }
    });
    let mut parts: Vec<String> = Vec::new();
    for text in visits.iter().filter_map(|visit| Some(path_text(visit.path?, indexes))) {
        if !parts.contains(&text) {
            parts.push(text);
        }
    }
    parts.extend(total.iter().map(work_text));
    let waits = visits.iter().filter_map(|visit| Some(visit.answered?.0.saturating_sub(visit.sent_us)));
    parts.extend(waits.reduce(u64::saturating_add).map(|us| format!("answered in {}", milliseconds(us))));
    let outcomes = visits.iter().map(|visit| visit.answered.map_or("no answer", |(_, outcome)| outcome));
    let mut problems: Vec<&str> =
        outcomes.filter(|outcome| !["data", "digest", "applied", "promised"].contains(outcome)).collect();
    problems.sort_unstable();
    problems.dedup();
    parts.extend(problems.into_iter().map(str::to_owned));
    format!("{}: {}", counted(visits.len(), task), parts.join("; "))
}
