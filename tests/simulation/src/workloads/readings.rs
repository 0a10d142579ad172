//! A time series in time windows. Most rows are new and have the usual TTL. Others are late, deleted, overwritten, or have another TTL.
//!
//! A read at QUORUM shows each row until it expires, and never a value that an acknowledged write has replaced.

use std::collections::BTreeMap;

use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel::Quorum;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::oracle::Outcome;
use crate::platform::EPOCH_US;
use crate::random::Random;
use crate::shape::Shape;
use crate::world::{Phase, World};

const SENSORS: u64 = 2;
const WINDOWS: &str = "compaction = {'class': 'TimeWindowCompactionStrategy', 'compaction_window_unit': 'MINUTES'}";
/// Good clocks differ by less than this, in seconds.
const SKEW_S: i64 = 5;

/// A sensor, and a time in milliseconds.
type Key = (i64, i64);

#[derive(Clone, Copy, Debug)]
struct Write {
    /// It is also the written value, and the time of the request.
    timestamp: i64,
    /// `None` is a deletion, and 0 means no TTL.
    ttl_s: Option<i64>,
    outcome: Outcome,
}

enum Task {
    Writing(Key, usize),
    /// The timestamp of the last acknowledged write to each row that the read covers.
    Reading(BTreeMap<Key, i64>),
    Altering,
}

pub(super) struct Readings {
    ttl_s: i64,
    is_descending: bool,
    has_windows: bool,
    rows: BTreeMap<Key, Vec<Write>>,
    tasks: BTreeMap<usize, Task>,
    is_checked: bool,
}

impl Readings {
    pub fn drawn(random: &mut Random, _: &mut Shape) -> (Box<dyn Workload>, usize) {
        let (ttl_s, is_descending, has_windows) = (random.pick(&[10, 30, 35]), random.one_in(2), !random.one_in(4));
        (
            Box::new(Readings {
                ttl_s,
                is_descending,
                has_windows,
                rows: BTreeMap::new(),
                tasks: BTreeMap::new(),
                is_checked: false,
            }),
            1,
        )
    }

    fn draw_write(&mut self, world: &mut World) -> (Task, String) {
        let timestamp = world.next_timestamp();
        let late_s = world.random.pick(&[1, 1, 1, 8, 60]);
        let (sensor, at) = (
            world.random.below(SENSORS) as i64,
            (timestamp / 2_000_000 - world.random.below(late_s) as i64 / 2) * 2_000,
        );
        let ttl_s = if world.random.one_in(4) {
            world.random.pick(&[None, Some(0), Some(0), Some(2), Some(600)])
        } else {
            Some(self.ttl_s)
        };
        let writes = self.rows.entry((sensor, at)).or_default();
        writes.push(Write { timestamp, ttl_s, outcome: Outcome::Unknown });
        let text = match ttl_s {
            Some(ttl_s) => format!(
                "INSERT INTO sim.readings (s, at, v) VALUES ({sensor}, {at}, {timestamp}) USING TIMESTAMP {timestamp} AND TTL {ttl_s}"
            ),
            None => format!("DELETE FROM sim.readings USING TIMESTAMP {timestamp} WHERE s = {sensor} AND at = {at}"),
        };
        (Task::Writing((sensor, at), writes.len() - 1), text)
    }

    fn read(&self, clause: &str, is_covered: impl Fn(&Key) -> bool) -> (Task, String) {
        let floors = self.rows.iter().filter(|(key, _)| is_covered(key)).filter_map(|(key, writes)| {
            Some((*key, writes.iter().rfind(|write| write.outcome == Outcome::Acknowledged)?.timestamp))
        });
        (Task::Reading(floors.collect()), format!("SELECT s, at, v FROM sim.readings {clause}"))
    }

    fn draw(&mut self, world: &mut World) -> (Task, String) {
        let known = self.rows.keys().nth(world.random.below(self.rows.len() as u64 + 1) as usize).copied();
        match (world.random.below(20), known) {
            _ if world.phase == Phase::Final => self.read("", |_| true),
            (0, _) if !self.has_windows => (Task::Altering, format!("ALTER TABLE sim.readings WITH {WINDOWS}")),
            (0, _) => self.read("", |_| true),
            (1 | 2, Some((sensor, at))) => {
                self.read(&format!("WHERE s = {sensor} AND at = {at}"), |key| *key == (sensor, at))
            }
            (3 | 4, Some((sensor, at))) => {
                let clause =
                    format!("WHERE s = {sensor} AND at > {at} ORDER BY at {}", world.random.pick(&["ASC", "DESC"]));
                self.read(&clause, |key| key.0 == sensor && key.1 > at)
            }
            _ => self.draw_write(world),
        }
    }

