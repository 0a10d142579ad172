//! Sends the statements of the scenario, makes replicas miss writes, and passes the responses to the model.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starling_assembly::ClusterState;
use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{BoundValues, Page};
use starling_ring::ConsistencyLevel;

use super::Totals;
use super::check::Check;
use super::ending::Ending;
use super::model::{Model, Window};
use super::profile::{Profile, draw_shape};
use super::query::{Found, Output, Query};
use super::write::Write;
use crate::clients::{self, ClientOperation};
use crate::ddl;
use crate::oracle::Outcome;
use crate::platform::EPOCH_US;
use crate::random::Random;
use crate::transactions::{Envelope, Step, Treatment};
use crate::workloads::IndexLoad;
use crate::world::{Event, Phase, RunOptions, World};

/// For how long after the faults clients go on with queries, in microseconds. Replicas that are back are most stale then.
const AFTERMATH_US: u64 = 2_000_000;
/// Maximum number of pages of a query, far more than there are rows.
const PAGES_MAX: usize = 500;

/// A query and its pages so far.
pub(super) struct Reading {
    pub query: Query,
    pub found: Found,
    /// Whether the query is one of the final comparisons.
    is_final: bool,
    level: ConsistencyLevel,
    window: Window,
    pages: usize,
    paging_state: Option<Bytes>,
}

/// What a client is doing.
pub(super) enum Task {
    /// A write with its number in the model, and the node that is to miss it.
    Writing(usize, Option<usize>),
    Reading(Box<Reading>),
    /// CREATE INDEX or DROP INDEX.
    Changing,
    Truncating,
}

/// The state of the scenario's clients.
pub struct Indexes {
    pub(super) profile: Profile,
    pub(super) ending: Ending,
    pub(crate) totals: Totals,
    model: Model,
    /// By client. A query stays here between its pages.
    tasks: BTreeMap<usize, Task>,
    timestamps: BTreeSet<i64>,
    /// The number of partitions that have got their first rows.
    filled: i32,
    /// The highest incarnation of the table that any node has known.
    incarnation: u32,
}

impl Indexes {
    /// The state before the first request.
    pub fn new(profile: Profile) -> Self {
        Indexes {
            profile,
            ending: Ending::default(),
            totals: Totals::default(),
            model: Model::default(),
            tasks: BTreeMap::new(),
            timestamps: BTreeSet::new(),
            filled: 0,
            incarnation: 0,
        }
    }

    /// Takes note of a node's new view of the cluster.
    pub fn observe(&mut self, view: &ClusterState) {
        self.incarnation = self.incarnation.max(incarnation(view));
    }

    /// An unused timestamp. Some are up to a second old, so that writes arrive out of order.
    fn draw_timestamp(&mut self, random: &mut Random, now_us: u64) -> i64 {
        let age_us = if !self.profile.purges() && random.one_in(8) { random.below(1_000_000) } else { 0 };
        // Even, because a write that replaces a collection also uses the timestamp before its own.
        let mut timestamp = (EPOCH_US + now_us as i64 - age_us as i64) & !1;
        while !self.timestamps.insert(timestamp) {
            timestamp += 2;
        }
        timestamp
    }

