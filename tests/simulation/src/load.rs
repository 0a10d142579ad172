//! The workload: draws the clients' operations and passes their outcomes to the oracles.

use std::sync::Arc;

use starling_assembly::client::{ClientRequest, ClientResponse, ClientSink, ClientTicket};
use starling_cluster::LogPosition;
use starling_ring::ConsistencyLevel;

use crate::clients::{self, ClientOperation};
use crate::ddl;
use crate::features::Feature;
use crate::focus::Focus;
use crate::machine::Machine;
use crate::oracle::{Outcome, hints, levels};
use crate::read_your_writes;
use crate::world::{CLIENT_TIMEOUT_US, Event, Phase, World};

/// Delay after which an acknowledged write is looked up on the replicas' disks, in microseconds.
const LEVEL_CHECK_DELAY_US: u64 = 30_000;
/// The pause between two checks whether the cluster has healed, in microseconds. A check reads all Paxos state.
const HEALING_CHECK_INTERVAL_US: u64 = 100_000;

impl World {
    pub(crate) fn client_step(&mut self, client: usize) {
        if self.phase == Phase::Healing && self.has_healed() {
            self.begin_convergence();
            let keeps_hints = self.shape.mix.as_ref().is_none_or(|mix| !mix.shortens_grace);
            let missing =
                keeps_hints.then(|| hints::missing(&self.machines, &self.by_host, &self.moved_ranges)).flatten();
            missing.into_iter().for_each(|missing| self.violation(missing));
        }
        // A read at ONE may be answered by a new replica that has no data yet.
        let is_asked = || self.clients.iter().any(|client| client.request != 0);
        let replicates = self.phase == Phase::Convergence && !self.has_replicas && client == 0 && !is_asked();
        if let Some(node) = replicates.then(|| self.pick_node(client)).flatten() {
            return self.send_request(client, node, ClientOperation::Replicating, clients::replicate(&self.shape));
        }
        if self.phase == Phase::Convergence || self.phase == Phase::Setup && !self.all_ready() {
            return self.after(100_000, Event::ClientStep { client });
        }
        self.workload_step(client);
    }

    /// Lets a client of the registers send its next request, or wait.
    pub(crate) fn register_step(&mut self, client: usize) {
        let Some(mut node) = self.pick_node(client) else { return self.idle(client) };
        if self.skips_operation() {
            return self.think(client);
        }
        let (operation, body) =
            if self.phase == Phase::Final { self.final_operation() } else { self.draw_operation(client) };
        if let Some(only) = read_your_writes::only_coordinator(&operation, client, self.shape.nodes) {
            if !self.is_open(only) {
                return self.idle(client);
            }
            node = only;
        }
        self.note_begin(&operation, &body);
        self.send_request(client, node, operation, body);
    }

    /// Whether all nodes are back, and have finished the work that the faults have left them.
    fn has_healed(&mut self) -> bool {
        if self.now() < self.healing_check_us {
            return false;
        }
        self.healing_check_us = self.now() + HEALING_CHECK_INTERVAL_US;
        self.all_ready() && self.hints_are_delivered() && self.is_settled() && self.unfinished_workload().is_none()
    }

    /// Sends a client's request to its coordinator.
    pub(crate) fn send_request(&mut self, client: usize, node: usize, operation: ClientOperation, body: ClientRequest) {
        self.next_request += 1;
        let request = self.next_request;
        let life = self.machines[node].lives;
        let now = self.now();
        self.trace.add_line(
            now,
            format_args!("client {client} asks node {node} (operation {}): {operation:?}", self.operations_begun),
        );
        let asking = &mut self.clients[client];
        asking.operation = operation;
        asking.request = request;
        asking.node = node;
        asking.arrived = None;
        let delay_us = self.random.between(50, 1_000);
        self.after(delay_us, Event::ClientArrives { client, request, life, body: Box::new(body) });
        self.after(CLIENT_TIMEOUT_US, Event::ClientTimesOut { client, request, is_lost: false });
    }

    /// Whether clients use a node.
    pub(crate) fn is_open(&self, node: usize) -> bool {
        self.machines[node].is_ready()
    }

