//! Sends the requests of the scenario, retries those with an id, and records the replies.

use std::collections::{BTreeMap, VecDeque};

use starling_assembly::client::ClientResponse;
use starling_cql_lite::protocol::error::CqlError;

use super::calls::{Attempt, Call};
use super::ending::Ending;
use super::load::{Load, Situation, home_of};
use super::profile::{Profile, draw_shape};
use super::reply::Reply;
use super::request::{Request, Work};
use crate::clients::{Client, ClientOperation};
use crate::machine::Machine;
use crate::random::Random;
use crate::shape::Shape;
use crate::workloads::{IDLE_US, TransactionLoad, Workload};
use crate::world::{Event, Phase, RunOptions, World};

/// New requests get no id while so many wait for a retry. Each of them overlaps all operations until it succeeds, which
/// the linearizability check pays for.
const RETRIES_MAX: usize = 4;
/// How long a client takes to turn to another node, in microseconds.
const NEXT_NODE_US: u64 = 20_000;

/// An attempt in flight.
struct Flight {
    call: usize,
    attempt: usize,
    /// The number of the coordinator's life.
    life: u32,
    /// Whether the coordinator knew of the upgrade when the attempt began.
    was_upgraded: bool,
}

/// The state of the scenario's clients.
pub struct Transactions {
    pub(crate) profile: Profile,
    pub(super) calls: Vec<Call>,
    /// The calls that are to be sent again.
    pub(super) retries: VecDeque<usize>,
    pub(super) ending: Ending,
    load: Load,
    /// By client.
    flights: BTreeMap<usize, Flight>,
}

impl Transactions {
    /// The state before the first request; in other scenarios it stays so.
    pub(crate) fn new(shape: &Shape) -> Self {
        Transactions {
            profile: shape.transactions.clone().unwrap_or_else(|| Profile::quiet(0)),
            calls: Vec::new(),
            retries: VecDeque::new(),
            ending: Ending::default(),
            load: Load::default(),
            flights: BTreeMap::new(),
        }
    }

    /// Records a new request, and returns the number of its call.
    pub(super) fn add(&mut self, request: Request) -> usize {
        self.calls.push(Call { request, attempts: Vec::new() });
        self.calls.len() - 1
    }

    /// A call that is in flight or waits for a retry.
    pub(super) fn open_call(&self) -> Option<&Call> {
        let call = self.flights.values().map(|flight| &flight.call).chain(&self.retries).next()?;
        Some(&self.calls[*call])
    }
}

impl World {
    /// The cluster of a seed of the scenario `transactions`.
    pub fn with_transactions(seed: u64, options: RunOptions) -> Self {
        let mut random = Random::new(seed);
        let (shape, profile) = draw_shape(&mut random, &options);
        World::of_shape(seed, options, shape, (Box::new(TransactionLoad), profile.clients), random)
    }

    /// A world with one workload and so many clients.
    pub(crate) fn of_shape(
        seed: u64,
        options: RunOptions,
        shape: Shape,
        (workload, clients): (Box<dyn Workload>, usize),
        mut random: Random,
    ) -> Self {
        let machines = Machine::all(&mut random, &shape);
        let clients = (0..clients).map(|_| Client::new(&mut random)).collect();
        World::assemble(seed, options, shape, (machines, clients, vec![workload]), random)
    }

    /// Lets a client send its next request, or wait.
    pub(crate) fn transaction_step(&mut self, client: usize) {
        if self.phase == Phase::Final {
            self.advance_ending();
        }
        let node = self.pick_node(client);
        match node.and_then(|node| Some((node, self.next_call(node)?))) {
            Some((node, call)) => self.attempt(client, node, call),
            None => self.idle(client),
        }
    }

    /// The call to send to this coordinator: a retry, or a new request.
    fn next_call(&mut self, node: usize) -> Option<usize> {
        let view = self.machines[node].life.as_ref()?.node.cluster_state()?;
        let has_counters = view.user_tables().any(|table| table.keyspace == "sim" && table.name == "counters");
        let (state, datacenter) = (&mut self.transactions, node % self.shape.datacenters);
        let fits = |call: &usize| match state.calls[*call].request.work {
            Work::Partition(key, _) => home_of(&self.shape, key).is_none_or(|home| home == datacenter),
            Work::Count(_) | Work::ReadCounters(_) => has_counters,
            _ => true,
        };
        let is_loading = self.phase == Phase::Faults;
        if is_loading && !state.profile.has_load {
            return None;
        }
        if let Some(position) = state.retries.iter().position(fits).filter(|_| !is_loading || self.random.one_in(3)) {
            return state.retries.remove(position);
        }
        self.operations_begun += u64::from(is_loading);
        if !is_loading || self.options.skipped_operations.contains(&self.operations_begun) {
            return None;
        }
        let now_us = self.now();
        let state = &mut self.transactions;
        let situation = Situation {
            shape: &self.shape,
            profile: &state.profile,
            now_us,
            datacenter,
            has_counters,
            may_retry: state.retries.len() < RETRIES_MAX,
        };
        let request = state.load.draw(&mut self.random, &situation);
        // As a driver's speculative execution does: another client may send it again while it is in flight.
        let is_repeated = request.id.is_some() && state.profile.repeats && self.random.one_in(3);
        let call = state.add(request);
        state.retries.extend(is_repeated.then_some(call));
        Some(call)
    }

