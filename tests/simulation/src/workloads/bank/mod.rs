//! Transactions over accounts in two tables. The whole history must be linearizable as one object, and the balances must add up to 0 in
//! every restore and after a rollback. In the end no lock remains, and a view equals its table.

mod model;

use std::collections::{BTreeMap, BTreeSet};

use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_assembly::restore::full_scan;
use starling_catalog::schema::Table;
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel::{All, Any, LocalQuorum, LocalSerial, One, Quorum, Serial};
use starling_storage::canonical::canonical;
use starling_storage::live::live_rows;
use starling_storage::merge::merge_partition;
use starling_storage::model::Partition;
use starling_storage::walk::TableWalk;

use super::Workload;
use crate::clients::ClientOperation;
use crate::features::Feature;
use crate::random::Random;
use crate::shape::Shape;
use crate::snapshots::restored_parts;
use crate::transactions::linearizability::{Entry, Visibility, check_against};
use crate::transactions::{Envelope, Reply, Treatment};
use crate::world::{Phase, World};
use model::{ACCOUNTS, Accounts, Answer, Kind, Operation, SHARING_A_PARTITION};

const TABLES: [&str; 2] = ["accounts", "savings"];

/// A request that a client has sent, or is about to send again.
struct Call {
    /// `began` is that of the first attempt that was not refused.
    entry: Option<Entry<Operation, Answer>>,
    operation: Operation,
    /// The number of further attempts that it may get. Only a request with an id has any.
    retries: u32,
    has_id: bool,
    sent_us: u64,
    life: u32,
}

#[derive(Default)]
pub(super) struct Bank {
    has_view: bool,
    /// One in so many messages of Paxos is lost, is delayed or kills a node; 0 for none.
    trouble_one_in: u64,
    /// Whether most requests go to one coordinator and one partition, so that they share rounds.
    is_crowded: bool,
    calls: BTreeMap<usize, Call>,
    history: Vec<Entry<Operation, Answer>>,
    requests: i64,
    /// The balances of `sim.accounts` in the last audit, once the history is checked.
    balances: Option<BTreeSet<(i64, i64)>>,
    /// The balances in the view's pages so far, and where the next page begins.
    viewed: (Vec<(i64, i64)>, Option<bytes::Bytes>),
    is_done: bool,
}

impl Bank {
    pub fn drawn(random: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        shape.mix.iter_mut().for_each(|mix| mix.snapshots = mix.snapshots.max(1));
        let has_faults = !shape.is_calm && shape.mix.as_ref().is_some_and(|mix| mix.plan.is_none());
        let trouble_one_in = if has_faults { random.pick(&[0, 30, 100]) } else { 0 };
        let (has_view, is_crowded) = (random.one_in(2), random.one_in(2));
        let clients = if is_crowded { random.between(5, 7) } else { random.between(2, 5) };
        (Box::new(Bank { has_view, trouble_one_in, is_crowded, ..Bank::default() }), clients as usize)
    }

    fn draw(&mut self, world: &mut World) -> Call {
        let kind = match world.random.below(16) {
            _ if world.phase == Phase::Final => Kind::Audit,
            _ if self.is_crowded && world.random.one_in(2) => {
                world.random.pick(&[Kind::Open, Kind::Mark, Kind::MarkIfExists, Kind::Read, Kind::Approve])
            }
            0..3 => Kind::Open,
            3..9 => Kind::Transfer(world.random.between(1, 15) as i64),
            9..11 => Kind::Audit,
            11 => Kind::Approve,
            12 => Kind::Read,
            _ => world.random.pick(&[Kind::Close, Kind::Mark, Kind::MarkIfExists, Kind::MarkBoth]),
        };
        let lowest = if self.is_crowded && !world.random.one_in(3) { SHARING_A_PARTITION } else { 0 };
        let first = world.random.between(lowest as u64, ACCOUNTS as u64 - 1) as usize;
        let accounts = [first, (first + world.random.between(1, ACCOUNTS as u64 - 1) as usize) % ACCOUNTS];
        self.requests += 1;
        let (operation, has_id) = (Operation { kind, accounts, number: self.requests }, world.random.one_in(2));
        Call { entry: None, operation, retries: if has_id { 4 } else { 0 }, has_id, sent_us: 0, life: 0 }
    }

