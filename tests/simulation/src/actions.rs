//! Executes what nodes request: messages, commits, queued reads, timers, responses.

use std::sync::Arc;

use starling_assembly::background::NodeJob;
use starling_format::{FormatVersion, codec};
use starling_message::{Destination, PeerMessage, ReplicaAnswer, ReplicaRequest, Stamped};
use starling_storage::engine::EngineError;
use starling_storage::store::StoreError;

use crate::cost::{Item, Payer, Topic, run_job};
use crate::focus::Focus;
use crate::jobs::{SYNC_STEPS, run_anti_entropy};
use crate::machine::Machine;
use crate::oracle::{clocks, derived_state, quiescence};
use crate::platform::{EPOCH_US, NodeAction};
use crate::trace::MessageSummary;
use crate::world::{Event, World};

impl World {
    pub(crate) fn start(&mut self, node: usize) {
        if self.machines[node].life.is_some() || self.machines[node].has_left {
            return;
        }
        self.trace_event(1, node as u64, 0);
        let now = self.now();
        self.trace.add_line(now, format_args!("node {node} starts"));
        let is_seed = |machine: &Machine| !machine.has_left;
        let seeds: Vec<_> = self.machines.iter().filter(|machine| is_seed(machine)).map(|m| m.address).collect();
        // A node with an empty disk would create a new cluster if it were its own only seed. A node that was added later needs
        // another seed too, because all members that it knows may have left while it was down.
        let needs_other = self.machines[node].has_lost_disk || node >= self.shape.nodes && seeds.len() > 1;
        let seed_node = seeds[usize::from(needs_other && seeds[0] == self.machines[node].address)];
        let now_us = self.now_us.clone();
        if let Err(error) = self.machines[node].start(&now_us, seed_node) {
            if matches!(error, StoreError::Engine(EngineError::Full(_))) {
                // As a service manager would: start it again.
                return self.after(1_000_000, Event::Start { node });
            }
            self.violation(format!("node {node} does not start: {error}"));
            return;
        }
        if let Some(problem) = clocks::starts_in_past(&self.machines[node]) {
            self.violation(format!("node {node}: {problem}"));
        }
        let life = self.machines[node].lives;
        self.after(0, Event::ClusterTick { node, life });
        // A purge checks the Merkle trees and the indexes. Soon after a start, new writes would hide a mark that was lost.
        let purge_us = if matches!(self.shape.focus, Some(Focus::Restarts | Focus::Sweeps)) {
            0
        } else {
            self.shape.purge_interval_us()
        };
        self.after(purge_us, Event::Purge { node, life });
        self.carry_out(node);
    }

    pub(crate) fn purge(&mut self, node: usize, life: u32) {
        self.set_payer(Payer::Purge);
        let is_faulty = self.machines[node].is_disk_faulty();
        match self.machines[node].purge() {
            // Corrupted values cannot be purged, and a faulty disk takes no writes.
            Ok(()) | Err(StoreError::Engine(EngineError::Corrupt(_))) => {}
            Err(_) if is_faulty => {}
            Err(error) => self.violation(format!("node {node} cannot purge: {error}")),
        }
        if self.ledger.is_some() {
            // The checks below read all data.
            return self.after(self.shape.purge_interval_us(), Event::Purge { node, life });
        }
        if self.shape.changes_members || self.shape.is_short() {
            self.machines[node].drop_moved_data();
        }
        if let Some(problem) = derived_state::problem(&self.machines[node], (EPOCH_US + self.now() as i64) / 1_000_000)
        {
            self.violation(format!("node {node}, {problem}"));
        }
        self.check_index_entries([node]);
        if let Some(problem) = quiescence::overflow(&self.machines[node]) {
            self.violation(format!("node {node} has too much under way: {problem}"));
        }
        self.after(self.shape.purge_interval_us(), Event::Purge { node, life });
    }

    pub(crate) fn crash(&mut self, node: usize) {
        self.trace_event(2, node as u64, 0);
        let now = self.now();
        self.trace.add_line(now, format_args!("node {node} crashes"));
        self.health.note_injected(node, node, now);
        let in_a_write = self.random.one_in(2);
        self.machines[node].crash(in_a_write);
        // Clients notice that the connection is closed; the outcome of their requests is unknown.
        let asked: Vec<(usize, u64)> =
            self.clients.iter().enumerate().filter(|(_, c)| c.node == node).map(|(n, c)| (n, c.request)).collect();
        for (client, request) in asked.into_iter().filter(|(_, request)| *request != 0) {
            self.after(1_000, Event::ClientTimesOut { client, request, is_lost: true });
        }
    }

