//! Porcupine, a linearizability checker, judges the transactions of five nodes that are killed, frozen and cut off, while one of them joins.

use std::fs::File;
use std::io::Write;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::Quorum;

use super::draw::Draw;
use super::links::{CUT, Wired};
use super::rounds;
use crate::applications::installed_for_soak;
use crate::harness::namespace::within_network;
use crate::harness::wait_until;
use crate::log::client::{Client, Failure};

const NODES: usize = 5;
const CLIENTS: usize = 10;
/// The transactions take turns among so many groups of four registers. Each group gets about `GROUP_LENGTH` transactions, which keeps the
/// checker's search short. In every second period, all clients use one group at a time.
const OPEN_GROUPS: u64 = 4;
const GROUP_LENGTH: u64 = 200;
/// A transaction with a request id is sent at most so many times.
const ATTEMPTS_MAX: usize = 20;
const CLIENT_TIMEOUT: Duration = Duration::from_secs(4);
const SCHEMA: [&str; 3] = [
    "CREATE KEYSPACE IF NOT EXISTS ks WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}",
    "CREATE TABLE IF NOT EXISTS ks.t0 (k bigint PRIMARY KEY, v bigint) WITH transactional_mode = 'full'",
    "CREATE TABLE IF NOT EXISTS ks.t1 (k bigint PRIMARY KEY, v bigint) WITH transactional_mode = 'mixed_reads'",
];

/// A statement, and its description for porcupine/main.go.
fn drawn(draw: &mut Draw, number: u64) -> (String, Value) {
    let period = number / (GROUP_LENGTH * OPEN_GROUPS);
    let is_hot = period % 2 == 1;
    let place_in_period = if is_hot { number / GROUP_LENGTH % OPEN_GROUPS } else { draw.below(OPEN_GROUPS) };
    let group = period * OPEN_GROUPS + place_in_period;
    let mut keys = [0, 1, 2, 3];
    (1..4).for_each(|last| keys.swap(last, draw.below(last as u64 + 1) as usize));
    let place = |at: usize| (keys[at] % 2, group * 4 + keys[at]);
    let reads = |count: usize| {
        let named = |at| format!("LET r{at} = (SELECT v FROM ks.t{} WHERE k = {});", place(at).0, place(at).1);
        let selected = Vec::from_iter((0..count).map(|at| format!("r{at}.v")));
        format!("{} SELECT {};", String::from_iter((0..count).map(named)), selected.join(", "))
    };
    let write =
        |at: usize, value: &str| format!("UPDATE ks.t{} SET v = {value} WHERE k = {};", place(at).0, place(at).1);
    let (own, threshold) = (number.to_string(), number.saturating_sub(draw.below(40)));
    let (kind, body) = match draw.below(8) {
        0 | 1 => ("audit", reads(4)),
        2..5 => ("swap", [reads(2), write(0, "r1.v"), write(1, "r0.v")].concat()),
        5 => ("set", [write(0, &own), write(1, &own)].concat()),
        _ => {
            ("guarded", format!("{} IF r0.v > {threshold} THEN {} {} END IF", reads(1), write(1, &own), write(2, &own)))
        }
    };
    let described = json!({ "group": group, "kind": kind, "keys": keys, "number": number, "threshold": threshold });
    (format!("BEGIN TRANSACTION {body} COMMIT TRANSACTION"), described)
}

struct Load {
    addresses: Vec<Ipv4Addr>,
    began: Instant,
    next_number: AtomicU64,
    answered: AtomicU64,
    is_over: AtomicBool,
}

