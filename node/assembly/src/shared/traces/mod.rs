//! Request tracing, for TRACING ON, EXPLAIN ANALYZE and OpenTelemetry.
//!
//! The coordinator notes each request to a replica as a [`Visit`], and asks that replica to [`watch`] the request. The replica
//! reports its work just before it answers. A trace is finished when the client's response is ready and all replicas have
//! answered. It is then [`stored`] for `system_traces`, drawn as a [`tree`], or exported as a [`span`].
//!
//! While no request is traced, each hook costs one atomic load.

mod description;
mod span;
mod stored;
mod tree;
mod visit;
mod watch;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_coordinate::{Order, ReplicaResponse, Work};
use starling_cql_lite::protocol::trace_parent::TraceParent;
use starling_message::{Destination, OperationId, PeerMessage, ReplicaWork, ReplyTo, TRACES_SINCE, TraceMessage};
use starling_ring::HostId;
use uuid::Uuid;

pub use super::span::Span;
pub(crate) use description::Description;
use stored::StoredTraces;
pub(crate) use tree::Plan;
use visit::Visit;
use watch::Watches;

use super::client::{ClientResponse, ClientTicket};
use super::cluster_state::ClusterState;
use super::depths::Depth;
use super::platform::Platform;

/// Maximum number of traces in progress. A further request runs without a trace.
const RUNNING_MAX: usize = 256;
/// Maximum number of visits in one trace. Further ones are only counted.
const VISITS_MAX: usize = 1_000;
/// How long a trace waits for the remaining replicas once the response is ready, in microseconds.
const LATE_REPLICAS_US: u64 = 100_000;
/// A trace whose request was lost is dropped after this time, which is above every request timeout. In microseconds.
const ABANDONED_US: u64 = 15 * 60 * 1_000_000;

/// The services that traces need of their node.
pub(crate) trait TracedNode {
    fn host_id(&self) -> HostId;
    fn platform(&self) -> &dyn Platform;
    fn cluster_state(&self) -> Option<Arc<ClusterState>>;
    /// Whether the node has a collector for OpenTelemetry.
    fn exports_spans(&self) -> bool;
    fn send(&self, to: Destination, message: PeerMessage);
}

/// Identifies a trace in progress on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TraceKey(NonZeroU64);

/// What a client wants of a trace.
#[derive(Clone, Copy, Debug, Default)]
pub struct TraceWish {
    /// Whether the request has the tracing flag, so that the trace is stored in `system_traces`.
    pub is_stored: bool,
    /// The span of the client's own trace.
    pub parent: Option<TraceParent>,
}

/// A trace in progress. Its times are microseconds since `began_us`.
struct Trace {
    id: Uuid,
    description: Description,
    wish: TraceWish,
    /// The ids of the trace and of the coordinator's span, if spans are exported.
    span: Option<(u128, u64)>,
    /// For EXPLAIN ANALYZE: the plan that the visits are added to.
    plan: Option<Plan>,
    /// Monotonic time.
    began_us: u64,
    began_wall_us: i64,
    operations: Vec<OperationId>,
    visits: Vec<Visit>,
    omitted_visits: u64,
    /// When the response was ready, and the kind of its error if it is one.
    ended: Option<(u64, Option<&'static str>)>,
    /// The response, while it waits for the remaining replicas. The client then finds the whole trace at once.
    held: Option<(ClientTicket, ClientResponse)>,
}

#[derive(Default)]
struct Running {
    last_key: u64,
    traces: BTreeMap<TraceKey, Trace>,
    by_operation: BTreeMap<OperationId, TraceKey>,
}

/// The traces of one node. No lock is held while a message or a response is sent.
#[derive(Default)]
pub struct Traces {
    running: Mutex<Running>,
    has_running: AtomicBool,
    pub(crate) watches: Watches,
    pub(crate) stored: StoredTraces,
    /// Requests that were not traced, because too many traces were in progress.
    pub refused: AtomicU64,
}

impl Traces {
    /// The number of traces in progress, and its limit.
    pub fn depth(&self) -> Depth {
        Depth::new(self.running.lock().traces.len(), RUNNING_MAX)
    }