    /// The next read after the replicas have converged.
    fn final_operation(&mut self) -> (ClientOperation, ClientRequest) {
        let has_lost_disk = self.has_lost_disk();
        // Writes at ONE may be lost with a disk.
        while has_lost_disk && self.shape.levels(self.next_final_key).read == ConsistencyLevel::All {
            self.next_final_key += 1;
        }
        let list = self.next_final_key - self.shape.keys - 1;
        if (0..=self.oracle.lists.current()).contains(&list) {
            let level = if has_lost_disk { ConsistencyLevel::Quorum } else { ConsistencyLevel::All };
            let began = self.oracle.lists.now();
            return (ClientOperation::ReadingList { key: list, began }, clients::read_list(list, level));
        }
        let key = self.next_final_key.min(self.shape.keys);
        let level = if has_lost_disk { self.shape.levels(key).read } else { ConsistencyLevel::All };
        let floor = self.oracle.registers.floor(key);
        (ClientOperation::Reading { key, floor }, clients::read(key, level))
    }

    /// Whether every register and every list has been read in the end.
    pub(crate) fn registers_are_read(&self) -> bool {
        self.next_final_key > self.shape.keys + 1 + self.oracle.lists.current()
    }

    fn note_begin(&mut self, operation: &ClientOperation, body: &ClientRequest) {
        match *operation {
            ClientOperation::Writing { key, timestamp } => {
                let deletes = matches!(body, ClientRequest::Query { text, .. } if text.starts_with("DELETE"));
                self.oracle.registers.write_begins(key, timestamp, deletes);
            }
            ClientOperation::WritingScratch { key, value } => self.oracle.truncations.write_begins(key, value),
            ClientOperation::Adding { key, value } => self.oracle.lists.add_begins(key, value),
            _ => {}
        }
    }

    /// Whether all hints for live members have been delivered.
    fn hints_are_delivered(&self) -> bool {
        hints::undelivered(&self.machines, &self.by_host).is_none()
    }

    fn all_ready(&self) -> bool {
        self.machines
            .iter()
            .all(|m| m.is_wiped || m.has_left || m.is_resynced() && m.life.as_ref().is_some_and(|l| l.ready))
    }

    /// An unused timestamp at the true time.
    pub(crate) fn next_timestamp(&mut self) -> i64 {
        self.last_timestamp = (crate::platform::EPOCH_US + self.now() as i64).max(self.last_timestamp + 1);
        self.last_timestamp
    }

    fn draw_operation(&mut self, client: usize) -> (ClientOperation, ClientRequest) {
        if self.shape.focus == Some(Focus::Truncations) {
            return self.draw_scratch();
        }
        if !self.shape.is_calm && self.random.one_in(60) {
            let (element, step, text) = self.side.draw(&mut self.random);
            return (ClientOperation::Changing { element, step }, clients::plain(&text));
        }
        match self.random.below(20) {
            0 | 1 => return self.draw_scratch(),
            2..=4 => return self.draw_list(),
            5..=8 => return self.draw_read_your_writes(client),
            _ => {}
        }
        let key = self.random.below(self.shape.keys as u64 + 1) as i32;
        let levels = self.shape.levels(key);
        if self.random.one_in(2) {
            let floor = self.oracle.registers.floor(key);
            let read = if self.random.one_in(4) { clients::scan } else { clients::read };
            return (ClientOperation::Reading { key, floor }, read(key, levels.read));
        }
        let timestamp = self.next_timestamp();
        let deletes = self.random.one_in(12);
        let body = if deletes {
            clients::delete(key, timestamp, levels.write)
        } else {
            clients::write(key, timestamp, levels.write)
        };
        (ClientOperation::Writing { key, timestamp }, body)
    }

    /// Draws an operation on the table `scratch`, which is truncated now and then.
    fn draw_scratch(&mut self) -> (ClientOperation, ClientRequest) {
        let key = self.random.below(clients::SCRATCH_KEYS) as i32;
        match self.random.below(16) {
            0 => {
                let number = self.oracle.truncations.truncate_begins();
                (ClientOperation::Truncating { number }, clients::plain(clients::TRUNCATE))
            }
            1..=8 => {
                let value = self.next_timestamp();
                (ClientOperation::WritingScratch { key, value }, clients::write_scratch(key, value))
            }
            _ => {
                let began = self.oracle.truncations.now();
                (ClientOperation::ReadingScratch { key, began }, clients::read_scratch(key))
            }
        }
    }

    /// Draws an operation on the current list or the one before.
    fn draw_list(&mut self) -> (ClientOperation, ClientRequest) {
        let key = (self.oracle.lists.current() - self.random.below(2) as i32).max(0);
        if self.random.one_in(3) {
            let began = self.oracle.lists.now();
            return (ClientOperation::ReadingList { key, began }, clients::read_list(key, ConsistencyLevel::Quorum));
        }
        let value = self.next_timestamp();
        let at_front = self.random.one_in(4);
        (ClientOperation::Adding { key, value }, clients::add(key, value, at_front))
    }

