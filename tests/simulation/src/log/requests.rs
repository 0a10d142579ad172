//! The clients' requests for schema changes, and their outcomes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_catalog::schema::change::SchemaEffect;
use starling_cluster::{ChangeError, Metadata};
use uuid::Uuid;

use super::clients::{self, PendingRequest, SchemaRequest};
use super::oracle::RequestOutcome;
use super::shape::Tables;
use super::world::{Event, LogWorld, Phase};

/// Time limit for the response to a request, in microseconds. Requests that are queued before it are decided one after
/// the other.
fn bound_us(changes_before: usize) -> u64 {
    25_000_000 + 10_000_000 * changes_before as u64
}

impl LogWorld {
    /// Nodes that are ready.
    pub(super) fn open_nodes(&self) -> Vec<usize> {
        (0..self.machines.len()).filter(|&node| self.machines[node].is_ready).collect()
    }

    /// One of them, at random.
    pub(super) fn some_open_node(&mut self) -> Option<usize> {
        let open = self.open_nodes();
        if open.is_empty() { None } else { Some(open[self.random.below(open.len() as u64) as usize]) }
    }

    pub(super) fn client_step(&mut self, client: usize) {
        if self.phase != Phase::Faults {
            return;
        }
        let pause_us = self.random.between(self.shape.think_us.0, self.shape.think_us.1);
        let node = if self.clients[client].is_none() { self.some_open_node() } else { None };
        let Some(node) = node else {
            return self.after(pause_us.max(20_000), Event::ClientStep { client });
        };
        if self.skips_operation() {
            return self.after(pause_us.max(20_000), Event::ClientStep { client });
        }
        let with_tables = match self.shape.tables {
            Tables::Early => true,
            Tables::Late => self.now_us > self.end_us / 2,
            Tables::Never => false,
        };
        let Some(known) = self.machines[node].life.as_ref().and_then(|life| life.metadata().cloned()) else { return };
        let number = self.next_request + 1;
        let text = clients::draw(&mut self.random, number, &known.schema, self.shape.contended, with_tables);
        self.ask(client, node, text, &known);
    }

    fn ask(&mut self, client: usize, node: usize, text: String, known: &Metadata) {
        let mut datacenters = BTreeMap::new();
        for member in &known.members {
            *datacenters.entry(member.datacenter.clone()).or_insert(0) += 1;
        }
        self.next_request += 1;
        let new_uuid = Uuid::from_u64_pair(self.random.bits(), self.next_request);
        let Some(request) = SchemaRequest::new(self.next_request, text.clone(), new_uuid, datacenters) else {
            return self.violation(format!("`{text}` is no statement"));
        };
        self.trace_event(6, request.number, node as u64);
        self.trace.add_line(self.now_us, format_args!("request {} at node {node}: {text}", request.number));
        let effect = Arc::new(Mutex::new(SchemaEffect::Nothing));
        let change = request.change_request(effect.clone());
        let number = request.number;
        self.oracle.request_begins(request);
        let now_ms = self.now_ms();
        let Some(life) = &mut self.machines[node].life else { return };
        let until_us = self.now_us + bound_us(life.changes_waiting() + 1);
        let life_number = self.machines[node].lives;
        self.clients[client] = Some(PendingRequest { request: number, node, life: life_number, until_us, effect });
        if let Some(life) = &mut self.machines[node].life {
            life.request_change(now_ms, number, change);
        }
        self.carry_out(node);
    }

    /// A schema request has completed.
    pub(super) fn end_schema_request(&mut self, request: u64, outcome: Result<Arc<Metadata>, ChangeError>) {
        let client = self.clients.iter().position(|asked| asked.as_ref().is_some_and(|asked| asked.request == request));
        let Some(asked) = client.and_then(|client| self.clients[client].take()) else {
            return self.violation(format!("an answer to wish {request}, for which nobody waits"));
        };
        let outcome = match outcome {
            Ok(_) if *asked.effect.lock() == SchemaEffect::Nothing => RequestOutcome::Nothing,
            Ok(_) => RequestOutcome::Made,
            Err(ChangeError::Unknown { .. }) => RequestOutcome::Unknown,
            Err(_) => RequestOutcome::Refused,
        };
        self.acknowledged += u64::from(matches!(outcome, RequestOutcome::Made | RequestOutcome::Nothing));
        self.end_request(client, request, outcome);
    }

    fn end_request(&mut self, client: Option<usize>, request: u64, outcome: RequestOutcome) {
        self.operations += 1;
        self.trace_event(7, request, outcome as u64);
        self.oracle.request_ends(self.now_us, request, outcome);
        if let Some(client) = client {
            let pause_us = self.random.between(self.shape.think_us.0, self.shape.think_us.1);
            self.after(pause_us, Event::ClientStep { client });
        }
        if self.phase == (Phase::FinalChange { request }) && outcome != RequestOutcome::Made {
            self.phase = Phase::Healing;
        }
    }

    /// A node has died: its requests get no response.
    pub(super) fn forget_requests(&mut self, node: usize) {
        for client in 0..self.clients.len() {
            if self.clients[client].as_ref().is_some_and(|asked| asked.node == node)
                && let Some(asked) = self.clients[client].take()
            {
                self.end_request(Some(client), asked.request, RequestOutcome::Unknown);
            }
        }
        self.member_requests.retain(|_, request| request.node != node);
        self.forget_permission_request(node);
    }

    /// Checks the deadlines of all requests.
    pub(super) fn check_answers(&mut self) {
        let now_us = self.now_us;
        let late = self.clients.iter().flatten().find(|asked| now_us > asked.until_us);
        let late =
            late.map(|asked| format!("wish {} of node {} in its life {}", asked.request, asked.node, asked.life));
        let requests = self.member_requests.values().find(|request| now_us > request.until_us);
        let late = late.or_else(|| requests.map(|request| format!("{} of {}", request.kind, request.host)));
        if let Some(late) = late {
            self.violation(format!("{late} is not answered"));
        }
    }

    /// The cluster has recovered: requests one more change, which must succeed.
    pub(super) fn request_final_change(&mut self) {
        let Some(node) = self.some_open_node() else { return };
        let Some(known) = self.machines[node].life.as_ref().and_then(|life| life.metadata().cloned()) else { return };
        let number = self.next_request + 1;
        self.phase = Phase::FinalChange { request: number };
        let replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}";
        self.ask(0, node, format!("CREATE KEYSPACE last{number} WITH replication = {replication}"), &known);
    }
}