impl Load {
    /// Sends transactions until the test is over. Returns those that were not refused.
    fn run_client(&self, mut draw: Draw) -> Vec<Value> {
        let (mut history, mut client) = (Vec::new(), None);
        while !self.is_over.load(Relaxed) {
            let number = self.next_number.fetch_add(1, Relaxed);
            let (statement, mut entry) = drawn(&mut draw, number);
            entry["began"] = (self.began.elapsed().as_micros() as u64).into();
            let mut may_have_run = false;
            // Each attempt has the request id, but only half of the transactions are retried.
            for _ in 0..if number.is_multiple_of(2) { ATTEMPTS_MAX } else { 1 } {
                let open =
                    |draw: &mut Draw| Client::open(self.addresses[draw.below(NODES as u64) as usize], CLIENT_TIMEOUT);
                let Some(mut connected) = client.take().or_else(|| (0..50).find_map(|_| open(&mut draw).ok())) else {
                    continue;
                };
                connected.set_request_id(number.into());
                match connected.query(&statement, Quorum) {
                    Ok(rows) => {
                        let value = |cell: &Option<bytes::Bytes>| {
                            cell.as_deref().map_or(0, |bytes| i64::from_be_bytes(bytes.try_into().unwrap()))
                        };
                        entry["seen"] = rows.iter().flatten().map(value).collect();
                        entry["ended"] = (self.began.elapsed().as_micros() as u64).into();
                        self.answered.fetch_add(1, Relaxed);
                        (may_have_run, client) = (true, (draw.below(50) > 0).then_some(connected));
                        break;
                    }
                    Err(Failure::Error(CqlError::Unavailable { .. } | CqlError::Overloaded(_))) => {}
                    Err(Failure::Error(error)) if !(0x1000..0x2000).contains(&error.code()) => {
                        panic!("{statement}: {error}")
                    }
                    Err(_) => may_have_run |= entry["kind"] != "audit",
                }
                thread::sleep(Duration::from_millis(100));
            }
            history.extend(may_have_run.then_some(entry));
        }
        history
    }

    fn await_answers(&self, count: u64) {
        let wanted = self.answered.load(Relaxed) + count;
        wait_until("transactions are answered", || self.answered.load(Relaxed) >= wanted);
    }
}

/// One fault, which lasts a few seconds.
fn strike(wired: &mut Wired, draw: &mut Draw, round: usize) {
    let members = wired.cluster.nodes().len();
    let (victim, pause) = (draw.below(members as u64) as usize, Duration::from_millis(500 + draw.below(6_000)));
    match round % 4 {
        0 => {
            wired.cluster.node(victim).kill();
            thread::sleep(pause);
            wired.cluster.node(victim).start();
        }
        1 => {
            wired.cluster.node(victim).pause();
            thread::sleep(pause);
            wired.cluster.node(victim).resume();
        }
        kind => {
            // One or two nodes are cut off from the others.
            let is_apart = |node: usize| node == victim || kind == 3 && node == (victim + 1) % members;
            for (from, to) in (0..members).flat_map(|from| (0..members).map(move |to| (from, to))) {
                if is_apart(from) != is_apart(to) {
                    wired.relay.set(from, to, CUT);
                }
            }
            thread::sleep(pause);
            wired.relay.heal();
        }
    }
}

/// Ends the clients also if the test fails.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn porcupine_accepts_the_history() {
    let Some(checker) = installed_for_soak("serializable", "TEST_PORCUPINE") else { return };
    within_network("faults::serializable::porcupine_accepts_the_history", || {
        let (mut draw, rounds) = (Draw::of(90), rounds(40, 40));
        let mut wired = Wired::with_room("serializable", NODES - 1, NODES, &mut draw);
        let mut client = Client::connect(wired.cluster.address(0));
        SCHEMA.iter().for_each(|statement| wait_until(statement, || client.query(statement, Quorum).is_ok()));
        let addresses = (0..NODES).map(|node| wired.cluster.address(node)).collect();
        let load =
            Load { addresses, began: Instant::now(), next_number: 1.into(), answered: 0.into(), is_over: false.into() };
        let history: Vec<Value> = thread::scope(|scope| {
            let (load, ending) = (&load, Ending(&load.is_over));
            let clients =
                Vec::from_iter((0..CLIENTS as u64).map(|seed| scope.spawn(move || load.run_client(Draw::of(seed)))));
            for round in 0..rounds {
                if round == rounds / 2 {
                    wired.add_node();
                }
                strike(&mut wired, &mut draw, round);
                (0..5).for_each(|_| load.await_answers(500));
            }
            drop(ending);
            clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
        });
        println!(
            "{} transactions have an unknown outcome",
            history.iter().filter(|entry| entry["ended"].is_null()).count()
        );
        let accepts = |history: &[Value]| {
            let path = wired.cluster.folder().join("history.jsonl");
            let lines = String::from_iter(history.iter().map(|entry| format!("{entry}\n")));
            File::create(&path).unwrap().write_all(lines.as_bytes()).unwrap();
            Command::new(&checker).stdin(File::open(path).unwrap()).status().unwrap().success()
        };
        assert!(accepts(&history), "the history is not strictly serializable");
        let mut wrong = history;
        wrong.iter_mut().find(|entry| entry["kind"] == "audit").unwrap()["seen"][0] = (-1).into();
        assert!(!accepts(&wrong), "the checker has to notice a value that nobody wrote");
    });
}
