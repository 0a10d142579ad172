//! The end of a run, when the replicas are equal and nothing is written: every index is built and complete, and queries
//! return the same rows before and after all indexes are dropped.

use starling_assembly::client::ClientRequest;

use super::clients::{Indexes, Reading, Task};
use super::query::{Found, Output, Query};
use super::replicas;
use super::table::Table;
use crate::clients;
use crate::world::World;

/// The number of queries that are compared.
const COMPARISONS: usize = 10;
/// The final queries carry a time that is so many seconds ahead. No value expires between the true time and that time.
const AHEAD_S: i64 = 300;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Building,
    WithIndexes,
    Dropping,
    WithoutIndexes,
    Done,
}

/// Progress of the end of a run.
#[derive(Default)]
pub(super) struct Ending {
    stage: Stage,
    now_s: i64,
    /// The queries that have run with indexes and not yet without them, with their results.
    results: Vec<(Query, Found)>,
}

impl Ending {
    /// Keeps the result of a query with indexes, or compares the result without them.
    pub fn take_result(&mut self, reading: Reading, table: &Table) -> Result<(), String> {
        let Reading { query, found, .. } = reading;
        if self.stage == Stage::WithIndexes {
            // A vector search or a text search needs its index, so only the model checks it.
            if !matches!(query.output, Output::Nearest(_)) && !query.needs_text_index() {
                self.results.push((query, found));
            }
            return Ok(());
        }
        match self.results.pop() {
            Some((_, indexed)) if indexed != found => {
                Err(format!("{} returns {indexed:?} with indexes, and {found:?} without", query.cql(table)))
            }
            _ => Ok(()),
        }
    }
}

impl World {
    /// The first client's next request after the replicas have converged. A request that has failed is made again.
    pub(super) fn final_request(
        &mut self,
        state: &mut Indexes,
        client: usize,
        node: usize,
    ) -> Option<(Task, ClientRequest)> {
        if !self.is_first_client(client) {
            return None;
        }
        let (ending, now_s) = (&mut state.ending, self.now_s() + AHEAD_S);
        match ending.stage {
            Stage::Building if self.unbuilt_index().is_none() => {
                self.check_index_entries(0..self.machines.len());
                (ending.stage, ending.now_s) = (Stage::WithIndexes, now_s);
            }
            Stage::WithIndexes if ending.results.len() < COMPARISONS => {
                let predicates_max = if state.profile.is_plain { 1 } else { 3 };
                let query = Query::drawn(&mut self.random, &state.profile.table, predicates_max);
                return Some(self.begin_query(state, node, query, state.ending.now_s));
            }
            Stage::WithIndexes => {
                ending.stage = Stage::Dropping;
                state.totals.lookups =
                    self.machines.iter().map(|machine| replicas::count(machine, |stats| &stats.index_lookups)).sum();
                let approximations = |machine| replicas::count(machine, |stats| &stats.index_vector_approximations);
                state.totals.approximations = self.machines.iter().map(approximations).sum();
            }
            Stage::Dropping => match self.index_names(node).first() {
                Some(name) => {
                    return Some((Task::Changing, clients::plain(&format!("DROP INDEX IF EXISTS sim.{name}"))));
                }
                None if (0..self.machines.len()).all(|node| self.index_names(node).is_empty()) => {
                    ending.stage = Stage::WithoutIndexes;
                }
                None => {}
            },
            Stage::WithoutIndexes => match ending.results.last().map(|(query, _)| query.clone()) {
                Some(query) => return Some(self.begin_query(state, node, query, state.ending.now_s)),
                None => ending.stage = Stage::Done,
            },
            Stage::Building | Stage::Done => {}
        }
        None
    }

    /// The names of the indexes of the table `items` that a node knows.
    pub(super) fn index_names(&self, node: usize) -> Vec<String> {
        let Some(view) = self.machines[node].life.as_ref().and_then(|life| life.node.cluster_state()) else {
            return Vec::new();
        };
        view.user_tables()
            .filter(|table| table.keyspace == "sim" && table.name == "items")
            .flat_map(|table| &table.indexes)
            .map(|index| index.name.clone())
            .collect()
    }

    /// The first index that a node is still building.
    pub(crate) fn unbuilt_index(&self) -> Option<String> {
        let mut machines = self.machines.iter().enumerate();
        machines.find_map(|(node, machine)| Some(format!("node {node} has not built {}", replicas::unbuilt(machine)?)))
    }

    /// Checks that no built index on these nodes lacks an entry.
    pub(crate) fn check_index_entries(&mut self, nodes: impl IntoIterator<Item = usize>) {
        for node in nodes {
            if let Some(problem) = replicas::incomplete(&self.machines[node], self.now_s()) {
                self.violation(format!("node {node}: {problem}"));
            }
        }
    }
}

impl Indexes {
    /// Whether the final comparisons have ended.
    pub fn is_done(&self) -> bool {
        self.ending.stage == Stage::Done
    }
}
