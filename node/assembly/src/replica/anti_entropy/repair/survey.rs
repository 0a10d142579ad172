//! The initiator's side of a survey, which replaces the sessions of many idle or small tables with one peer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use starling_cluster::LogPosition;
use starling_message::repair::{RepairMessage, SurveyedTable, Verdict};
use starling_planted::{Limit, limit};
use starling_repair::schedule::{ComparisonOutcome, Pair};
use starling_repair::sync::{Partner, SurveySide};
use starling_storage::model::TableRef;
use starling_storage::trees::Interval;

use super::session::{FIRST_RESEND_US, NO_ANSWER, PEER_DOWN, POLL_INTERVAL_MAX_US, RESPONSE_TIMEOUT_US};
use crate::replica::anti_entropy::inbox::send_message;
use crate::replica::anti_entropy::replicas::{is_alive, partner, shared_ranges, shared_since, table_fence};
use crate::replica::anti_entropy::tick::Tick;
use crate::shared::cluster_state::{ClusterState, Ranges};

/// Maximum number of tables in a survey. Each takes about 25 bytes.
pub(super) fn tables_max() -> usize {
    limit(Limit::RepairSpans, 512)
}

/// The ranges of a keyspace that two replicas share.
pub(super) struct SharedRanges {
    pub intervals: Vec<Interval>,
    /// The last log entry that changed their replicas.
    pub owners: LogPosition,
}

/// Looks up the shared ranges once for each keyspace.
pub(super) struct RangesByKeyspace<'a> {
    cluster: &'a ClusterState,
    peer: Partner,
    known: BTreeMap<&'a str, Arc<SharedRanges>>,
}

impl<'a> RangesByKeyspace<'a> {
    pub fn new(cluster: &'a ClusterState, peer: Partner) -> Self {
        RangesByKeyspace { cluster, peer, known: BTreeMap::new() }
    }

    /// All ranges of a table, and the ranges that the replicas share; `None` if the table or the peer is gone.
    pub fn of(&mut self, table: TableRef) -> Option<(&'a Ranges, Arc<SharedRanges>)> {
        let (cluster, host) = (self.cluster, self.peer.host);
        let (ranges, peer) = (cluster.table_ranges(table.id)?, cluster.topology().index_of(host)?);
        let shared = self.known.entry(&cluster.table(table.id)?.keyspace).or_insert_with(|| {
            let intervals = shared_ranges(cluster, ranges, peer);
            Arc::new(SharedRanges { intervals, owners: shared_since(cluster, ranges, host) })
        });
        Some((ranges, shared.clone()))
    }
}

/// A table that the survey asks about.
struct Asked {
    table: TableRef,
    surveyed: SurveyedTable,
    ranges: Arc<SharedRanges>,
    /// Whether the pair's session is due. Otherwise the table only comes along, and the survey's failure does not concern it.
    is_due: bool,
}

/// A survey in flight. Times are monotonic microseconds.
pub(super) struct Survey {
    pub peer: Partner,
    number: u64,
    position: LogPosition,
    tables: Vec<Asked>,
    began_us: u64,
    is_repeated: bool,
}

impl Survey {
    /// Surveys as many of these tables as fit, each with whether it is due. Also returns the due tables that need a session. There is no survey if
    /// the first table needs a session.
    pub fn begin(tick: &Tick, peer: Partner, candidates: &[(TableRef, bool)]) -> (Option<Survey>, Vec<TableRef>) {
        let Tick { cluster, context, .. } = *tick;
        let began_us = context.now().us;
        let (mut side, mut by_keyspace) =
            (SurveySide::initiator(&context.store, peer), RangesByKeyspace::new(cluster, peer));
        let (mut tables, mut changed) = (Vec::new(), Vec::new());
        for &(table, is_due) in candidates {
            // The session reports an error of the store.
            let asked = by_keyspace.of(table).and_then(|(all, ranges)| {
                let claim = side.claim(table, &ranges.intervals).ok()??;
                let changed_at = table_fence(cluster, all).changed_at;
                let surveyed = SurveyedTable { table: (table.id.0, table.incarnation), changed_at, claim };
                Some(Asked { table, surveyed, ranges, is_due })
            });
            changed.extend((asked.is_none() && is_due).then_some(table));
            tables.extend(asked);
            if tables.is_empty() || !side.has_room() {
                break;
            }
        }
        let survey = (!tables.is_empty()).then(|| {
            let (number, position) = (tick.next_request_number(), cluster.metadata.position);
            Survey { peer, number, position, tables, began_us, is_repeated: false }
        });
        survey.iter().for_each(|survey| survey.send(tick));
        (survey, changed)
    }

