//! The latest finished traces of the cluster, as the rows of `system_traces`. They are kept in memory only.

use std::collections::VecDeque;

use parking_lot::Mutex;
use starling_catalog::auth::Grants;
use starling_message::{FinishedTrace, TraceEvent};
use starling_query::system::{Fact, ReportRow};
use starling_ring::HostId;
use uuid::Uuid;

use super::Trace;
use super::visit::work_text;
use crate::shared::cluster_state::ClusterState;

/// The oldest traces are dropped when there are more traces or more events than this. Together they take about 10 MB at most.
const TRACES_MAX: usize = 1_000;
const EVENTS_MAX: usize = 40_000;

#[derive(Default)]
pub(crate) struct StoredTraces {
    /// The traces, oldest first, and the number of their events.
    kept: Mutex<(VecDeque<FinishedTrace>, usize)>,
}

impl StoredTraces {
    pub(super) fn add(&self, trace: FinishedTrace) {
        let (traces, events) = &mut *self.kept.lock();
        *events += trace.events.len();
        traces.push_back(trace);
        while traces.len() > TRACES_MAX || *events > EVENTS_MAX {
            *events -= traces.pop_front().map_or(0, |oldest| oldest.events.len());
        }
    }

    /// The rows of `sessions` or `events`, of one trace or of all. Only a superuser sees the traces of other roles.
    pub fn rows(&self, table: &str, only: Option<&[u8]>, reader: &Grants, cluster: &ClusterState) -> Vec<ReportRow> {
        let is_shown = |trace: &&FinishedTrace| {
            (reader.is_superuser || trace.role.as_ref() == Some(&reader.role))
                && only.is_none_or(|id| id == trace.id.as_bytes())
        };
        let kept = self.kept.lock();
        let shown = kept.0.iter().filter(is_shown);
        match table {
            "sessions" => shown.map(|trace| session_row(trace, cluster)).collect(),
            _ => shown
                .flat_map(|trace| (0..).zip(&trace.events).map(|event| event_row(trace.id, event, cluster)))
                .collect(),
        }
    }
}

fn address_and_port(cluster: &ClusterState, host: HostId) -> (Fact, Fact) {
    let member = cluster.topology().member_by_host(host);
    (member.map(|member| member.listen_address).into(), member.map(|member| member.storage_port).into())
}

fn session_row(trace: &FinishedTrace, cluster: &ClusterState) -> ReportRow {
    let (address, port) = address_and_port(cluster, trace.coordinator);
    vec![
        ("session_id", trace.id.into()),
        ("client", trace.client.into()),
        ("command", "QUERY".into()),
        ("coordinator", address),
        ("coordinator_port", port),
        ("duration", trace.duration_us.into()),
        ("parameters", Fact::Pairs(trace.parameters.clone())),
        ("request", trace.request.as_str().into()),
        ("started_at", Fact::Time(trace.started_at_ms)),
    ]
}

fn event_row(trace: Uuid, (number, event): (u64, &TraceEvent), cluster: &ClusterState) -> ReportRow {
    let (address, port) = address_and_port(cluster, event.source);
    vec![
        ("session_id", trace.into()),
        // The number keeps the events of one microsecond apart, and in their order.
        ("event_id", later(trace, event.at_us * 10 + number).into()),
        ("activity", event.activity.as_str().into()),
        ("source", address),
        ("source_elapsed", event.source_elapsed_us.into()),
        ("source_port", port),
        ("thread", if event.is_of_replica { "replica" } else { "coordinator" }.into()),
    ]
}

/// The time-based UUID that is `ticks` times 100 ns later than `id`.
fn later(id: Uuid, ticks: u64) -> Uuid {
    let (low, middle, high, rest) = id.as_fields();
    let ticks = (u64::from(low) | u64::from(middle) << 32 | u64::from(high & 0xFFF) << 48).wrapping_add(ticks);
    Uuid::from_fields(ticks as u32, (ticks >> 32) as u16, (ticks >> 48) as u16 & 0xFFF | 0x1000, rest)
}

impl Trace {
    pub(super) fn finished(&self, coordinator: HostId, cluster: Option<&ClusterState>) -> FinishedTrace {
        let own = |at_us, activity| TraceEvent {
            source: coordinator,
            is_of_replica: false,
            at_us,
            source_elapsed_us: at_us,
            activity,
        };
        let mut events = vec![own(0, "Request received".to_owned())];
        for visit in &self.visits {
            let (name, task) = (visit.replica_name(cluster), visit.task);
            events.push(own(visit.sent_us, format!("Sending {task} to {name}")));
            let Some((answered_us, outcome)) = visit.answered else {
                events.push(own(visit.sent_us, format!("No answer from {name} to this {task}")));
                continue;
            };
            events.extend(visit.work.map(|work| TraceEvent {
                source: visit.replica,
                is_of_replica: true,
                // The nodes' clocks differ, so the work is placed in the middle between the request and its answer.
                at_us: ((visit.sent_us + answered_us + work.elapsed_us) / 2).min(answered_us),
                source_elapsed_us: work.elapsed_us,
                activity: format!("Served {task}: {}", work_text(&work)),
            }));
            events.push(own(answered_us, format!("Answer from {name}: {outcome}")));
        }
        let (duration_us, error) = self.ended.unwrap_or_default();
        if self.omitted_visits > 0 {
            events.push(own(
                duration_us,
                format!("At least {} further requests to replicas are not shown", self.omitted_visits),
            ));
        }
        events.push(own(
            duration_us,
            error.map_or("Request answered".to_owned(), |error| format!("Request answered: {error}")),
        ));
        events.sort_by_key(|event| event.at_us);
        FinishedTrace {
            id: self.id,
            role: self.description.role.clone(),
            client: self.description.client,
            coordinator,
            request: self.description.request.to_owned(),
            parameters: self.description.parameters(),
            started_at_ms: self.began_wall_us.div_euclid(1_000),
            duration_us,
            events,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_have_ids_of_their_time() {
        let id = Uuid::from_fields(0xFFFF_FFFB, 0xFFFF, 0x11F0, &[0x80, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(later(id, 0), id);
        assert_eq!(later(id, 10), Uuid::from_fields(5, 0, 0x11F1, &[0x80, 1, 2, 3, 4, 5, 6, 7]));
    }
}