    /// Begins a trace. Returns its key, and its id in `system_traces`; `None` if too many traces are in progress.
    pub(crate) fn begin(
        &self,
        node: &impl TracedNode,
        description: Description,
        wish: TraceWish,
    ) -> Option<(TraceKey, Uuid)> {
        let platform = node.platform();
        let random = (u128::from(platform.random()) << 64) | u128::from(platform.random());
        let (began_wall_us, began_us) = (platform.wall_us(), platform.monotonic_us());
        let id = Uuid::from_slice(&starling_query::plan::timeuuid::unique(began_wall_us, random)).unwrap_or_default();
        let trace_id = wish.parent.map_or(id.as_u128(), |parent| u128::from_be_bytes(parent.trace_id));
        let is_exported = node.exports_spans() && (wish.is_stored || wish.parent.is_some());
        let trace = Trace {
            id,
            description,
            wish,
            span: is_exported.then(|| (trace_id, platform.random() | 1)),
            plan: None,
            began_us,
            began_wall_us,
            operations: Vec::new(),
            visits: Vec::new(),
            omitted_visits: 0,
            ended: None,
            held: None,
        };
        let mut running = self.running.lock();
        if running.traces.len() >= RUNNING_MAX {
            self.refused.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        running.last_key += 1;
        let key = TraceKey(NonZeroU64::new(running.last_key)?);
        running.traces.insert(key, trace);
        self.has_running.store(true, Ordering::Relaxed);
        Some((key, id))
    }

    /// Has the client get the plan with the trace's visits, in place of the rows.
    pub(crate) fn explain(&self, key: TraceKey, plan: Plan) {
        if let Some(trace) = self.running.lock().traces.get_mut(&key) {
            trace.plan = Some(plan);
        }
    }

    /// Makes an operation part of a trace. To be called before its orders are sent.
    #[inline]
    pub(crate) fn follow(&self, operation: OperationId, key: Option<TraceKey>) {
        let Some(key) = key else { return };
        let running = &mut *self.running.lock();
        match running.traces.get_mut(&key) {
            Some(trace) if trace.operations.len() >= VISITS_MAX => trace.omitted_visits += 1,
            Some(trace) => {
                trace.operations.push(operation);
                running.by_operation.insert(operation, key);
            }
            None => {}
        }
    }

    fn with_trace<T>(&self, operation: OperationId, act: impl FnOnce(TraceKey, &mut Trace) -> T) -> Option<T> {
        let running = &mut *self.running.lock();
        let key = *running.by_operation.get(&operation)?;
        Some(act(key, running.traces.get_mut(&key)?))
    }

    /// Notes the orders of an operation, before they are sent.
    #[inline]
    pub(crate) fn on_orders(&self, node: &impl TracedNode, operation: OperationId, orders: &[Order]) {
        if self.has_running.load(Ordering::Relaxed) {
            self.begin_visits(node, operation, orders);
        }
    }

    fn begin_visits(&self, node: &impl TracedNode, operation: OperationId, orders: &[Order]) {
        let (now_us, mut watched) = (node.platform().monotonic_us(), Vec::new());
        self.with_trace(operation, |_, trace| {
            for order in orders {
                let (reply_to, task) = (ReplyTo { operation, leg: order.leg }, visit::task_of(&order.work));
                let forwarded = if let Work::Mutate { forward_to, .. } = &order.work { &forward_to[..] } else { &[] };
                for replica in [order.to].iter().chain(forwarded) {
                    if trace.visits.len() >= VISITS_MAX {
                        trace.omitted_visits += 1;
                        continue;
                    }
                    trace.visits.push(Visit::new(*replica, reply_to, task, now_us.saturating_sub(trace.began_us)));
                    if !matches!(order.work, Work::Hint { .. }) {
                        watched.push((*replica, reply_to, task.to_owned(), trace.span));
                    }
                }
            }
        });
        for (replica, reply_to, task, parent) in watched {
            if replica == node.host_id() {
                self.watches.begin(node, (replica, reply_to), task, parent);
            } else if all_nodes_trace(node) {
                let watch = TraceMessage::Watch { reply_to, task, parent };
                node.send(Destination::Host(replica), PeerMessage::Trace(watch));
            }
        }
    }

    /// Notes a replica's answer, before the operation takes it.
    #[inline]
    pub(crate) fn on_answer(&self, node: &impl TracedNode, reply_to: ReplyTo, from: HostId, answer: &ReplicaResponse) {
        if self.has_running.load(Ordering::Relaxed) {
            self.end_visit(node, reply_to, from, answer);
        }
    }

    fn end_visit(&self, node: &impl TracedNode, reply_to: ReplyTo, from: HostId, answer: &ReplicaResponse) {
        if let Some(work) = (from == node.host_id()).then(|| self.watches.end(node, (from, reply_to))).flatten() {
            self.on_report(reply_to, from, work);
        }
        let now_us = node.platform().monotonic_us();
        let finished = self.with_trace(reply_to.operation, |key, trace| {
            let at_us = now_us.saturating_sub(trace.began_us);
            let visit = trace.open_visit(reply_to, from)?;
            visit.answered = Some((at_us, visit::outcome_of(answer)));
            visit.path = if let ReplicaResponse::Ranges(answer) = answer { answer.path } else { None };
            trace.is_complete().then_some(key)
        });
        finished.flatten().into_iter().for_each(|key| self.finish(node, key));
    }

    fn on_report(&self, reply_to: ReplyTo, from: HostId, work: ReplicaWork) {
        self.with_trace(reply_to.operation, |_, trace| {
            trace.open_visit(reply_to, from).map(|visit| visit.work = Some(work))
        });
    }

    pub(crate) fn on_message(&self, node: &impl TracedNode, from: HostId, message: TraceMessage) {
        match message {
            TraceMessage::Watch { reply_to, task, parent } => self.watches.begin(node, (from, reply_to), task, parent),
            TraceMessage::Report { reply_to, work } => self.on_report(reply_to, from, work),
            TraceMessage::Finished(trace) => self.stored.add(*trace),
        }
    }

    /// Takes the response to a traced request, and sends it when the trace allows.
    pub(crate) fn respond(
        &self,
        node: &impl TracedNode,
        key: TraceKey,
        ticket: ClientTicket,
        response: ClientResponse,
    ) {
        let now_us = node.platform().monotonic_us();
        let (mut due, mut is_complete) = (Some((ticket, response.decoded())), false);
        if let Some(trace) = self.running.lock().traces.get_mut(&key) {
            let error = due.as_ref().and_then(|(_, response)| response.error_name());
            trace.ended = Some((now_us.saturating_sub(trace.began_us), error));
            // A client that has only sent a `traceparent` does not read the trace, and must not be delayed.
            trace.held = due.take_if(|_| trace.wish.is_stored || trace.plan.is_some());
            is_complete = trace.is_complete();
        }
        if let Some((ticket, response)) = due {
            ticket.respond(response);
        }
        if is_complete {
            self.finish(node, key);
        }
    }

    /// Finishes the traces that have waited long enough.
    pub(crate) fn tick(&self, node: &impl TracedNode) {
        self.watches.expire(node);
        if !self.has_running.load(Ordering::Relaxed) {
            return;
        }
        let now_us = node.platform().monotonic_us();
        let is_due = |trace: &Trace| {
            now_us >= trace.began_us + trace.ended.map_or(ABANDONED_US, |(at_us, _)| at_us + LATE_REPLICAS_US)
        };
        let due: Vec<TraceKey> =
            self.running.lock().traces.iter().filter(|(_, trace)| is_due(trace)).map(|(key, _)| *key).collect();
        due.into_iter().for_each(|key| self.finish(node, key));
    }

    fn finish(&self, node: &impl TracedNode, key: TraceKey) {
        let mut running = self.running.lock();
        let Some(mut trace) = running.traces.remove(&key) else { return };
        trace.operations.iter().for_each(|operation| _ = running.by_operation.remove(operation));
        self.has_running.store(!running.traces.is_empty(), Ordering::Relaxed);
        drop(running);
        let cluster = node.cluster_state();
        if let Some(span) = trace.coordinator_span() {
            node.platform().export_span(span);
        }
        if trace.wish.is_stored {
            let finished = trace.finished(node.host_id(), cluster.as_deref());
            for cluster in cluster.iter().filter(|_| all_nodes_trace(node)) {
                let others = (0..).zip(cluster.topology().members()).filter(|(index, _)| *index != cluster.local_index);
                for (_, member) in others.filter(|(index, _)| cluster.is_alive(*index)) {
                    let message = TraceMessage::Finished(Box::new(finished.clone()));
                    node.send(Destination::Host(member.host_id), PeerMessage::Trace(message));
                }
            }
            self.stored.add(finished);
        }
        match (trace.held.take(), trace.plan.take()) {
            (Some((ticket, response)), Some(plan)) => {
                ticket.respond(plan.analysed(&trace, &response, cluster.as_deref()))
            }
            (Some((ticket, response)), None) => ticket.respond(response),
            (None, _) => {}
        }
    }
}

impl Trace {
    /// The latest visit that this answer can belong to.
    fn open_visit(&mut self, reply_to: ReplyTo, from: HostId) -> Option<&mut Visit> {
        let is_meant =
            |visit: &&mut Visit| visit.reply_to == reply_to && visit.replica == from && visit.answered.is_none();
        self.visits.iter_mut().rev().find(is_meant)
    }

    fn is_complete(&self) -> bool {
        self.ended.is_some() && self.visits.iter().all(|visit| visit.answered.is_some())
    }
}

/// Whether the other nodes understand the messages about traces.
fn all_nodes_trace(node: &impl TracedNode) -> bool {
    node.cluster_state().is_some_and(|cluster| cluster.metadata.format_version.number() >= TRACES_SINCE)
}
