//! Many clients on few partitions: whether they make progress, and whether their answers are right.

mod checked_reads;
mod goals;
mod overload;
mod progress;
mod shared_rounds;

use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel::Serial;
use starling_simulation::transactions::{Layout, Reply, Request, Script, Ticket, Treatment};

use super::cql;

/// Three nodes, whose messages take so many milliseconds there and back. `sim.t` is transactional, and `sim.plain` is not. Both have
/// the rows `0..keys`, with `n = 0`.
fn cluster(round_trip_ms: u64, keys: usize) -> Script {
    let mut script = with_rows(Script::new(Layout::of(3)), keys);
    script.intercept(move |_| Treatment::Delay(500 * round_trip_ms));
    script.run_for(500);
    script
}

fn with_rows(mut script: Script, keys: usize) -> Script {
    for (table, options) in [("t", "WITH transactional_mode = 'full'"), ("plain", "")] {
        let create = format!("CREATE TABLE sim.{table} (k int PRIMARY KEY, n bigint, l list<bigint>) {options}");
        let inserts = (0..keys).map(|key| format!("INSERT INTO sim.{table} (k, n) VALUES ({key}, 0) IF NOT EXISTS"));
        for text in std::iter::once(create).chain(inserts) {
            let reply = script.ask(0, cql(&text));
            assert!(reply.is_success(), "{text}: {reply:?}");
        }
    }
    script
}

fn list(keys: &[usize]) -> String {
    Vec::from_iter(keys.iter().map(usize::to_string)).join(", ")
}

/// A transaction that reads rows.
fn audit(keys: &[usize]) -> Request {
    cql(&format!("BEGIN TRANSACTION SELECT n FROM sim.t WHERE k IN ({}); COMMIT TRANSACTION", list(keys)))
}

/// A transaction that adds 1 to rows.
fn add(keys: &[usize]) -> Request {
    cql(&format!("BEGIN TRANSACTION UPDATE sim.t SET n += 1 WHERE k IN ({}); COMMIT TRANSACTION", list(keys)))
}

/// Likewise, after it has tested the row `tested`.
fn add_if(tested: usize, keys: &[usize]) -> Request {
    cql(&format!(
        "BEGIN TRANSACTION LET a = (SELECT n FROM sim.t WHERE k = {tested}); \
         IF a.n >= 0 THEN UPDATE sim.t SET n += 1 WHERE k IN ({}); END IF COMMIT TRANSACTION",
        list(keys)
    ))
}

fn read_serially(key: usize) -> Request {
    cql(&format!("SELECT n FROM sim.plain WHERE k = {key}")).at(Serial)
}

/// The numbers in a cell of the first row.
fn cell(reply: &Reply, column: &str) -> Vec<i64> {
    let Reply::Rows(rows) = reply else { panic!("{reply:?}") };
    rows[0][column].clone()
}

/// Clients that each send their next request as soon as they have an answer. They are spread over the first three nodes.
#[derive(Default)]
struct Crowd(Vec<Option<Ticket>>);

/// The answers that a [`Crowd`] has got in some time.
struct Tally {
    /// The successes of each client.
    done: Vec<u64>,
    /// Errors that say that nothing was done, because of overload.
    refused: u64,
    /// All other errors.
    failures: Vec<Reply>,
    ms: u64,
}

impl Tally {
    /// Successes per second.
    fn rate(&self) -> f64 {
        self.done.iter().sum::<u64>() as f64 * 1e3 / self.ms as f64
    }
}

impl Crowd {
    /// Runs so many clients for so many milliseconds. `next` makes a client's next request, given the reply to its last.
    fn run(
        &mut self,
        script: &mut Script,
        (clients, ms): (usize, u64),
        mut next: impl FnMut(usize, Option<Reply>) -> Request,
    ) -> Tally {
        self.0.resize(clients, None);
        let mut tally = Tally { done: vec![0; clients], refused: 0, failures: Vec::new(), ms };
        let until_us = script.now_us() + 1_000 * ms.cast_signed();
        while script.now_us() < until_us {
            for (client, ticket) in self.0.iter_mut().enumerate() {
                let reply = ticket.and_then(|ticket| script.poll(ticket));
                match &reply {
                    None if ticket.is_some() => continue,
                    None => {}
                    Some(reply) if reply.is_success() => tally.done[client] += 1,
                    Some(Reply::Error(CqlError::Overloaded(_))) => tally.refused += 1,
                    Some(reply) => tally.failures.push(reply.clone()),
                }
                *ticket = Some(script.begin(client % 3, next(client, reply)));
            }
            script.run_for(1);
        }
        tally
    }

    /// Waits for the requests in flight, and returns their replies.
    fn finish(&mut self, script: &mut Script) -> Vec<Reply> {
        self.0.drain(..).flatten().map(|ticket| script.reply(ticket)).collect()
    }
}

/// The answers of so many clients in so many milliseconds.
fn measure(script: &mut Script, load: (usize, u64), mut next: impl FnMut(usize) -> Request) -> Tally {
    let mut crowd = Crowd::default();
    let tally = crowd.run(script, load, |client, _| next(client));
    crowd.finish(script);
    tally
}
