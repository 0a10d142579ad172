//! Writes, reads and slices on a cluster where nothing is delayed or lost, so that what they cost can be counted exactly.

use std::collections::{HashMap, VecDeque};
use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use starling_assembly::background::NodeJob;
use starling_assembly::client::{ClientRequest, ClientResponse, ClientSink, ClientTicket, Parameters, Session};
use starling_format::{FormatVersion, codec};
use starling_message::{Destination, Stamped};
use starling_query::plan::{BoundValue, BoundValues};
use starling_ring::{ConsistencyLevel, HostId};

use crate::clients::plain;
use crate::machine::Machine;
use crate::platform::{NodeAction, SimulatedPlatform};
use crate::random::Random;
use crate::shape::Shape;
use crate::world::CLUSTER_TICK_US;

/// Rows that are written and read in turns; so few that the row cache has all of them.
const KEYS: u64 = 50;
const VALUE_BYTES: usize = 200;
/// Partitions that slices are read from.
const PARTITIONS: u64 = 2;
const PARTITION_ROWS: u64 = 1_000;
const SLICE_ROWS: u64 = 100;
/// Rows between the starts of consecutive slices, so that the slices start all over a partition.
const SLICE_STEP: u64 = 37;
/// Requests that arrive together, and so share messages' turns and commits.
const TOGETHER: u64 = 16;
/// Time within which the cluster must form, in ticks.
const TICKS_MAX: u32 = 1_000;
/// Requests before those that count.
const WARMUP: u64 = 320;

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Writes a row.
    Write,
    /// Reads a row by its key.
    Read,
    /// Writes a row of a long partition.
    Append,
    /// Reads 100 consecutive rows of a partition that has 1,000 rows.
    Slice,
}

impl Kind {
    fn statement(self) -> &'static str {
        match self {
            Kind::Write => "INSERT INTO hot.path (k, v) VALUES (?, ?)",
            Kind::Read => "SELECT v FROM hot.path WHERE k = ?",
            Kind::Append => "INSERT INTO hot.series (k, n, v) VALUES (?, ?, ?)",
            Kind::Slice => "SELECT n, v FROM hot.series WHERE k = ? AND n >= ? LIMIT ?",
        }
    }

    fn values(self, number: u64) -> BoundValues {
        let bigint = |value: u64| BoundValue::Value(Bytes::copy_from_slice(&value.to_be_bytes()));
        let int = |value: u64| BoundValue::Value(Bytes::copy_from_slice(&(value as u32).to_be_bytes()));
        let blob = || BoundValue::Value(vec![number as u8; VALUE_BYTES].into());
        BoundValues::Positional(match self {
            Kind::Write => vec![bigint(number % KEYS), blob()],
            Kind::Read => vec![bigint(number % KEYS)],
            Kind::Append => vec![bigint(number % PARTITIONS), int(number / PARTITIONS), blob()],
            Kind::Slice => {
                let first = number * SLICE_STEP % (PARTITION_ROWS - SLICE_ROWS + 1);
                vec![bigint(number % PARTITIONS), int(first), int(SLICE_ROWS)]
            }
        })
    }

    /// Rows in the response, or `None` for a write.
    fn rows(self) -> Option<usize> {
        match self {
            Kind::Write | Kind::Append => None,
            Kind::Read => Some(1),
            Kind::Slice => Some(SLICE_ROWS as usize),
        }
    }
}

/// A client's connection that takes encoded rows, as those of the server do.
struct Connection(Arc<SimulatedPlatform>);

impl ClientSink for Connection {
    fn respond(&self, request: u64, response: ClientResponse) {
        self.0.respond(request, response);
    }

    fn takes_encoded_rows(&self) -> bool {
        true
    }
}

/// A cluster, and the messages between its nodes in the order in which they were sent.
struct HotPath {
    machines: Vec<Machine>,
    by_host: HashMap<HostId, usize>,
    now_us: Arc<AtomicU64>,
    messages: VecDeque<(usize, usize, Vec<u8>)>,
    buffer: Vec<u8>,
    responses: Vec<ClientResponse>,
    session: Session,
    counts: bool,
}