    /// Adds a page to a query's result. Checks the result if this page is the last one, or has failed. Returns whether the
    /// query goes on.
    fn take_page(&mut self, reading: &mut Reading, page: Option<&Page>, now_us: u64) -> Result<bool, String> {
        let (Reading { query, found, window, .. }, table) = (&mut *reading, &self.profile.table);
        for row in page.into_iter().flat_map(Page::rows) {
            query.decode(table, row, found).ok_or_else(|| format!("nobody has written {row:?}"))?;
        }
        if page.is_some_and(|page| page.row_count() > query.page_size as usize) {
            return Err(format!("a page has more than {} rows", query.page_size));
        }
        if let Some(paging_state) = page.and_then(|page| page.paging_state.clone()) {
            reading.paging_state = Some(paging_state);
            reading.pages += 1;
            return if reading.pages < PAGES_MAX { Ok(true) } else { Err("the pages do not end".to_owned()) };
        }
        (window.ended_us, window.incarnations.1) = (now_us, self.incarnation);
        let is_exact = Check { model: &self.model, table, query, window: *window }.run(found, page.is_some())?;
        for row in &found.rows {
            row.cells.iter().for_each(|(cell, value)| self.model.learn(row.place, *cell, *value, window));
        }
        if page.is_some() {
            self.totals.queries += 1;
            self.totals.exact_queries += u64::from(is_exact);
            self.totals.vector_searches += u64::from(matches!(query.output, Output::Nearest(_)));
            self.totals.text_searches += u64::from(query.needs_text_index());
            self.totals.rows += found.rows.len() as u64;
        }
        Ok(false)
    }
}

fn incarnation(view: &ClusterState) -> u32 {
    view.user_tables()
        .find(|table| table.keyspace == "sim" && table.name == "items")
        .map_or(0, |table| table.table.incarnation)
}

fn page_of(response: &ClientResponse) -> Option<&Page> {
    match response {
        ClientResponse::Rows { page, .. } => Some(page),
        ClientResponse::Warned(response, _) => page_of(response),
        _ => None,
    }
}

impl World {
    /// The cluster of a seed of the scenario `indexes`.
    pub fn with_indexes(seed: u64, options: RunOptions) -> Self {
        let mut random = Random::new(seed);
        let (shape, profile) = draw_shape(&mut random, &options);
        World::of_shape(seed, options, shape, (Box::new(IndexLoad), profile.clients), random)
    }

    /// Lets a client send its next request, or wait.
    pub(crate) fn index_step(&mut self, client: usize) {
        let Some(mut state) = self.indexes.take() else { return };
        let node = self.pick_node(client);
        let request = node.and_then(|node| match state.tasks.remove(&client) {
            Some(Task::Reading(reading)) => Some(self.next_page(&state, node, reading)),
            _ if self.phase == Phase::Final => self.final_request(&mut state, client, node),
            _ => self.draw_request(&mut state, node),
        });
        if let Some((node, (task, body))) = node.zip(request) {
            let is_ddl = matches!(task, Task::Changing | Task::Truncating);
            let operation = if is_ddl { ClientOperation::Administering } else { ClientOperation::Indexing };
            state.tasks.insert(client, task);
            self.send_statement(client, node, operation, body);
        } else {
            self.idle(client);
        }
        self.indexes = Some(state);
    }

    /// The true time, in seconds since 1970.
    pub(super) fn now_s(&self) -> i64 {
        (EPOCH_US + self.now() as i64) / 1_000_000
    }

    fn incarnation_at(&self, node: usize) -> u32 {
        self.machines[node]
            .life
            .as_ref()
            .and_then(|life| life.node.cluster_state())
            .map_or(0, |view| incarnation(&view))
    }

    fn draw_request(&mut self, state: &mut Indexes, node: usize) -> Option<(Task, ClientRequest)> {
        let is_loading = self.phase == Phase::Faults;
        if self.now() > self.end_us + AFTERMATH_US {
            return None;
        }
        self.operations_begun += 1;
        if self.options.skipped_operations.contains(&self.operations_begun) {
            return None;
        }
        let Profile { table, is_plain, truncates, .. } = state.profile;
        if is_loading && state.filled < table.partitions {
            let write = Write::fill(&mut self.random, &table, state.filled);
            state.filled += 1;
            return Some(self.begin_write(state, node, write));
        }
        match self.random.below(300) {
            _ if is_plain || !is_loading => {}
            0 if truncates => return Some((Task::Truncating, clients::plain("TRUNCATE sim.items"))),
            1..=6 => return Some((Task::Changing, clients::plain(&self.draw_index_change(state, node)?))),
            7..=219 => {
                let write = Write::drawn(&mut self.random, &table);
                return Some(self.begin_write(state, node, write));
            }
            _ => {}
        }
        let query = Query::drawn(&mut self.random, &table, if is_plain { 1 } else { 3 });
        Some(self.begin_query(state, node, query, self.now_s()))
    }

