//! Scans of many token ranges: one request for each node, few rounds, and little that is read in vain.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starling_coordinate::*;
use starling_cql_lite::protocol::error::CqlError;
use starling_message::{Fence, ReplicaFailure};
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::model::{Partition, ReadCommand, ReadTarget};
use starling_storage::packed::PackedRead;
use starling_storage::range_read::{RangeAnswer, RangeRead};
use starling_storage::store::read_partitions;

use crate::layout::{Layout, number};
use crate::reads::{DEADLINE_MS, at, command, partition};

/// A ring with 16 ranges for each node. Each range has three replicas, and reads are at QUORUM.
struct Ring {
    /// The last token of each range, and its first replica. The next nodes by number are its other replicas.
    ranges: BTreeMap<Token, usize>,
    nodes: usize,
    rows: Vec<Partition>,
    /// Nodes that lack every second row, and nodes that refuse all requests.
    stale: BTreeSet<usize>,
    failing: BTreeSet<usize>,
}

#[derive(Debug, Default)]
struct Costs {
    rounds: usize,
    requests: usize,
    rows_sent: usize,
    repairs: usize,
}

fn token(seed: u64, number: usize) -> Token {
    Token::from_key(&[seed.to_be_bytes(), (number as u64).to_be_bytes()].concat())
}

impl Ring {
    fn new(seed: u64, nodes: usize, rows: usize) -> Ring {
        let ranges = (0..16 * nodes).map(|at| (token(!seed, at), at % nodes)).chain([(Token::MAX, 0)]).collect();
        let row =
            |at: usize| Partition { token: token(seed, at), key: Bytes::from(at.to_string()), ..partition(b"k", 1) };
        let mut rows: Vec<Partition> = (0..rows).map(row).collect();
        rows.sort_by_key(|row| row.token);
        Ring { ranges, nodes, rows, stale: BTreeSet::new(), failing: BTreeSet::new() }
    }

    fn plan(&self, mut start: Token, mut window: Window) -> WindowPlan {
        let (all, mut ranges) = (Layout::new(&[30]).replicas(0), Vec::new());
        let requirement = Layout::new(&[3]).for_read(ConsistencyLevel::Quorum);
        for (end, first) in self.ranges.range(Token(start.0 + 1)..) {
            let mut contacts: Vec<Replica> = (0..3).map(|next| all[(first + next) % self.nodes]).collect();
            let Some(end) = window.take((start, *end), &contacts[..2]) else { break };
            let (spares, fence) = (contacts.split_off(2), Fence::default());
            let plan = ReadPlan { contacts, spares, fence, repairs: true, new_requirement: None, live_only: false };
            ranges.push(PlannedRange {
                tokens: (std::mem::replace(&mut start, end), end),
                plan,
                requirement: requirement.clone(),
            });
        }
        WindowPlan {
            ranges,
            fence: Fence::default(),
            answers: window.answers,
            speculation: (Default::default(), 100),
            deadline_ms: DEADLINE_MS,
        }
    }

    /// Answers as the store does: range by range, until a limit is reached.
    fn answer(&self, node: usize, read: &RangeRead, costs: &mut Costs) -> ReplicaResponse {
        let (mut parts, mut count) = (Vec::<PackedRead>::new(), 0);
        for &(start, end) in &read.ranges {
            let within = self.rows[self.rows.partition_point(|row| row.token <= start)..]
                .iter()
                .take_while(|row| row.token <= end);
            let held = within
                .filter(|row| !self.stale.contains(&node) || row.token.0 % 2 == 0)
                .take(read.command.row_limit as usize + 1);
            let command =
                ReadCommand { target: ReadTarget::TokenRange { start, end }, ..ReadCommand::clone(&read.command) };
            let result = read_partitions(&command, &held.cloned().collect::<Vec<_>>());
            count += result.partitions.len();
            parts.push(PackedRead::decode(&result.encode(), Default::default()).unwrap());
            if count >= read.command.row_limit as usize {
                break;
            }
        }
        costs.rows_sent += count;
        ReplicaResponse::Ranges(RangeAnswer { ranges_read: parts.len(), parts, path: None })
    }