    pub(crate) fn deliver(&mut self, from: usize, to: usize, format: FormatVersion, bytes: &[u8], is_fatal: bool) {
        let host = self.machines[from].host_id;
        let Some(life) = &self.machines[to].life else { return };
        let node = life.node.clone();
        match codec::decode_as::<Stamped>(format, bytes) {
            Ok(message) => {
                let now = self.now();
                self.trace
                    .add_line(now, format_args!("node {to} <- node {from}: {}", MessageSummary(&message.message)));
                let before = node.clock().last_stamp();
                let topic = match message.message {
                    PeerMessage::Sync(_) | PeerMessage::Admin(_) => Topic::of(&message.message),
                    _ => Topic::Other,
                };
                let is_pull = matches!(
                    message.message,
                    PeerMessage::Request { request: ReplicaRequest::Outbox(_), .. }
                        | PeerMessage::Answer { answer: ReplicaAnswer::Outbox(_), .. }
                );
                let taken = self.options.strike.is_some().then(|| message.message.clone());
                node.on_peer_message(host, message);
                if is_fatal {
                    return self.kill(to);
                }
                if is_pull {
                    self.publish_changes(to);
                }
                match topic {
                    Topic::Repair if self.ledger.is_some() => run_job(&node, NodeJob::Repair),
                    Topic::Streaming if self.ledger.is_some() => {
                        [NodeJob::StreamOut, NodeJob::StreamIn].into_iter().for_each(|job| run_job(&node, job));
                    }
                    Topic::Repair | Topic::Streaming => run_anti_entropy(&node, SYNC_STEPS),
                    _ => {}
                }
                self.check_clock(to, before);
                if let Some(taken) = taken {
                    self.carry_out(to);
                    self.strike(to, &taken);
                }
            }
            Err(error) => self.violation(format!("a message from node {from} does not decode: {error}")),
        }
        self.carry_out(to);
    }

    /// Checks that a received stamp has not moved the node's hybrid clock beyond the allowed skew.
    pub(crate) fn check_clock(&mut self, node: usize, before: u64) {
        if let Some(problem) = clocks::drawn_too_far(&self.machines[node], before) {
            self.violation(format!("node {node}: {problem}"));
        }
    }

    pub(crate) fn shard_time(&mut self, node: usize, shard: usize) {
        let now_ms = self.now() / 1_000;
        let Some(life) = &mut self.machines[node].life else {
            return;
        };
        if life.wakes[shard] > now_ms {
            return;
        }
        life.wakes[shard] = u64::MAX;
        let next_ms = life.node.clone().on_shard_time(shard);
        if let Some(next_ms) = next_ms {
            self.wake(node, shard, next_ms);
        }
        self.carry_out(node);
    }

    fn wake(&mut self, node: usize, shard: usize, at_ms: u64) {
        let number = self.machines[node].lives;
        let Some(life) = &mut self.machines[node].life else {
            return;
        };
        if at_ms < life.wakes[shard] {
            life.wakes[shard] = at_ms;
            self.at(at_ms * 1_000, Event::ShardTime { node, life: number, shard });
        }
    }

    /// Executes the actions that a node requested.
    pub(crate) fn carry_out(&mut self, node: usize) {
        // That oracle takes too long for a large cluster, whose replicas are compared at the end instead.
        if self.responses.is_none() {
            self.follow_moved_ranges(node);
        }
        loop {
            let Some(life) = &self.machines[node].life else { return };
            let actions = life.platform.take_actions();
            if actions.is_empty() {
                return;
            }
            for action in actions {
                self.action(node, action);
                // The node may have been killed at a message.
                if self.wiretap.is_some() && self.machines[node].life.is_none() {
                    return;
                }
            }
        }
    }