    /// Creates an index that the coordinator does not know, or less often drops one that it knows.
    fn draw_index_change(&mut self, state: &Indexes, node: usize) -> Option<String> {
        let existing = self.index_names(node);
        let mut indexes = state.profile.table.indexes().split_off(state.profile.table.permanent_indexes());
        let exists = |name: &str| existing.iter().any(|existing| existing == name);
        let drops = indexes.iter().all(|index| exists(index.name)) || self.random.one_in(3);
        // A query whose index is dropped while it runs fails, and no statement of a calm run may fail.
        let drops = drops && !self.shape.is_calm;
        indexes.retain(|index| exists(index.name) == drops);
        let index = indexes.get(self.random.below(indexes.len() as u64) as usize)?;
        Some(if drops { format!("DROP INDEX IF EXISTS sim.{}", index.name) } else { index.create.clone() })
    }

    fn begin_write(&mut self, state: &mut Indexes, node: usize, write: Write) -> (Task, ClientRequest) {
        let (now_us, now_s) = (self.now(), self.now_s());
        let timestamp = state.draw_timestamp(&mut self.random, now_us);
        let number = state.model.write_begins(&write, timestamp, now_s, self.incarnation_at(node));
        let others: Vec<usize> = (0..self.machines.len()).filter(|other| *other != node).collect();
        let misses = self.random.per_mille(state.profile.missed).then(|| self.random.pick(&others));
        let usual = Parameters::new(ConsistencyLevel::Quorum, BoundValues::NONE);
        let parameters = Parameters { timestamp_us: Some(timestamp), now_s: Some(now_s), ..usual };
        (Task::Writing(number, misses), ClientRequest::Query { text: write.cql, parameters })
    }

    /// Begins a query at QUORUM. The final queries ask all replicas, if no replica is gone for good.
    pub(super) fn begin_query(&self, state: &Indexes, node: usize, query: Query, now_s: i64) -> (Task, ClientRequest) {
        let is_final = self.phase == Phase::Final;
        let level = if is_final && !self.has_lost_disk() { ConsistencyLevel::All } else { ConsistencyLevel::Quorum };
        let window = Window { began_us: self.now(), ended_us: 0, now_s, incarnations: (u32::MAX, u32::MAX) };
        let found = Found::default();
        let reading = Reading { query, found, is_final, level, window, pages: 0, paging_state: None };
        self.next_page(state, node, Box::new(reading))
    }

    /// Asks for a page. Each page may have another coordinator.
    fn next_page(&self, state: &Indexes, node: usize, mut reading: Box<Reading>) -> (Task, ClientRequest) {
        reading.window.incarnations.0 = reading.window.incarnations.0.min(self.incarnation_at(node));
        let parameters = Parameters {
            page_size: Some(reading.query.page_size),
            paging_state: reading.paging_state.clone(),
            now_s: Some(reading.window.now_s),
            ..Parameters::new(reading.level, BoundValues::NONE)
        };
        let text = reading.query.cql(&state.profile.table);
        (Task::Reading(reading), ClientRequest::Query { text, parameters })
    }

    /// Records the response to a client's request, and schedules the client's next step.
    pub(crate) fn index_answered(&mut self, client: usize, response: Option<&ClientResponse>) {
        let Some(mut state) = self.indexes.take() else { return };
        if let Some(task) = state.tasks.remove(&client) {
            let problem = self.error_problem(&state, &task, response);
            let problem = problem.or_else(|| self.end_request(&mut state, client, task, response).err());
            problem.into_iter().for_each(|problem| self.violation(problem));
        }
        let is_in_a_hurry = self.phase == Phase::Final || state.tasks.contains_key(&client);
        let (least_us, most_us) = if is_in_a_hurry { (100, 10_000) } else { self.clients[client].think_us };
        let pause_us = self.random.between(least_us, most_us);
        self.after(pause_us, Event::ClientStep { client });
        self.indexes = Some(state);
    }