    fn send(&self, tick: &Tick) {
        let tables = self.tables.iter().map(|asked| asked.surveyed).collect();
        let message = RepairMessage::Survey { number: self.number, position: self.position, tables };
        send_message(tick.context, tick.cluster, self.peer.host, message);
    }

    pub fn has_number(&self, number: u64) -> bool {
        self.number == number
    }

    /// The time until the survey has to look at its timers again.
    pub fn wait(&self) -> Duration {
        Duration::from_micros(POLL_INTERVAL_MAX_US)
    }

    /// Looks at the timers and at the peer. Returns false if the survey has failed.
    pub fn advance(&mut self, tick: &Tick, now_us: u64) -> bool {
        let host = self.peer.host;
        if tick.shared.has_restarted(host, self.began_us) || partner(tick.cluster, host) != self.peer {
            self.fail(tick, now_us, None);
        } else if !is_alive(tick.cluster, host) {
            self.fail(tick, now_us, Some(PEER_DOWN));
        } else if now_us > self.began_us + RESPONSE_TIMEOUT_US {
            self.fail(tick, now_us, Some(NO_ANSWER));
        } else {
            if now_us >= self.began_us + FIRST_RESEND_US && !std::mem::replace(&mut self.is_repeated, true) {
                self.send(tick);
            }
            return true;
        }
        false
    }

    /// Schedules a retry of the due tables. Without a reason, the survey is only outdated.
    fn fail(&self, tick: &Tick, now_us: u64, reason: Option<&str>) {
        let outcome = if reason.is_some() { ComparisonOutcome::Failed } else { ComparisonOutcome::Outdated };
        let mut records = tick.shared.repairs.records.lock();
        for asked in self.tables.iter().filter(|asked| asked.is_due) {
            let pair = Pair { table: asked.table, peer: self.peer.host };
            records.schedule.ended(now_us, pair, self.began_us, outcome);
            if let Some((status, reason)) = records.pairs.get_mut(&pair).zip(reason) {
                status.failure = Some(reason.to_owned());
            }
        }
        drop(records);
        tick.metrics.failed.fetch_add(1, Ordering::Relaxed);
        if let Some(reason) = reason {
            let with = tick.cluster.node_name(self.peer.host);
            let table = tick.cluster.table_name(self.tables[0].table.id);
            tick.note_error(format!("the repair of {table} with {with} was aborted: {reason}"));
        }
    }

    /// Handles the peer's verdicts, and confirms the agreements that still hold. Returns the due tables that need a session.
    pub fn finish(self, tick: &Tick, receipt: u64, verdicts: &[Verdict]) -> Vec<TableRef> {
        let Tick { cluster, context, shared, metrics, .. } = *tick;
        let mut side = SurveySide::initiator(&context.store, self.peer);
        let (mut in_sync, mut withdrawn, mut postponed, mut differing) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (index, asked) in self.tables.iter().enumerate() {
            let Asked { table, surveyed, ranges, is_due } = asked;
            match verdicts.get(index).copied().unwrap_or(Verdict::NeedsSession) {
                Verdict::InSync(agreement)
                    if side.accept(*table, &ranges.intervals, (surveyed.claim, agreement)) == Ok(true) =>
                {
                    in_sync.push((*table, ranges.owners));
                }
                Verdict::InSync(_) => {
                    withdrawn.push(index as u32);
                    differing.extend(is_due.then_some(*table));
                }
                Verdict::NeedsSession => differing.extend(is_due.then_some(*table)),
                Verdict::NotYet => postponed.extend(is_due.then_some(*table)),
            }
        }
        if side.finish().is_err() {
            // The sessions report the error.
            return self.tables.iter().filter(|asked| asked.is_due).map(|asked| asked.table).collect();
        }
        let (now_us, peer, mut records) = (context.now().us, self.peer.host, shared.repairs.records.lock());
        let equal = in_sync.iter().map(|(table, _)| (*table, ComparisonOutcome::Equal));
        for (table, outcome) in equal.chain(postponed.into_iter().map(|table| (table, ComparisonOutcome::NotReady))) {
            records.schedule.ended(now_us, Pair { table, peer }, self.began_us, outcome);
        }
        drop(records);
        if !in_sync.is_empty() {
            metrics.completed.fetch_add(in_sync.len() as u64, Ordering::Relaxed);
            send_message(context, cluster, peer, RepairMessage::Confirmed { receipt, withdrawn });
            shared.repairs.record_all_in_sync(peer, &in_sync, now_us - self.began_us);
        }
        differing
    }
}