    pub(crate) fn client_arrives(&mut self, client: usize, request: u64, life: u32, body: ClientRequest) {
        let node = self.clients[client].node;
        if self.clients[client].request != request || self.machines[node].lives != life {
            return;
        }
        let Some(life) = &self.machines[node].life else { return };
        let sink: Arc<dyn ClientSink> = life.platform.clone();
        let running = life.node.clone();
        self.clients[client].arrived = Some((self.now(), self.machines[node].lives));
        self.clients[client].position =
            running.cluster_state().map_or(LogPosition::ZERO, |view| view.metadata.position);
        let before = running.clock().last_stamp();
        let is_probe = matches!(self.clients[client].operation, ClientOperation::Probing);
        let body =
            if is_probe || self.clients[client].is_scripted { body } else { self.with_kept_timestamp(life, body) };
        let of_role = self.session_of_role(&running, client, &body).filter(|_| !is_probe);
        running.on_client_request(
            ClientTicket { sink, request },
            of_role.as_ref().unwrap_or(&self.clients[client].session),
            body,
        );
        self.check_clock(node, before);
        self.carry_out(node);
    }

    /// A request failed: the connection was lost, or it timed out.
    pub(crate) fn client_times_out(&mut self, client: usize, request: u64, is_lost: bool) {
        let asking = &self.clients[client];
        if asking.request != request {
            return;
        }
        let machine = &self.machines[asking.node];
        let was_there = asking.arrived.is_some_and(|(at_us, life)| {
            machine.lives == life && machine.life.is_some() && machine.paused_until_us < at_us
        });
        if !is_lost && was_there && asking.operation.is_quick() {
            let what = format!("node {} has not answered {:?} in time: it is stuck", asking.node, asking.operation);
            return self.violation(what);
        }
        self.client_answered(client, request, None);
    }

    /// A request has completed; `None`: without a response.
    pub(crate) fn client_answered(&mut self, client: usize, request: u64, response: Option<&ClientResponse>) {
        if self.clients[client].request != request {
            return;
        }
        let asking = &mut self.clients[client];
        asking.request = 0;
        let operation = std::mem::replace(&mut asking.operation, ClientOperation::Thinking);
        self.operations += u64::from(!matches!(operation, ClientOperation::Thinking | ClientOperation::Setup { .. }));
        let (now, answer) = (self.now(), || response.map_or_else(|| "nothing".to_owned(), clients::response_summary));
        self.trace.add_line(
            now,
            format_args!("client {client} is answered: {}", std::fmt::from_fn(|f| f.write_str(&answer()))),
        );
        match operation {
            ClientOperation::Replicating => self.register_answered(client, operation, response),
            _ => self.workload_answered(client, operation, response),
        }
    }

    /// Checks the response to a request on registers, lists or wide partitions, and schedules the client's next step.
    pub(crate) fn register_answered(
        &mut self,
        client: usize,
        operation: ClientOperation,
        response: Option<&ClientResponse>,
    ) {
        self.check_not_failed_by_joiner(&operation, response);
        if let Some(problem) = self.check_response(client, operation, response) {
            self.violation(problem);
        }
        self.think(client);
    }

