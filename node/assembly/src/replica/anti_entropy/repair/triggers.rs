//! Starts repair sessions ahead of the schedule: when replicas may differ, when another job waits for a session, or
//! when another node asks.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use starling_cluster::LogPosition;
use starling_message::repair::RepairMessage;
use starling_message::{Destination, PeerMessage, SyncAsk, SyncMessage};
use starling_repair::schedule::{Among, Pair};
use starling_repair::sync::SURVEYS_SINCE;
use starling_ring::HostId;
use starling_storage::model::TableRef;

use super::SharedRepairState;
use crate::replica::anti_entropy::inbox::send_message;
use crate::replica::anti_entropy::replicas::{partner, table_fence};
use crate::replica::anti_entropy::tick::Tick;
use crate::shared::background::NodeJob;
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;

/// "Soon" means within `anti_entropy_interval` divided by this number.
pub(super) const SOON_DIVISOR: u64 = 10;
/// A repeated request counts as the same as an earlier request that is at most this much older, in microseconds. This
/// allows for the delay of the messages.
const SAME_REQUEST_US: u64 = 1_000_000;
/// Time after which the request for a required session is sent again, in microseconds, because it may have been lost.
const RESEND_US: u64 = 5_000_000;
/// Time after which that request is renewed to cover the writes since then too, in microseconds. After a restart either
/// side may not know that the session is due. The time doubles with each renewal, because a session that is restarted
/// too early never ends.
const FIRST_RENEWAL_US: u64 = 30_000_000;

/// The pause between the sessions of a table that waits for transactions is the time that it has waited, divided by this number.
const WAITING_DIVISOR: u64 = 4;
/// The shortest such pause, in microseconds.
const WAITING_PAUSE_US: u64 = 2_000_000;

/// A request for sessions that another job waits for. Times are monotonic microseconds.
#[derive(Clone, Copy, Debug)]
struct RequiredRepair {
    /// The last log entry that changed the replicas of any range, when the request was made.
    owners: LogPosition,
    /// The sessions must cover all writes up to this time.
    as_of_us: u64,
    resend_at_us: u64,
    renew_after_us: u64,
}

/// Remembers which early sessions this node has requested, so that it does not request them too often.
#[derive(Default)]
pub(crate) struct RepairTriggers {
    /// The number of hints dropped since the node started, at the last check.
    hints_dropped: u64,
    /// Monotonic time at which the other members were last asked to repair each table soon, in microseconds.
    notified_us: BTreeMap<TableRef, u64>,
    required: BTreeMap<TableRef, RequiredRepair>,
    /// For each table that waits for transactions: since when, and when its next sessions are due, in monotonic microseconds.
    altered_us: BTreeMap<TableRef, (u64, u64)>,
}

impl RepairTriggers {
    /// Asks all initiators to repair soon the tables whose replicas answered a read differently, or all tables if a
    /// hint was dropped. So are the tables that wait for transactions. A replica that is down is repaired when it is up again.
    pub fn schedule_suspect_tables(&mut self, tick: &Tick) {
        let Tick { cluster, context, shared, began_us: now_us, .. } = *tick;
        let repairs = &shared.repairs;
        let mut tables = std::mem::take(&mut *repairs.mismatched.lock());
        let hints = context.store.hints().stats();
        let counters = [&hints.dropped_full, &hints.dropped_window, &shared.handoff.metrics.dropped];
        let dropped = counters.iter().map(|counter| counter.load(Ordering::Relaxed)).sum();
        if std::mem::replace(&mut self.hints_dropped, dropped) != dropped {
            tables.extend(cluster.stored_tables().map(|table| table.table));
        }
        let waiting = cluster
            .primary_tables()
            .filter(|table| table.migrating_since_epoch().is_some() || table.restore_lag().is_some());
        tables.extend(waiting.flat_map(|table| table.stored_family()));
        // A table that was announced recently stays in the set for a later call.
        let pause_us = context.settings.anti_entropy_interval.get().ms * 1_000 / SOON_DIVISOR;
        let is_recent = |table: &TableRef| self.notified_us.get(table).is_some_and(|at_us| now_us < at_us + pause_us);
        repairs.mismatched.lock().extend(tables.extract_if(.., |table| is_recent(table)));
        if tables.is_empty() {
            return;
        }
        repairs.records.lock().schedule.bring_forward(now_us, SOON_DIVISOR, |pair| tables.contains(&pair.table));
        self.notified_us.extend(tables.iter().map(|table| (*table, now_us)));
        notify_all(context, cluster, &Vec::from_iter(tables), &SyncAsk::Soon);
    }

    /// Repairs the tables that ALTER TABLE has made transactional: at once, and again after growing pauses. The first sessions copy the
    /// missing writes. But the watermark stays some seconds behind the sessions, so only a later session lets it pass the ALTER TABLE.
    /// Each node does this for the sessions that it initiates.
    pub fn schedule_altered_tables(&mut self, tick: &Tick) {
        let Tick { cluster, context, shared, began_us: now_us, .. } = *tick;
        let known = std::mem::take(&mut self.altered_us);
        for table in cluster.primary_tables().filter(|table| table.migrating_since_epoch().is_some()) {
            let (since_us, mut due_us) = known.get(&table.table).copied().unwrap_or((now_us, now_us));
            if now_us >= due_us {
                // Unlike a request, this does not make a replica start its hashing again.
                table.stored_family().into_iter().for_each(|stored| shared.repairs.make_due(now_us, stored));
                context.platform.wake_job(NodeJob::Repair);
                due_us = now_us + WAITING_PAUSE_US.max((now_us - since_us) / WAITING_DIVISOR);
            }
            self.altered_us.insert(table.table, (since_us, due_us));
        }
    }