    fn send(&mut self, world: &mut World, client: usize, node: usize, mut call: Call) {
        let Operation { kind, accounts, number } = call.operation;
        let level = match kind {
            // All reads of the first table are serial.
            Kind::Read if accounts[0] < 2 => One,
            Kind::Read => world.random.pick(&[Serial, LocalSerial]),
            _ => world.random.pick(&[Any, One, Quorum, Quorum, Quorum, LocalQuorum, All]),
        };
        let parameters = Parameters {
            request_id: call.has_id.then_some(number.unsigned_abs().into()),
            serial_consistency: world.random.pick(&[Serial, LocalSerial]),
            ..Parameters::new(level, BoundValues::NONE)
        };
        (call.sent_us, call.life) = (world.now(), world.machines[node].lives);
        let request = ClientRequest::Query { text: call.operation.statement(), parameters };
        self.calls.insert(client, call);
        world.send_statement(client, node, ClientOperation::Transacting, request);
    }

    /// Checks the history once its last audit is answered.
    fn check(&mut self, world: &mut World, audit: &Answer) {
        self.history.extend(std::mem::take(&mut self.calls).into_values().filter_map(|call| call.entry));
        let problem =
            check_against::<Accounts>(&self.history).err().map(|problem| format!("the history of the bank {problem}"));
        problem.or_else(|| world.restored_bank_problem()).into_iter().for_each(|problem| world.violation(problem));
        self.balances = Some((0..2).filter_map(|account| Some((account, audit.0[2 * account as usize]?))).collect());
        self.is_done = !self.has_view;
    }
}

fn number(cell: &Option<bytes::Bytes>) -> Option<i64> {
    let bytes = cell.as_ref()?;
    Some(bytes[..].try_into().map_or_else(|_| i64::from(bytes[bytes.len() - 1]), i64::from_be_bytes))
}

impl Workload for Bank {
    fn feature(&self) -> Feature {
        Feature::Bank
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        let options = "gc_grace_seconds = 5 AND transactional_mode";
        let view = "CREATE MATERIALIZED VIEW IF NOT EXISTS sim.by_balance AS SELECT k, n FROM sim.accounts \
                    WHERE k IS NOT NULL AND n IS NOT NULL PRIMARY KEY (n, k)";
        let tables = [
            format!("CREATE TABLE sim.accounts (k int PRIMARY KEY, n bigint, w bigint) WITH {options} = 'full'"),
            format!(
                "CREATE TABLE sim.savings (k int, c int, n bigint, w bigint, PRIMARY KEY (k, c)) WITH {options} = 'mixed_reads'"
            ),
        ];
        tables.into_iter().chain(self.has_view.then(|| view.to_owned())).collect()
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let is_final = world.phase == Phase::Final && world.is_first_client(client) && !self.is_done;
        let Some(node) =
            world.pick_node(client).filter(|_| is_final || world.phase == Phase::Faults && !world.skips_operation())
        else {
            return world.idle(client);
        };
        let node = if self.is_crowded && !world.random.one_in(4) { world.open_nodes(client)[0] } else { node };
        if self.balances.is_some() {
            let parameters =
                Parameters { paging_state: self.viewed.1.clone(), ..Parameters::new(Quorum, BoundValues::NONE) };
            let request = ClientRequest::Query { text: "SELECT k, n FROM sim.by_balance".into(), parameters };
            return world.send_statement(client, node, ClientOperation::Plain, request);
        }
        let mut unfinished = self.calls.remove(&client);
        self.history.extend(unfinished.take_if(|_| is_final).and_then(|call| call.entry));
        let call = unfinished.unwrap_or_else(|| self.draw(world));
        self.send(world, client, node, call);
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        world.think(client);
        let cells = match response.map(ClientResponse::without_warnings) {
            Some(ClientResponse::Rows { page, .. }) => Some(page.cells.iter().map(number).collect()),
            Some(ClientResponse::Void) => Some(Vec::new()),
            _ => None,
        };
        if let Some(ClientResponse::Rows { page, .. }) = response.map(ClientResponse::without_warnings)
            && let Some(balances) = &self.balances
        {
            let (viewed, next) = &mut self.viewed;
            viewed.extend(page.cells.chunks(2).filter_map(|row| number(&row[0]).zip(number(&row[1]))));
            viewed.sort_unstable();
            next.clone_from(&page.paging_state);
            self.is_done = next.is_none();
            if self.is_done && !viewed.iter().eq(balances) {
                world.violation(format!("the accounts have the balances {balances:?}, and their view has {viewed:?}"));
            }
        }
        let Some(mut call) = self.calls.remove(&client) else { return };
        let is_refused =
            matches!(response, Some(ClientResponse::Error(error)) if Reply::Error(error.clone()).is_refusal());
        let answer = cells.map(|cells| call.operation.answer(cells));
        if answer.is_some() || call.operation.writes() && !is_refused {
            // A coordinator that is silent may still be working. Its attempt can outlast later attempts, unless one of those succeeds.
            let has_stopped = response.is_some() || !world.is_life(world.clients[client].node, call.life);
            let have_all_stopped = has_stopped && call.entry.as_ref().is_none_or(|earlier| earlier.ended.is_some());
            let (began, ended) = (
                call.entry.map_or(call.sent_us, |earlier| earlier.began),
                (answer.is_some() || have_all_stopped).then(|| world.now()),
            );
            call.entry = Some(Entry {
                operation: call.operation,
                began,
                ended,
                answer: answer.clone(),
                visibility: Visibility::Serial,
            });
        }
        if answer.is_none() && call.retries > 0 {
            self.calls.insert(client, Call { retries: call.retries - 1, ..call });
            return;
        }
        self.history.extend(call.entry);
        if let Some(audit) =
            answer.filter(|_| world.phase == Phase::Final && matches!(call.operation.kind, Kind::Audit))
        {
            self.check(world, &audit);
        }
    }

