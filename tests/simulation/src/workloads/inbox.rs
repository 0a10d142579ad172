//! Rows that writers move within two views and an index, and never out of the queried range. Each answer of one page must have each
//! row exactly once.

use std::collections::{BTreeMap, BTreeSet};

use starling_assembly::client::{ClientRequest, ClientResponse};
use starling_query::plan::Page;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::oracle::Outcome;
use crate::random::Random;
use crate::shape::Shape;
use crate::world::{Event, Phase, World};

const CHATS: u64 = 5;
/// The values of `last`.
const PLACES: u64 = 8;

/// The form that an answer must have, besides having each row once.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Descending,
    Ascending,
    Unordered,
    Count,
}

const QUERIES: [(&str, Form); 9] = [
    ("chat, last FROM sim.inbox WHERE u = 1", Form::Descending),
    ("chat, last FROM sim.inbox WHERE u = 1 LIMIT 5", Form::Descending),
    ("chat, last FROM sim.inbox WHERE u = 1 ORDER BY last ASC LIMIT 5", Form::Ascending),
    ("chat, last FROM sim.inbox PER PARTITION LIMIT 5", Form::Descending),
    ("chat, last FROM sim.inbox WHERE u = 1 GROUP BY last, chat", Form::Descending),
    ("chat, last FROM sim.chats_by_last WHERE last IN (0, 1, 2, 3, 4, 5, 6, 7)", Form::Ascending),
    ("chat, last FROM sim.chats_by_last WHERE v = 1 ALLOW FILTERING", Form::Unordered),
    ("count(*) FROM sim.chats_by_last", Form::Count),
    ("chat, last FROM sim.chats WHERE last >= 0", Form::Unordered),
];

enum Task {
    Moving(u8),
    /// A query, and the chats that existed when it began.
    Reading((&'static str, Form), BTreeSet<u8>),
}

#[derive(Default)]
pub(super) struct Inbox {
    existing: BTreeSet<u8>,
    tasks: BTreeMap<usize, Task>,
}

impl Inbox {
    pub fn drawn(_: &mut Random, _: &mut Shape) -> (Box<dyn Workload>, usize) {
        (Box::<Inbox>::default(), 2)
    }
}

/// The numbers in an answer, if it is wrong. All numbers fit into their last byte.
fn wrong_rows(page: &Page, form: Form, existing: &BTreeSet<u8>) -> Option<Vec<Vec<u8>>> {
    let rows: Vec<Vec<u8>> =
        page.rows().map(|row| row.iter().filter_map(|cell| cell.as_ref()?.last().copied()).collect()).collect();
    let chats: BTreeSet<u8> = rows.iter().map(|row| row[0]).collect();
    let has_each_once = chats.len() == rows.len() && (chats.is_superset(existing) || page.paging_state.is_some());
    let is_right = match form {
        Form::Descending => has_each_once && rows.is_sorted_by(|a, b| a[1] >= b[1]),
        Form::Ascending => has_each_once && rows.is_sorted_by_key(|row| row[1]),
        Form::Unordered => has_each_once,
        Form::Count => (existing.len()..=CHATS as usize).contains(&rows[0][0].into()),
    };
    (!is_right).then_some(rows)
}

impl Workload for Inbox {
    fn feature(&self) -> Feature {
        Feature::MovingRows
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        let view = |name: &str, key: &str| {
            format!(
                "CREATE MATERIALIZED VIEW IF NOT EXISTS sim.{name} AS SELECT * FROM sim.chats \
                 WHERE u IS NOT NULL AND chat IS NOT NULL AND last IS NOT NULL PRIMARY KEY {key}"
            )
        };
        vec![
            "CREATE TABLE sim.chats (u int, chat int, last int, v int, PRIMARY KEY (chat, u))".into(),
            "CREATE INDEX IF NOT EXISTS ON sim.chats (last) USING 'sai'".into(),
            view("inbox", "(u, last, chat) WITH CLUSTERING ORDER BY (last DESC, chat ASC)"),
            view("chats_by_last", "(last, u, chat)"),
        ]
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let node = world.pick_node(client).filter(|_| world.phase == Phase::Faults && !world.skips_operation());
        let Some(node) = node else { return world.idle(client) };
        let is_read = self.tasks.values().any(|task| matches!(task, Task::Reading(..)));
        let (task, text) = if world.is_first_client(client) {
            let query = world.random.pick(&QUERIES);
            (Task::Reading(query, self.existing.clone()), format!("SELECT {}", query.0))
        } else if is_read {
            let (chat, last) = (world.random.below(CHATS) as u8, world.random.below(PLACES));
            (Task::Moving(chat), format!("UPDATE sim.chats SET last = {last}, v = 1 WHERE u = 1 AND chat = {chat}"))
        } else {
            // Only a write during a query can disturb that query.
            return world.after(2_000, Event::ClientStep { client });
        };
        let mut request = clients::plain(&text);
        if let ClientRequest::Query { parameters, .. } = &mut request {
            parameters.timestamp_us = world.random.one_in(2).then(|| world.next_timestamp());
        }
        self.tasks.insert(client, task);
        world.send_statement(client, node, ClientOperation::Probing, request);
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        let pause_us = world.random.below(if world.is_first_client(client) { 800_000 } else { 200_000 });
        world.after(pause_us, Event::ClientStep { client });
        match (self.tasks.remove(&client), response.map(ClientResponse::without_warnings)) {
            (Some(Task::Moving(chat)), Some(response)) if clients::write_outcome(response) == Outcome::Acknowledged => {
                self.existing.insert(chat);
            }
            (Some(Task::Reading((query, form), existing)), Some(ClientResponse::Rows { page, .. })) => {
                if let Some(rows) = wrong_rows(page, form, &existing) {
                    world.violation(format!("the chats {existing:?} exist, and SELECT {query} returns {rows:?}"));
                }
            }
            _ => {}
        }
    }

    fn is_done(&self, _: &World) -> bool {
        true
    }
}
