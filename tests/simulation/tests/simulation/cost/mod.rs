//! The same changes must cost about the same in a table and in one ten times as large. Only the scrub may read everything.
//! `--no-capture` shows all counts.
#![allow(clippy::print_stdout)]

mod cases;

use std::collections::BTreeSet;

use starling_simulation::cost::{Amount, Costs, Payer};
use starling_simulation::transactions::{Layout, Script};
use xxhash_rust::xxh3::xxh3_64;

use crate::transactions::cql;

/// The rows of the two tables.
const ROWS: [usize; 2] = [300, 3_000];
/// Number of rows that change. They are spread evenly over the table.
const CHANGES: usize = 30;
/// The time from one change to the next, and for the jobs to finish, in simulated milliseconds.
const CHANGE_MS: u64 = 100;
const SETTLE_MS: u64 = 60_000;
/// The large table may cost half as much again as the small table, and this much more.
const SLACK: Amount = Amount { count: 300, bytes: 30_000 };

/// One use of the database. In its statements, `$k` is the number of a row, `$new` a number that no row has yet, `$text` a text of
/// 4 kB, and `$vector` a vector that depends on the statement.
#[derive(Clone, Copy)]
struct Case {
    schema: &'static [&'static str],
    /// The statements that load a row.
    load: &'static [&'static str],
    /// The statements that change or read a row.
    change: &'static [&'static str],
}

fn statement(template: &str, row: usize) -> String {
    let vector = xxh3_64(format!("{template}{row}").as_bytes()).to_be_bytes();
    let text = template.replace("$k", &row.to_string()).replace("$new", &(1_000_000 + row).to_string());
    text.replace("$vector", &format!("{vector:?}")).replace("$text", &format!("'{}'", "x".repeat(4_000)))
}

/// Sends statements at once, and waits for their success.
fn run(script: &mut Script, statements: impl IntoIterator<Item = String>) {
    let sent = Vec::from_iter(statements.into_iter().map(|text| (script.begin(0, cql(&text)), text)));
    for (ticket, text) in sent {
        let reply = script.reply(ticket);
        assert!(reply.is_success(), "{text:.200}: {reply:?}");
    }
}

impl Case {
    fn costs(self, rows: usize) -> Costs {
        let mut script = Script::metered(Layout { purges: true, has_hints: true, ..Layout::of(3) });
        self.schema.iter().for_each(|text| run(&mut script, [statement(text, 0)]));
        script.run_for(5_000);
        for first in (0..rows).step_by(50) {
            for template in self.load {
                run(&mut script, (first..first + 50).map(|row| statement(template, row)));
            }
        }
        // The first read may have to fill a cache.
        let reads = self.change.iter().filter(|text| text.starts_with("SELECT"));
        for node in 0..3 {
            reads.clone().for_each(|text| assert!(script.ask(node, cql(&statement(text, 0))).is_success(), "{text}"));
        }
        script.run_for(SETTLE_MS);
        script.take_costs();
        for row in (0..rows).step_by(rows / CHANGES) {
            self.change.iter().for_each(|template| run(&mut script, [statement(template, row)]));
            script.run_for(CHANGE_MS);
        }
        script.run_for(SETTLE_MS);
        script.take_costs()
    }

    fn check(self) {
        let [small, large] = ROWS.map(|rows| self.costs(rows));
        assert_eq!(
            large.keys().any(|(payer, _)| *payer == Payer::Requests),
            !self.change.is_empty(),
            "requests are counted"
        );
        let mut growing = BTreeSet::new();
        for (&(payer, activity), large) in large.iter().filter(|((payer, _), _)| *payer != Payer::Scrub) {
            let small = small.get(&(payer, activity)).copied().unwrap_or_default();
            let grows =
                large.count > small.count * 3 / 2 + SLACK.count || large.bytes > small.bytes * 3 / 2 + SLACK.bytes;
            let (work, verdict) = (format!("{payer:?}, {activity:?}"), if grows { "  GROWS" } else { "" });
            println!(
                "{work:22}{:7} ->{:7}, in bytes {:9} ->{:9}{verdict}",
                small.count, large.count, small.bytes, large.bytes
            );
            growing.extend(grows.then_some(payer));
        }
        assert_eq!(growing, BTreeSet::new(), "the payers whose costs grow with the table");
    }
}