    fn round(&self, command: ReadCommand, plan: WindowPlan, costs: &mut Costs) -> Result<RangeOutcome, CqlError> {
        let (mut orders, mut latencies) = (Vec::new(), Latencies::default());
        let mut read = RangeCoordination::start(command, plan, at(0), &mut orders);
        assert_eq!(
            orders.iter().map(|order| order.to).collect::<BTreeSet<_>>().len(),
            orders.len(),
            "one request for each node"
        );
        let mut outcome = None;
        while !orders.is_empty() {
            let Order { to, leg, work, .. } = orders.remove(0);
            let answer = match work {
                _ if self.failing.contains(&number(to)) => ReplicaResponse::Failed(ReplicaFailure::Storage),
                Work::ReadRanges(read) => self.answer(number(to), &read, costs),
                _ => ReplicaResponse::Applied,
            };
            *if matches!(answer, ReplicaResponse::Applied) { &mut costs.repairs } else { &mut costs.requests } += 1;
            outcome = outcome.or_else(|| read.on_answer(at(1), (leg, to), answer, &mut latencies, &mut orders));
        }
        outcome.expect("all requests are answered")
    }

    /// Reads the first `wanted` rows, and checks them. Without `wanted`, reads all rows in commands of 500.
    fn scan(&self, wanted: Option<usize>) -> Result<Costs, CqlError> {
        let (mut widening, mut costs, mut start, mut found) =
            (Widening::default(), Costs::default(), Token::MIN, Vec::new());
        while start < Token::MAX && wanted.is_none_or(|wanted| found.len() < wanted) {
            let row_limit = wanted.map_or(500, |wanted| (wanted - found.len()) as u32);
            let command = ReadCommand { row_limit, ..command(ReadTarget::TokenRange { start, end: Token::MAX }) };
            let (plan, limits) = (
                self.plan(start, widening.window(&command, false, wanted.is_none())),
                (row_limit, command.size_limit_bytes),
            );
            let outcome = self.round(command, plan, &mut costs)?;
            let rows = outcome.found.unwrap();
            widening.note((start, outcome.covered_to), limits, &rows);
            start = rows.result.truncated_at.as_ref().map_or(outcome.covered_to, |end| end.token);
            found.extend(rows.into_result().partitions);
            costs.rounds += 1;
        }
        let count = wanted.unwrap_or(usize::MAX);
        assert!(found.iter().take(count).eq(self.rows.iter().take(count)));
        Ok(costs)
    }
}

#[test]
fn a_small_table_takes_at_most_three_rounds_on_any_number_of_nodes() {
    for (seed, nodes) in (0..30).flat_map(|seed| [(seed, 3), (seed, 12), (seed, 30)]) {
        for (rows, wanted) in [(0, 5_000), (1, 5_000), (1, 1), (9, 10), (100, 5_000), (300, 100), (2_000, 5_000)] {
            let costs = Ring::new(seed, nodes, rows).scan(Some(wanted)).unwrap();
            assert!(
                costs.rounds <= 3 && costs.requests <= 2 * nodes + 2,
                "{nodes} nodes, {rows} rows, seed {seed}: {costs:?}"
            );
        }
    }
}

#[test]
fn a_small_limit_on_a_full_table_asks_few_nodes() {
    for seed in 0..5 {
        let costs = Ring::new(seed, 30, 40_000).scan(Some(10)).unwrap();
        assert!(costs.requests <= 8 && costs.rows_sent <= 80, "seed {seed}: {costs:?}");
    }
}

#[test]
fn an_aggregate_keeps_many_nodes_busy_and_reads_little_twice() {
    for (nodes, rounds_max) in [(3, 80), (30, 25)] {
        let costs = Ring::new(1, nodes, 30_000).scan(None).unwrap();
        assert!(costs.rounds <= rounds_max && costs.rows_sent <= 2 * 30_000 * 5 / 4, "{nodes} nodes: {costs:?}");
    }
}

#[test]
fn each_range_is_repaired_and_goes_round_a_failed_replica_by_itself() {
    let ring = Ring { stale: [1].into(), failing: [5].into(), ..Ring::new(2, 12, 3_000) };
    for wanted in [Some(7), Some(1_000), None] {
        let costs = ring.scan(wanted).unwrap();
        assert!(costs.repairs > 0 || wanted == Some(7), "{costs:?}");
    }
}

#[test]
fn a_range_that_fails_matters_only_if_the_page_needs_it() {
    let mut ring = Ring::new(3, 12, 600);
    // The ranges with both of these replicas fail. The first range has neither.
    let first = ring.ranges.values().next().unwrap() + 6;
    ring.failing = [first % 12, (first + 1) % 12].into();
    let has_failed = |first: &usize| (0..3).filter(|next| ring.failing.contains(&((first + next) % 12))).count() == 2;
    let (readable, _) = ring.ranges.iter().take_while(|(_, first)| !has_failed(first)).last().unwrap();
    let rows = ring.rows.partition_point(|row| row.token <= *readable);
    assert!(rows > 0 && ring.scan(Some(rows)).is_ok());
    assert!(matches!(ring.scan(Some(rows + 1)), Err(CqlError::ReadFailure { .. })));
}