/// Carries out `requests` requests at QUORUM on a cluster of `nodes` nodes, each a replica of all rows. What the nodes do for them is
/// done in [`counted`], and nothing else.
///
/// # Errors
/// The cluster does not form, or a request fails.
pub fn run(nodes: usize, kind: Kind, requests: u64) -> Result<()> {
    let mut path = HotPath::start(nodes)?;
    let replication = format!("{{'class': 'NetworkTopologyStrategy', 'datacenter1': {nodes}}}");
    path.change(&format!("CREATE KEYSPACE hot WITH replication = {replication}"))?;
    match kind {
        Kind::Write | Kind::Read => {
            path.change("CREATE TABLE hot.path (k bigint PRIMARY KEY, v blob)")?;
            path.carry_out(Kind::Write, KEYS.next_multiple_of(TOGETHER))?;
        }
        Kind::Append | Kind::Slice => {
            path.change("CREATE TABLE hot.series (k bigint, n int, v blob, PRIMARY KEY (k, n))")?;
            path.carry_out(Kind::Append, (PARTITIONS * PARTITION_ROWS).next_multiple_of(TOGETHER))?;
        }
    }
    // This starts the journals, as in a running cluster. A single node has none.
    path.machines
        .iter()
        .filter_map(|machine| machine.life.as_ref())
        .filter(|_| nodes > 1)
        .for_each(|life| _ = life.node.step(NodeJob::Watermark));
    path.carry_out(kind, WARMUP)?;
    path.counts = true;
    path.carry_out(kind, requests)
}

/// Calls `work`. Never inlined, so that a profiler finds it by its name.
#[inline(never)]
pub fn counted(work: &mut dyn FnMut()) {
    work();
    black_box(());
}

impl HotPath {
    fn start(nodes: usize) -> Result<Self> {
        let mut random = Random::new(1);
        let shape = Shape {
            nodes,
            datacenters: 1,
            is_upgraded: false,
            has_hints: true,
            hashed_rows: 128,
            ..Shape::drawn(&mut random, true)
        };
        let machines: Vec<Machine> = (0..nodes).map(|number| Machine::new(number, &mut random, &shape)).collect();
        let mut path = HotPath {
            by_host: machines.iter().enumerate().map(|(number, machine)| (machine.host_id, number)).collect(),
            machines,
            now_us: Arc::default(),
            messages: VecDeque::new(),
            buffer: Vec::new(),
            responses: Vec::new(),
            session: Session::default(),
            counts: false,
        };
        let seed = path.machines.first().context("no nodes")?.address;
        for node in 0..nodes {
            path.machines[node].start(&path.now_us, seed)?;
            path.wait(|path| path.machines[node].is_ready())?;
        }
        Ok(path)
    }

    /// Lets time pass until something is so.
    fn wait(&mut self, is_so: impl Fn(&Self) -> bool) -> Result<()> {
        for _ in 0..TICKS_MAX {
            if is_so(self) {
                return Ok(());
            }
            self.now_us.fetch_add(CLUSTER_TICK_US, Ordering::Relaxed);
            for life in self.machines.iter().filter_map(|machine| machine.life.as_ref()) {
                life.node.on_cluster_time();
                life.node.clock().keep_ceiling_ahead();
                (0..life.wakes.len()).for_each(|shard| _ = life.node.on_shard_time(shard));
            }
            self.settle()?;
        }
        bail!("the cluster does not answer");
    }

    fn request(&mut self, request: ClientRequest) -> Result<()> {
        let life = self.machines[0].life.as_ref().context("the node has ended")?;
        let ticket = ClientTicket { sink: Arc::new(Connection(life.platform.clone())), request: 1 };
        let mut given = Some((ticket, request));
        count(self.counts, &mut || {
            if let Some((ticket, request)) = given.take() {
                life.node.on_client_request(ticket, &self.session, request);
            }
        });
        Ok(())
    }

    /// Sends a statement without values and returns its response.
    fn ask(&mut self, request: ClientRequest) -> Result<ClientResponse> {
        self.request(request)?;
        self.settle()?;
        self.wait(|path| !path.responses.is_empty())?;
        match self.responses.pop() {
            Some(ClientResponse::Error(error)) => bail!("{error:?}"),
            response => response.context("no response"),
        }
    }