    /// `latest_us` is the latest time that a clock may have shown, less the earliest error of a clock at a write.
    fn problem(&self, floors: &BTreeMap<Key, i64>, found: &BTreeMap<Key, i64>, latest_us: i64) -> Option<String> {
        floors.keys().chain(found.keys()).find_map(|key| {
            let (floor, writes) =
                (floors.get(key).copied().unwrap_or(0), self.rows.get(key).map_or(&[][..], Vec::as_slice));
            let mut possible =
                writes.iter().filter(|write| write.timestamp >= floor && write.outcome != Outcome::Refused);
            let is_right = possible.any(|write| match (found.get(key), write.ttl_s) {
                (Some(value), ttl_s) => *value == write.timestamp && ttl_s.is_some(),
                (None, ttl_s) => {
                    ttl_s.is_none_or(|ttl_s| ttl_s > 0 && write.timestamp + ttl_s * 1_000_000 <= latest_us)
                }
            });
            (!is_right).then(|| format!("sim.readings has {:?} at {key:?}, after {writes:?}", found.get(key)))
        })
    }
}

impl Workload for Readings {
    fn feature(&self) -> Feature {
        Feature::TimeWindows
    }

    fn setup(&self, shape: &Shape) -> Vec<String> {
        let grace_s = (i64::from(clients::GC_GRACE_S) + shape.clock_lead_s()).min(i32::MAX.into());
        let order = if self.is_descending { "DESC" } else { "ASC" };
        let windows = if self.has_windows { format!(" AND {WINDOWS}") } else { String::new() };
        vec![format!(
            "CREATE TABLE sim.readings (s bigint, at timestamp, v bigint, PRIMARY KEY (s, at)) \
             WITH CLUSTERING ORDER BY (at {order}) AND gc_grace_seconds = {grace_s}{windows}"
        )]
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let is_active = world.phase == Phase::Faults || world.phase == Phase::Final && !self.is_checked;
        let Some(node) = world.pick_node(client).filter(|_| is_active && !world.skips_operation()) else {
            return world.idle(client);
        };
        let (task, text) = self.draw(world);
        let operation =
            if matches!(task, Task::Altering) { ClientOperation::Administering } else { ClientOperation::Plain };
        self.tasks.insert(client, task);
        let parameters = Parameters::new(Quorum, BoundValues::NONE);
        world.send_statement(client, node, operation, ClientRequest::Query { text, parameters });
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        world.think(client);
        match self.tasks.remove(&client).zip(response) {
            Some((Task::Writing(key, index), response)) => {
                self.rows.entry(key).or_default()[index].outcome = clients::write_outcome(response)
            }
            Some((Task::Altering, response)) => self.has_windows |= !matches!(response, ClientResponse::Error(_)),
            Some((Task::Reading(floors), ClientResponse::Rows { page, .. })) => {
                let number = |cell: &Option<bytes::Bytes>| {
                    cell.as_deref().and_then(<[u8]>::first_chunk).map_or(0, |bytes| i64::from_be_bytes(*bytes))
                };
                let found: BTreeMap<Key, i64> =
                    page.rows().map(|row| ((number(&row[0]), number(&row[1])), number(&row[2]))).collect();
                let error_s = SKEW_S + world.shape.mix.as_ref().map_or(0, |mix| mix.clock_error_s.abs());
                let problem = self.problem(&floors, &found, EPOCH_US + world.now() as i64 + error_s * 1_000_000);
                let repeated = (found.len() < page.rows().count()).then(|| "sim.readings shows a row twice".to_owned());
                problem.or(repeated).into_iter().for_each(|problem| world.violation(problem));
                self.is_checked |= world.phase == Phase::Final;
            }
            _ => {}
        }
    }

    fn is_done(&self, _: &World) -> bool {
        self.is_checked
    }
}