    /// Loses and delays single messages of Paxos, and kills coordinators at them.
    fn treat(&mut self, world: &mut World, message: &Envelope) -> Treatment {
        let is_own =
            |client: &usize| world.clients[*client].node == message.from && world.clients[*client].request != 0;
        let is_paxos = message.step.is_of_paxos() && !message.is_answer && self.calls.keys().any(is_own);
        if world.phase != Phase::Faults
            || !is_paxos
            || self.trouble_one_in == 0
            || !world.random.one_in(self.trouble_one_in)
        {
            return Treatment::Deliver;
        }
        match world.random.below(12) {
            0 => {
                let back_after_us = world.random.pick(&[50_000, 1_500_000]);
                world.after(back_after_us, crate::world::Event::Start { node: message.from });
                Treatment::KillAfterSending
            }
            1..6 => Treatment::Drop,
            _ => Treatment::Delay(world.random.pick(&[5_000, 50_000, 1_000_000])),
        }
    }

    fn unfinished(&self, world: &World) -> Option<String> {
        let is_waiting = |client: &usize| world.clients[*client].request != 0;
        let waiting = self.calls.keys().any(is_waiting).then(|| "a transaction of the bank has no answer".to_owned());
        waiting.or_else(|| world.unfinished_proposal())
    }

    fn is_done(&self, _: &World) -> bool {
        self.is_done
    }
}

fn total(table: &Table, parts: Vec<Partition>) -> i64 {
    let mut merged: BTreeMap<bytes::Bytes, Partition> = BTreeMap::new();
    for part in parts {
        merge_partition(merged.entry(part.key.clone()).or_insert(Partition::empty(part.token, part.key.clone())), part);
    }
    let balance = table.column("n").expect("both tables have balances").id;
    let of_partition = |partition: Partition| {
        let partition = canonical(partition, 0, u32::MAX);
        live_rows(&partition, 0)
            .filter_map(|row| number(&Some(row.cells_of(balance).next()?.value.clone())))
            .sum::<i64>()
    };
    merged.into_values().map(of_partition).sum()
}

impl World {
    /// The first snapshot whose restore has a part of a transaction.
    fn restored_bank_problem(&self) -> Option<String> {
        let metadata = self.newest_metadata()?;
        self.restorable_snapshots().iter().find_map(|snapshot| {
            let of_table = |name: &str| {
                let table = metadata.schema.table("sim", name)?;
                Some(total(table, restored_parts(&snapshot.checkpoints, table)?))
            };
            let sum: i64 = TABLES.into_iter().map(of_table).sum::<Option<_>>()?;
            (sum != 0).then(|| format!("in a restore of the snapshot {}, the bank has a total of {sum}", snapshot.name))
        })
    }

    /// A message if the balances on the replicas do not add up to 0. The replicas must have converged, and have no locks.
    pub(crate) fn stored_bank_problem(&self) -> Option<String> {
        let (metadata, mut sum) = (self.newest_metadata()?, 0);
        for table in TABLES.into_iter().filter_map(|name| metadata.schema.table("sim", name)) {
            let mut parts = Vec::new();
            for life in self.machines.iter().filter_map(|machine| machine.life.as_ref()) {
                let Some(view) = life.node.cluster_state() else { continue };
                let (placement, mut walk) = (view.placement("sim")?, TableWalk::whole(None));
                while !walk.is_done() {
                    let command = full_scan(table.table, table.has_clustering());
                    let page = walk
                        .next_page(|resume| {
                            life.store.read(&starling_storage::model::ReadCommand { resume, ..command })
                        })
                        .ok()?;
                    parts.extend(
                        page.into_iter().filter(|part| placement.replicas(part.token).contains(&view.local_index)),
                    );
                }
            }
            sum += total(table, parts);
        }
        (sum != 0).then(|| format!("the bank has a total of {sum}"))
    }
}