    /// Sends a call to a coordinator.
    pub(super) fn attempt(&mut self, client: usize, node: usize, call: usize) {
        let (began, life, was_upgraded) = (self.now(), self.machines[node].lives, self.knows_upgrade(node));
        let Call { request, attempts } = &mut self.transactions.calls[call];
        let (attempt, message) = (attempts.len(), request.message());
        attempts.push(Attempt { began, end: None });
        let operation = match request.work {
            Work::Cql(_) => ClientOperation::Administering,
            _ => ClientOperation::Transacting,
        };
        self.trace.add_line(began, format_args!("call {call}: {request:?}"));
        self.transactions.flights.insert(client, Flight { call, attempt, life, was_upgraded });
        self.send_request(client, node, operation, message);
    }

    /// Records the end of a client's attempt, and schedules the client's next step.
    pub(crate) fn transaction_answered(&mut self, client: usize, response: Option<&ClientResponse>) {
        let Some(flight) = self.transactions.flights.remove(&client) else { return };
        let (now, node) = (self.now(), self.clients[client].node);
        let is_alive = self.is_life(node, flight.life);
        let call = &self.transactions.calls[flight.call];
        let reply = match response.map(|response| Reply::decode(&call.request.work, response)) {
            Some(Ok(reply)) => reply,
            Some(Err(problem)) => return self.violation(format!("{:?} has got {problem}", call.request)),
            None if is_alive => Reply::Silence,
            None => Reply::Lost,
        };
        let is_too_early = is_alive && !self.knows_upgrade(node);
        if let Some(problem) = self.reply_problem(&flight, is_too_early, &reply) {
            return self.violation(format!("{:?} has got {reply:?}, {problem}", call.request));
        }
        self.trace.add_line(now, format_args!("call {} is answered: {reply:?}", flight.call));
        self.trace_event(16, flight.call as u64, u64::from(reply.is_success()));
        self.acknowledged += u64::from(reply.is_success());
        let (state, is_final) = (&mut self.transactions, self.phase == Phase::Final);
        let call = &mut state.calls[flight.call];
        if let (Work::Partition(key, operation), Reply::Answer(answer), None) =
            (&call.request.work, &reply, call.success())
        {
            state.load.learn(*key, operation, answer);
        }
        if let Work::Partition(key, _) = call.request.work
            && matches!(reply, Reply::Lost | Reply::Error(CqlError::CasWriteUnknown { .. }))
        {
            state.load.doubt(key);
        }
        let is_misdirected = matches!(reply, Reply::Error(CqlError::IsBootstrapping(_)));
        call.attempts[flight.attempt].end = Some((now, reply));
        let is_open = call.success().is_none() && (is_final || call.request.id.is_some() && call.began().is_some());
        if is_open && !state.retries.contains(&flight.call) {
            state.retries.push_back(flight.call);
        }
        if !self.clients[client].is_scripted {
            // A driver tries the next node at once if one refuses because of its clock.
            let pause_us = if is_misdirected { NEXT_NODE_US } else { self.pause_us(is_open) };
            self.after(pause_us, Event::ClientStep { client });
        }
    }

    /// The time until a client's next request: it goes on with its burst, or waits for the next one.
    fn pause_us(&mut self, has_failed: bool) -> u64 {
        let Profile { beat_us, clients, .. } = self.transactions.profile;
        match self.phase {
            Phase::Faults if clients == 1 || self.random.one_in(2) => {
                beat_us - self.now() % beat_us + self.random.below(15_000)
            }
            _ if has_failed && self.phase != Phase::Faults => IDLE_US,
            _ => self.random.below(3_000),
        }
    }

    /// What is wrong with a reply by itself. `is_too_early`: the coordinator still does not know of the upgrade.
    fn reply_problem(&self, flight: &Flight, is_too_early: bool, reply: &Reply) -> Option<String> {
        use CqlError::{Config, Invalid, Protocol, Syntax, Unauthorized};
        let call = &self.transactions.calls[flight.call];
        let must_be_refused = is_too_early && call.request.needs_upgrade();
        let is_calm = self.shape.is_calm && self.transactions.profile.has_load;
        let problem = match reply {
            Reply::Error(Invalid(message)) if !flight.was_upgraded && message.contains("Upgrade all") => return None,
            // Only scripts write timestamps from the future, and send writes that are too large, too early or beyond a list.
            Reply::Error(Invalid(message))
                if !self.transactions.profile.has_load
                    && [
                        "in the future",
                        "Transaction too large",
                        "Transactions cannot use",
                        "on a list",
                        "materialized view",
                    ]
                    .iter()
                    .any(|cause| message.contains(cause)) =>
            {
                return None;
            }
            Reply::Error(Invalid(_) | Syntax(_) | Config(_) | Protocol(_) | Unauthorized(_)) => "but it is valid",
            Reply::Error(_) | Reply::Lost | Reply::Silence if is_calm => "although there are no faults",
            _ if must_be_refused && reply.is_success() => "although the cluster is not upgraded",
            _ => {
                let (_, first) = call.success().filter(|(_, first)| reply.is_success() && first != reply)?;
                return Some(format!("but another attempt with the same id has got {first:?}"));
            }
        };
        Some(problem.to_owned())
    }
}