    /// Requests sessions between this node and these peers, whichever side initiates them. Call it again until the
    /// pairs are in sync.
    pub fn require_in_sync(&mut self, tick: &Tick, table: TableRef, peers: &[HostId]) {
        let Tick { cluster, context, shared, .. } = *tick;
        let now_us = context.now().us;
        let owners = cluster.ranges_changed_at();
        let first = RequiredRepair { owners, as_of_us: now_us, resend_at_us: now_us, renew_after_us: FIRST_RENEWAL_US };
        let mut request = self.required.get(&table).filter(|known| known.owners == owners).copied().unwrap_or(first);
        if now_us < request.resend_at_us {
            return;
        }
        request.resend_at_us = now_us + RESEND_US;
        if now_us >= request.as_of_us + request.renew_after_us {
            (request.as_of_us, request.renew_after_us) = (now_us, request.renew_after_us.saturating_mul(2));
        }
        self.required.insert(table, request);
        let is_required = |pair: &Pair| peers.contains(&pair.peer);
        let times_us = (now_us, request.as_of_us, 0);
        shared.repairs.records.lock().schedule.request_among(Among::Table(table), times_us, is_required);
        context.platform.wake_job(NodeJob::Repair);
        let is_initiator = |member| peers.contains(&member) && !partner(cluster, member).is_led_by(context.local);
        notify(context, cluster, table, &SyncAsk::Hurry { age_ms: (now_us - request.as_of_us) / 1_000 }, is_initiator);
    }

    pub fn forget_dropped_tables(&mut self, tick: &Tick) {
        self.notified_us.retain(|table, _| tick.context.store.check_table(*table).is_ok());
        self.required.retain(|table, _| tick.context.store.check_table(*table).is_ok());
    }
}

impl SharedRepairState {
    /// Records that the replicas of a table answered a read differently.
    pub fn note_mismatch(&self, table: TableRef) {
        self.mismatched.lock().insert(table);
    }

    /// Handles another member's request to repair a table soon.
    pub fn on_repair_soon(&self, table: TableRef) {
        let now_us = self.context.now().us;
        self.records.lock().schedule.bring_forward_among(Among::Table(table), now_us, SOON_DIVISOR, |_| true);
    }

    /// Handles another member's request to repair a table now. The member first made the request `age_ms` ago.
    pub fn on_repair_now(&self, from: HostId, table: TableRef, age_ms: u64) {
        let now_us = self.context.now().us;
        let asked_us = now_us.saturating_sub(age_ms.saturating_mul(1_000));
        let is_repeated = age_ms > 0;
        let slack_us = if is_repeated { SAME_REQUEST_US } else { 0 };
        let mut records = self.records.lock();
        records.schedule.request_among(Among::Table(table), (now_us, asked_us, slack_us), |_| true);
        let with_sender = Pair { table, peer: from };
        // The sender does not accept a session that began before its request, however shortly before.
        records.schedule.request_unless_awaited(now_us, asked_us, with_sender);
        let in_sync_us = records.pairs.get(&with_sender).and_then(|status| status.level_us);
        drop(records);
        let in_sync_us = in_sync_us.filter(|at_us| is_repeated && at_us + SAME_REQUEST_US >= asked_us);
        if let (Some(in_sync_us), Some(cluster)) = (in_sync_us, self.context.cluster_state()) {
            // The sender may have missed the result, so send it again.
            let age_ms = now_us.saturating_sub(in_sync_us) / 1_000;
            notify(&self.context, &cluster, table, &SyncAsk::Level { age_ms }, |member| member == from);
        }
    }
}

/// Sends all other members a request about some tables that expects no response.
pub(crate) fn notify_all(context: &Context, cluster: &ClusterState, tables: &[TableRef], ask: &SyncAsk) {
    let keys = || tables.iter().map(|table| (table.id.0, table.incarnation)).collect();
    let message = match *ask {
        _ if tables.len() < 2 || cluster.metadata.format_version < SURVEYS_SINCE => None,
        SyncAsk::Soon => Some(RepairMessage::Soon(keys())),
        SyncAsk::Hurry { age_ms } => Some(RepairMessage::Hurry { tables: keys(), age_ms }),
        _ => None,
    };
    let Some(message) = message else {
        return tables.iter().for_each(|table| notify(context, cluster, *table, ask, |member| member != context.local));
    };
    for member in cluster.topology().members().iter().filter(|member| member.host_id != context.local) {
        send_message(context, cluster, member.host_id, message.clone());
    }
}

pub(super) fn notify(
    context: &Context,
    cluster: &ClusterState,
    table: TableRef,
    ask: &SyncAsk,
    is_recipient: impl Fn(HostId) -> bool,
) {
    let Some(ranges) = cluster.table_ranges(table.id) else { return };
    let (fence, table) = (table_fence(cluster, ranges), (table.id.0, table.incarnation));
    for member in cluster.topology().members().iter().filter(|member| is_recipient(member.host_id)) {
        let message = SyncMessage::Ask { number: 0, table, purge_before_s: i64::MIN, fence, ask: ask.clone() };
        context.send(Destination::Host(member.host_id), PeerMessage::Sync(message));
    }
}