    /// Changes the schema, and waits until all nodes know.
    fn change(&mut self, statement: &str) -> Result<()> {
        self.ask(plain(statement))?;
        let position =
            |machine: &Machine| machine.life.as_ref()?.node.cluster_state().map(|view| view.metadata.position);
        self.wait(|path| path.machines.iter().all(|machine| position(machine) == position(&path.machines[0])))
    }

    fn carry_out(&mut self, kind: Kind, requests: u64) -> Result<()> {
        let prepare = ClientRequest::Prepare { text: kind.statement().into(), keyspace: None };
        let ClientResponse::Prepared { id, .. } = self.ask(prepare)? else { bail!("not prepared") };
        let id = Bytes::copy_from_slice(&id);
        for first in (0..requests).step_by(TOGETHER as usize) {
            for number in first..first + TOGETHER {
                // With pages, as drivers ask for them.
                let all = Parameters::new(ConsistencyLevel::Quorum, kind.values(number));
                let parameters = Parameters { page_size: Some(5_000), ..all };
                self.request(ClientRequest::Execute { id: id.clone(), metadata_id: None, parameters })?;
            }
            self.settle()?;
            let is_done = |response: &ClientResponse| match response {
                ClientResponse::Void => kind.rows().is_none(),
                ClientResponse::EncodedRows { page, .. } => kind.rows() == Some(page.row_count()),
                _ => false,
            };
            let done = self.responses.drain(..).filter(is_done).count() as u64;
            anyhow::ensure!(done == TOGETHER, "{done} of {TOGETHER} requests succeeded");
        }
        Ok(())
    }

    /// Carries out what the nodes ask for, until there is nothing left.
    fn settle(&mut self) -> Result<()> {
        loop {
            let mut is_idle = true;
            for node in 0..self.machines.len() {
                let actions = self.machines[node].life.as_ref().map(|life| life.platform.take_actions());
                for action in actions.into_iter().flatten() {
                    is_idle = false;
                    self.act(node, action)?;
                }
                let machine = &mut self.machines[node];
                if machine.life.as_ref().is_some_and(|life| life.committer.waiting() > 0) {
                    is_idle = false;
                    count(self.counts, &mut || {
                        machine.write_batch(machine.durability());
                        machine.acknowledge();
                    });
                }
            }
            while let Some((from, to, bytes)) = self.messages.pop_front() {
                is_idle = false;
                let host = self.machines[from].host_id;
                let Some(life) = &self.machines[to].life else { continue };
                let mut outcome = Ok(());
                count(self.counts, &mut || {
                    let message = codec::decode_as::<Stamped>(FormatVersion::NEWEST, &bytes);
                    outcome = message.map(|message| life.node.on_peer_message(host, message));
                });
                outcome?;
            }
            if is_idle {
                return Ok(());
            }
        }
    }

    fn act(&mut self, node: usize, action: NodeAction) -> Result<()> {
        let Some(life) = &mut self.machines[node].life else { return Ok(()) };
        match action {
            NodeAction::Send(to, message) => {
                let to = match to {
                    Destination::Host(host) => self.by_host.get(&host).copied(),
                    Destination::Address(address) => self.machines.iter().position(|m| m.address == address),
                };
                // Into one buffer, as connections do.
                self.buffer.clear();
                let mut outcome = Ok(());
                count(self.counts, &mut || {
                    outcome = codec::encode_into_as(FormatVersion::NEWEST, &message, &mut self.buffer);
                });
                outcome?;
                self.messages.push_back((node, to.context("no such node")?, self.buffer.clone()));
            }
            NodeAction::Commit(write, ticket) => {
                anyhow::ensure!(life.committer.enqueue(*write, ticket).is_ok(), "a committer's queue is full");
            }
            NodeAction::ReadLater(read) => count(self.counts, &mut || life.node.on_pending_read(&read)),
            NodeAction::Respond(_, response) => self.responses.push(response),
            NodeAction::Ready => life.ready = true,
            NodeAction::Wake(..) => {}
            NodeAction::Fatal(reason) => bail!("node {node} gave up: {reason}"),
        }
        Ok(())
    }
}

fn count(counts: bool, work: &mut dyn FnMut()) {
    if counts { counted(work) } else { work() }
}