    /// Returns what is wrong with an error by itself. Schema changes may be refused while members join or leave.
    fn error_problem(&self, state: &Indexes, task: &Task, response: Option<&ClientResponse>) -> Option<String> {
        use CqlError::{Config, Invalid, Protocol, Syntax, Unauthorized};
        let Some(ClientResponse::Error(error)) = response else { return None };
        let is_paging_across_truncate = matches!(task, Task::Reading(reading)
            if reading.pages > 0 && reading.window.incarnations.0 < state.incarnation);
        let reason = match error {
            // TRUNCATE invalidates paging states.
            Protocol(_) if is_paging_across_truncate => return None,
            _ if self.shape.is_calm => "although there are no faults",
            Invalid(_) if matches!(task, Task::Changing | Task::Truncating) => return None,
            Invalid(_) | Syntax(_) | Config(_) | Protocol(_) | Unauthorized(_) => "but it is valid",
            _ => return None,
        };
        let what = match task {
            Task::Reading(reading) => reading.query.cql(&state.profile.table),
            _ => "a statement".to_owned(),
        };
        Some(format!("{what} has got the error \"{error}\", {reason}"))
    }

    fn end_request(
        &mut self,
        state: &mut Indexes,
        client: usize,
        task: Task,
        response: Option<&ClientResponse>,
    ) -> Result<(), String> {
        let (now, page) = (self.now(), response.and_then(page_of));
        let is_success = response.is_some_and(|response| !matches!(response, ClientResponse::Error(_)));
        self.trace_event(17, page.map_or(0, Page::row_count) as u64, u64::from(is_success));
        self.acknowledged += u64::from(is_success);
        let is_changed = response.map(ddl::outcome) == Some(Outcome::Acknowledged) && self.phase != Phase::Final;
        match task {
            Task::Changing => state.totals.index_changes += u64::from(is_changed),
            Task::Truncating => state.totals.truncations += u64::from(is_changed),
            Task::Writing(number, misses) => {
                // Without a response, the coordinator may still be at work.
                if let Some(response) = response {
                    state.model.write_ends(number, clients::write_outcome(response), now, state.incarnation);
                }
                state.totals.missed_writes += u64::from(is_success && misses.is_some());
            }
            Task::Reading(mut reading) => {
                let table = state.profile.table;
                let goes_on = state.take_page(&mut reading, page, now);
                let describe = |problem| {
                    let (cql, size) = (reading.query.cql(&table), reading.query.page_size);
                    let places: Vec<_> = reading.found.rows.iter().map(|row| (row.place.k, row.place.c)).collect();
                    format!("{cql}, in pages of {size}: {problem}; the result has {places:?}")
                };
                if goes_on.map_err(describe)? {
                    state.tasks.insert(client, Task::Reading(reading));
                } else if reading.is_final && page.is_some() {
                    state.ending.take_result(*reading, &table)?;
                }
            }
        }
        Ok(())
    }

    /// Loses a write on its way to the replica that is to miss it, and delays some messages of reads and writes.
    pub(crate) fn treat_for_indexes(&mut self, envelope: &Envelope) -> Treatment {
        let Some(state) = self.indexes.as_ref().filter(|_| self.phase == Phase::Faults) else {
            return Treatment::Deliver;
        };
        let is_missed = |(client, task): (&usize, &Task)| {
            self.clients[*client].node == envelope.from
                && matches!(task, Task::Writing(_, misses) if *misses == Some(envelope.to))
        };
        match envelope.step {
            Step::Write if !envelope.is_answer && state.tasks.iter().any(is_missed) => Treatment::Drop,
            Step::Write | Step::Read if self.random.per_mille(state.profile.straggling) => {
                let most_us = self.random.pick(&[10_000, 100_000]);
                Treatment::Delay(self.random.below(most_us))
            }
            _ => Treatment::Deliver,
        }
    }
}