    /// Passes a completed operation to its oracle. Returns what is wrong with the response.
    fn check_response(
        &mut self,
        client: usize,
        operation: ClientOperation,
        response: Option<&ClientResponse>,
    ) -> Option<String> {
        use ClientOperation::{Administering, Indexing, Plain, Probing, Setup, Thinking, Transacting};
        match operation {
            Thinking | Setup { .. } | Transacting | Indexing | Plain | Probing | Administering => None,
            ClientOperation::Replicating => {
                self.has_replicas |= self.write_outcome(15, 0, response, ddl::outcome) == Outcome::Acknowledged;
                None
            }
            ClientOperation::Owning => self.end_model_request(client, response),
            ClientOperation::Writing { key, timestamp } => {
                let outcome = self.write_outcome(5, key as u64, response, clients::write_outcome);
                let deletes = self.oracle.registers.write_ends(key, timestamp, outcome);
                if outcome == Outcome::Acknowledged && !deletes && self.random.one_in(8) {
                    let began_at = self.clients[client].position;
                    self.after(LEVEL_CHECK_DELAY_US, Event::CheckLevel { key, timestamp, began_at });
                }
                None
            }
            ClientOperation::WritingScratch { key, value } => {
                let outcome = self.write_outcome(8, key as u64, response, clients::write_outcome);
                self.oracle.truncations.write_ends(key, value, outcome);
                None
            }
            ClientOperation::Truncating { number } => {
                let outcome = self.write_outcome(9, number as u64, response, ddl::outcome);
                self.oracle.truncations.truncate_ends(number, outcome);
                self.note_if(outcome, Feature::Truncate);
                None
            }
            ClientOperation::Changing { element, step } => {
                let outcome = self.write_outcome(7, step as u64, response, ddl::outcome);
                self.side.answered(element, step, outcome);
                self.note_if(outcome, Feature::AlterTable);
                None
            }
            ClientOperation::Reading { key, floor } => {
                let value = self.value_read(6, key, response)?;
                if self.phase == Phase::Final && key == self.next_final_key {
                    self.next_final_key += 1;
                }
                let is_steady = self.shape.levels(key).is_steady();
                self.oracle.registers.read_ends(key, floor, value, is_steady)
            }
            ClientOperation::ReadingScratch { key, began } => {
                let value = self.value_read(10, key, response)?;
                self.oracle.truncations.read_ends(key, began, value)
            }
            ClientOperation::Adding { key, value } => {
                let outcome = self.write_outcome(11, key as u64, response, clients::write_outcome);
                self.oracle.lists.add_ends(key, value, outcome);
                None
            }
            ClientOperation::ReadingList { key, began } => self.list_read(key, began, response?),
            ClientOperation::Noting { key, number } => {
                let outcome = self.write_outcome(13, key as u64, response, clients::write_outcome);
                self.oracle.read_your_writes.write_ends(key, number, outcome);
                None
            }
            ClientOperation::Recalling { key } => {
                let value = self.value_read(14, key, response)?;
                self.oracle.read_your_writes.read_ends(key, value)
            }
            ClientOperation::Misleading => read_your_writes::far_ahead_stamp_problem(response?),
        }
    }

    fn write_outcome(
        &mut self,
        kind: u8,
        what: u64,
        response: Option<&ClientResponse>,
        outcome: fn(&ClientResponse) -> Outcome,
    ) -> Outcome {
        let outcome = response.map_or(Outcome::Unknown, outcome);
        self.acknowledged += u64::from(outcome == Outcome::Acknowledged);
        self.trace_event(kind, what, outcome as u64);
        outcome
    }

    fn list_read(&mut self, key: i32, began: u64, response: &ClientResponse) -> Option<String> {
        if matches!(response, ClientResponse::Error(_)) {
            return None;
        }
        let values = match clients::list_read(response) {
            Ok(values) => values,
            Err(problem) => return Some(format!("list {key}: {problem}")),
        };
        self.trace_event(12, key as u64, values.len() as u64);
        self.acknowledged += 1;
        if self.phase == Phase::Final && self.shape.keys + 1 + key == self.next_final_key {
            self.next_final_key += 1;
        }
        self.oracle.lists.read_ends(key, began, &values)
    }

    fn value_read(&mut self, kind: u8, key: i32, response: Option<&ClientResponse>) -> Option<Option<i64>> {
        let value = clients::read_value(response?).ok()?;
        self.trace_event(kind, key as u64, value.unwrap_or(0) as u64);
        self.acknowledged += 1;
        Some(value)
    }

    /// Checks on the replicas' disks that an acknowledged write is on as many as its consistency level requires.
    /// `began_at` is the coordinator's position in the epoch log when the write began.
    pub(crate) fn check_level(&mut self, key: i32, timestamp: i64, began_at: LogPosition) {
        if self.shape.gets_replicas && matches!(self.phase, Phase::Convergence | Phase::Final) {
            // The replication factor has been raised since.
            return;
        }
        let bytes = key.to_be_bytes();
        let Some(sets) = levels::replica_sets(&self.machines, "sim", &bytes, began_at) else { return };
        let level = self.shape.levels(key).write;
        // A replica that has not recovered the end of its commit log yet may lack it.
        let holds =
            |machine: &Machine| !machine.is_resynced() || levels::holds(machine, "sim", "registers", &bytes, timestamp);
        let problem = sets.iter().find_map(|set| levels::problem(&self.shape, &self.machines, set, level, holds));
        if let Some(problem) = problem {
            self.violation(format!("register {key}, {timestamp}: {problem}"));
        }
    }
}