    fn action(&mut self, node: usize, action: NodeAction) {
        match action {
            NodeAction::Send(to, message) => self.send(node, to, &message),
            NodeAction::Wake(shard, at_ms) => self.wake(node, shard, at_ms),
            NodeAction::Commit(write, ticket) => {
                let Some(life) = &mut self.machines[node].life else {
                    return;
                };
                if life.committer.enqueue(*write, ticket).is_err() {
                    return self.violation("a committer's queue is full".into());
                }
                self.commit_soon(node);
            }
            NodeAction::ReadLater(read) => {
                let life = self.machines[node].lives;
                let delay_us = self.random.between(10, 2_000);
                self.after(delay_us, Event::ReadTurn { node, life, read: Box::new(read) });
            }
            NodeAction::Respond(_, response) if let Some(responses) = &mut self.responses => responses.push(response),
            NodeAction::Respond(request, response) => {
                let client = self.clients.iter().position(|c| c.request == request);
                if let Some(client) = client {
                    let delay_us = self.random.between(50, 1_000);
                    let stamp = self.machines[node].life.as_ref().map_or(0, |life| life.node.clock().last_stamp());
                    let response = Box::new(response);
                    self.after(delay_us, Event::ClientAnswered { client, request, stamp, response });
                }
            }
            NodeAction::Ready if self.machines[node].is_wiped => {
                self.violation(format!("node {node} was let in with an empty disk"));
            }
            NodeAction::Ready => {
                if let Some(life) = &mut self.machines[node].life {
                    life.ready = true;
                }
            }
            // With a faulty disk it has to stop. It is started again, and has space then.
            NodeAction::Fatal(_) if self.machines[node].is_disk_faulty() => {
                self.machines[node].set_full(false);
                self.power_cycle(&[node], 2_000_000);
            }
            NodeAction::Fatal(_) if self.machines[node].is_wiped => self.crash(node),
            NodeAction::Fatal(_) if self.is_leaving(node) => self.note_left(node),
            NodeAction::Fatal(reason) if self.has_expired(node, &reason) => self.note_left(node),
            // The operator empties its disk, as the message says, and starts the replacement again.
            NodeAction::Fatal(reason) if self.has_replacement_expired(node, &reason) => self.wipe(node, 1_000_000),
            // Others may still take the node that it replaces for alive: the operator tries again.
            NodeAction::Fatal(reason) if self.machines[node].replaces && reason.contains("is alive") => {
                self.power_cycle(&[node], 3_000_000);
            }
            // The operator corrects the clock of a node that may not join, and starts it again.
            NodeAction::Fatal(reason) if reason.contains("correct the wrong clock") && self.view_of(node).is_none() => {
                self.correct_clock(node, false);
                self.power_cycle(&[node], 1_000_000);
            }
            NodeAction::Fatal(reason) => self.violation(format!("node {node} gave up: {reason}")),
        }
    }

    /// Schedules the next batch of commits, unless it is scheduled already.
    pub(crate) fn commit_soon(&mut self, node: usize) {
        let number = self.machines[node].lives;
        let delay_us = self.random.between(50, 3_000) + self.machines[node].disk_delay_us;
        let Some(life) = self.machines[node].life.as_mut().filter(|life| life.committer.waiting() > 0) else { return };
        if !std::mem::replace(&mut life.commit_is_due, true) {
            self.after(delay_us, Event::CommitWrite { node, life: number });
        }
    }

    fn send(&mut self, from: usize, to: Destination, message: &Stamped) {
        let to = match to {
            Destination::Host(host) => self.by_host.get(&host).copied(),
            Destination::Address(address) => self.machines.iter().position(|m| m.address == address),
        };
        let Some(to) = to else { return };
        let format = self.machines[from].newest_format().min(self.machines[to].newest_format());
        let Ok(bytes) = codec::encode_as(format, message) else { return };
        self.messages += 1;
        self.ledger
            .iter()
            .for_each(|ledger| ledger.charge(from, |_| Item::Sent(Topic::of(&message.message)), 1, bytes.len()));
        self.trace_event(3, ((from as u64) << 8) | to as u64, xxhash_rust::xxh3::xxh3_64(&bytes));
        let bytes: Arc<[u8]> = bytes.into();
        let deliver = |is_fatal| Event::Deliver { from, to, format, bytes: bytes.clone(), is_fatal };
        if self.wiretap.is_some() {
            return self.send_tapped((from, to), &message.message, bytes.len(), deliver);
        }
        for delay_us in self.network.fate(&mut self.random, from, to) {
            self.after(delay_us, deliver(false));
        }
    }
}
