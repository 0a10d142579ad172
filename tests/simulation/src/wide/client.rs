//! A client with partitions of its own, which checks every response against a model of them.

use std::collections::VecDeque;

use bytes::Bytes;
use starling_assembly::client::{ClientRequest, ClientResponse, Parameters};
use starling_cql_lite::protocol::error::CqlError;
use starling_planted::Limit;
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel;

use super::check::{Page, Progress};
use super::decode;
use super::effect::ExpiryWindow;
use super::levels::PartitionLevels;
use super::model::{Model, Target, TimeWindow};
use super::multi_read::MultiRead;
use super::reads::Read;
use super::restriction::PartitionSize;
use super::table::Table;
use super::write_generator::{GeneratedWrite, WriteGenerator};
use crate::clients::write_outcome;
use crate::limits::are_usual;
use crate::oracle::Outcome;
use crate::random::Random;
use crate::shape::Shape;

/// Number of partitions in use at a time.
const PARTITIONS: usize = 3;
/// A partition with more open writes than this is put aside until the final reads.
const OPEN_MAX: usize = 8;
/// With more open writes than this, the client prefers reads that resolve them.
const OPEN_MANY: usize = 3;
/// Number of partitions put aside that are read in the end; older ones are dropped.
const LEFT_MAX: usize = 6;
/// Maximum number of pages of a read, far more than there are rows.
const PAGES_MAX: usize = 400;
/// Number of recent timestamps and expiries that later operations refer to.
const RECENT_MAX: usize = 8;
/// Maximum age of these timestamps, in microseconds: far below `gc_grace_seconds`, after which tombstones are purged.
const RECENT_US: i64 = 20_000_000;

/// The latest second that a repair watermark can have reached. It lags every clock at least by the write timeout.
fn stubs_before_s(now_us: i64) -> i64 {
    now_us.div_euclid(1_000_000) - 2
}

/// Maximum error of the servers' wall clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockError {
    /// In microseconds. Servers may determine when cells expire.
    Within(i64),
    /// Unbounded: requests carry the time.
    Unknown,
}

struct Partition {
    number: i32,
    size: PartitionSize,
    levels: &'static PartitionLevels,
    model: Model,
    /// Requests carry the time (`now_in_seconds`); otherwise the coordinator's clock counts.
    is_dated: bool,
    is_heavy: bool,
    recent: VecDeque<i64>,
    expiries: VecDeque<ExpiryWindow>,
    operations_left: u64,
}

enum ModelOperation {
    Nothing,
    Writing {
        partition: usize,
        write: u32,
        write_statement: GeneratedWrite,
        level: ConsistencyLevel,
        dated_s: Option<i64>,
    },
    MultiReading {
        read: MultiRead,
        level: ConsistencyLevel,
        now_s: i64,
    },
    Reading {
        partition: usize,
        read: Read,
        progress: Progress,
        level: ConsistencyLevel,
        dated_s: Option<i64>,
    },
}

/// A client that uses wide partitions.
pub struct ModelClient {
    clock_error: ClockError,
    /// The combinations of consistency levels that hold in this cluster.
    levels: Vec<&'static PartitionLevels>,
    /// By how much most clocks may be ahead, in microseconds.
    clock_lead_us: i64,
    /// Partitions in use; in the end also those put aside.
    partitions: Vec<Partition>,
    left: VecDeque<Partition>,
    next_partition: i32,
    next_write: u32,
    next_value: i64,
    last_timestamp: i64,
    operation: ModelOperation,
    paging_state: Option<Bytes>,
    /// When the request under way was made: true time, in microseconds since 1970.
    began_us: i64,
    /// Number of final reads so far, two per partition: forwards and backwards.
    closing: Option<usize>,
    /// The final read that has begun last.
    attempted: Option<usize>,
    /// No batches, and timestamps that always rise.
    is_plain: bool,
}

impl ModelClient {
    /// A client with this number; no other client uses the same partitions.
    pub fn new(number: i32, shape: &Shape, clock_error: ClockError, random: &mut Random) -> Self {
        let mut client = ModelClient {
            clock_error,
            levels: PartitionLevels::choices(shape),
            clock_lead_us: shape.clock_lead_s() * 1_000_000,
            partitions: Vec::new(),
            left: VecDeque::new(),
            next_partition: number * 1_000_000,
            next_write: 0,
            next_value: 0,
            last_timestamp: 0,
            operation: ModelOperation::Nothing,
            paging_state: None,
            began_us: 0,
            closing: None,
            attempted: None,
            is_plain: false,
        };
        client.partitions = (0..PARTITIONS).map(|_| client.fresh(random)).collect();
        client
    }

    fn fresh(&mut self, random: &mut Random) -> Partition {
        let number = self.next_partition;
        self.next_partition += 1;
        let size = PartitionSize::drawn(random);
        let table = if random.one_in(2) { Table::Ascending } else { Table::Descending };
        Partition {
            number,
            size,
            levels: random.pick(&self.levels),
            model: Model::new(table, size),
            is_dated: self.clock_error == ClockError::Unknown || !random.one_in(4),
            is_heavy: !size.is_large() && random.one_in(25),
            recent: VecDeque::new(),
            expiries: VecDeque::new(),
            operations_left: random.between(50, 800),
        }
    }

    /// Without batches, and with timestamps that always rise, so that no result depends on how ties are resolved.
    pub fn plain(self) -> Self {
        ModelClient { is_plain: true, ..self }
    }

    /// The next request. `now_us`: true time, in microseconds since 1970.
    pub fn next(&mut self, random: &mut Random, now_us: i64) -> ClientRequest {
        self.began_us = now_us;
        if matches!(self.operation, ModelOperation::Reading { .. } | ModelOperation::MultiReading { .. }) {
            return self.request();
        }
        let chosen = random.below(self.partitions.len() as u64) as usize;
        self.replace_if_used_up(chosen, random);
        let open = self.partitions[chosen].model.open().len();
        let wants_certainty = open > OPEN_MANY && random.one_in(2);
        self.operation = if wants_certainty && random.one_in(3) {
            self.clear(chosen, random)
        } else if wants_certainty || random.below(20) < 9 {
            let several = if wants_certainty || !random.one_in(10) { None } else { self.read_several(chosen, random) };
            several.unwrap_or_else(|| self.read(chosen, wants_certainty, random))
        } else {
            self.write(chosen, random)
        };
        self.request()
    }

    /// The next of the final reads, which cover every partition in both directions, at ALL if no disk was lost. `None`:
    /// all are done.
    pub fn next_final_request(&mut self, now_us: i64, has_lost_disk: bool) -> Option<ClientRequest> {
        self.began_us = now_us;
        if self.closing.is_none() {
            self.partitions.extend(self.left.drain(..));
            self.operation = ModelOperation::Nothing;
            self.paging_state = None;
        }
        let mut closing = *self.closing.get_or_insert(0);
        if matches!(self.operation, ModelOperation::Nothing) {
            let level_at = |partition: &Partition| partition.levels.of_end(has_lost_disk);
            while self.partitions.get(closing / 2).is_some_and(|partition| level_at(partition).is_none()) {
                closing += 2;
            }
            self.closing = Some(closing);
            let partition = self.partitions.get(closing / 2)?;
            let level = level_at(partition)?;
            let is_backwards = closing % 2 == 1;
            // With a few rows in each answer, one page of a large partition can need more round trips than fit into the timeout.
            let is_repeated = self.attempted.replace(closing) == Some(closing);
            let page_size =
                (is_backwards || is_repeated && !are_usual(&[Limit::AnswerBytes, Limit::AnswerRows])).then_some(3);
            let read = Read::all(partition.model.table, partition.number, is_backwards, page_size);
            let dated_s = partition.is_dated.then_some(now_us.div_euclid(1_000_000));
            let partition = closing / 2;
            self.operation = ModelOperation::Reading { partition, read, progress: Progress::default(), level, dated_s };
        }
        Some(self.request())
    }

    /// Whether all final reads are done.
    pub fn is_done(&self) -> bool {
        self.closing.is_some_and(|closing| closing >= 2 * self.partitions.len())
    }

    fn replace_if_used_up(&mut self, chosen: usize, random: &mut Random) {
        let partition = &mut self.partitions[chosen];
        partition.operations_left = partition.operations_left.saturating_sub(1);
        if partition.operations_left > 0 && partition.model.open().len() <= OPEN_MAX {
            return;
        }
        let fresh = self.fresh(random);
        let left = std::mem::replace(&mut self.partitions[chosen], fresh);
        self.left.push_back(left);
        if self.left.len() > LEFT_MAX {
            self.left.pop_front();
        }
    }

    fn timestamp(&mut self, chosen: usize, random: &mut Random) -> i64 {
        let partition = &mut self.partitions[chosen];
        let recent = &mut partition.recent;
        recent.retain(|known| *known >= self.began_us - RECENT_US);
        // With server-side expiry the client could not predict how a tie is resolved.
        if partition.is_dated && !self.is_plain && !recent.is_empty() && random.one_in(8) {
            let known = recent[random.below(recent.len() as u64) as usize];
            return known + [0, 0, 1, -1][random.below(4) as usize];
        }
        // In steps of two: assigning a collection also writes a tombstone with the timestamp less one.
        self.last_timestamp = self.began_us.max(self.last_timestamp + 2);
        recent.push_back(self.last_timestamp);
        if recent.len() > RECENT_MAX {
            recent.pop_front();
        }
        self.last_timestamp
    }

    fn write(&mut self, chosen: usize, random: &mut Random) -> ModelOperation {
        self.draw_write(chosen, random, |generator| {
            let is_stamped = generator.random.one_in(2);
            generator.draw(is_stamped)
        })
    }

    /// Deletes the whole partition, which resolves its open writes.
    fn clear(&mut self, chosen: usize, random: &mut Random) -> ModelOperation {
        self.partitions[chosen].recent.clear();
        self.draw_write(chosen, random, |generator| generator.delete_all())
    }

    fn draw_write(
        &mut self,
        chosen: usize,
        random: &mut Random,
        draw: impl FnOnce(&mut WriteGenerator<'_>) -> GeneratedWrite,
    ) -> ModelOperation {
        let timestamp = self.timestamp(chosen, random);
        self.next_write += 1;
        let partition = &self.partitions[chosen];
        let now_s = self.began_us.div_euclid(1_000_000);
        let level = partition.levels.of_write(random);
        let mut generator = WriteGenerator {
            table: partition.model.table,
            partition: partition.number,
            size: partition.size,
            random,
            timestamp,
            write: self.next_write,
            next_value: &mut self.next_value,
            is_heavy: partition.is_heavy,
            is_plain: self.is_plain,
        };
        let write_statement = draw(&mut generator);
        let dated_s = partition.is_dated.then_some(now_s);
        ModelOperation::Writing { partition: chosen, write: self.next_write, write_statement, level, dated_s }
    }

    fn read(&mut self, chosen: usize, settles: bool, random: &mut Random) -> ModelOperation {
        let oldest_s = (self.began_us - RECENT_US).div_euclid(1_000_000);
        let partition = &mut self.partitions[chosen];
        partition.expiries.retain(|expiry| expiry.earliest_s >= oldest_s);
        let (table, number) = (partition.model.table, partition.number);
        let (level, read) = if settles {
            let page_size = random.one_in(2).then(|| random.between(1, 6) as u32);
            let read = Read::all(table, number, random.one_in(2), page_size);
            (partition.levels.of_settling_read(random), read)
        } else {
            (partition.levels.of_read(random), Read::drawn(table, number, partition.size, self.next_value, random))
        };
        let dated_s = partition.is_dated.then(|| {
            let now_s = self.began_us.div_euclid(1_000_000);
            let expiries = &partition.expiries;
            if !expiries.is_empty() && random.one_in(4) {
                // The last second before an expiry, or the first one after it.
                let expiry = expiries[random.below(expiries.len() as u64) as usize];
                return expiry.latest_s - random.below(2) as i64;
            }
            now_s
        });
        ModelOperation::Reading { partition: chosen, read, progress: Progress::default(), level, dated_s }
    }

    /// Reads several partitions of one table with `IN`, if there are several.
    fn read_several(&self, chosen: usize, random: &mut Random) -> Option<ModelOperation> {
        let first = &self.partitions[chosen];
        let fits = |p: &Partition| p.is_dated && p.model.table == first.model.table;
        let together: Vec<(usize, i32)> =
            self.partitions.iter().enumerate().filter(|(_, p)| fits(p)).map(|(at, p)| (at, p.number)).collect();
        if together.len() < 2 {
            return None;
        }
        // At a level that is sufficient for all of them.
        let levels = first.levels;
        let is_shared = together.iter().all(|(at, _)| self.partitions[*at].levels == levels);
        let level = if is_shared { levels.of_read(random) } else { ConsistencyLevel::All };
        let read = MultiRead::drawn(first.model.table, first.size, &together, random);
        Some(ModelOperation::MultiReading { read, level, now_s: self.began_us.div_euclid(1_000_000) })
    }

    fn request(&self) -> ClientRequest {
        let (text, consistency, page_size, timestamp_us, now_s) = match &self.operation {
            ModelOperation::Nothing => ("", ConsistencyLevel::One, None, None, None),
            ModelOperation::Writing { write_statement, level, dated_s, .. } => {
                (write_statement.text.as_str(), *level, None, write_statement.timestamp, *dated_s)
            }
            ModelOperation::MultiReading { read, level, now_s } => {
                (read.text.as_str(), *level, read.page_size, None, Some(*now_s))
            }
            ModelOperation::Reading { read, level, dated_s, .. } => {
                (read.text.as_str(), *level, read.page_size, None, *dated_s)
            }
        };
        let parameters = Parameters {
            page_size,
            paging_state: self.paging_state.clone(),
            timestamp_us,
            now_s,
            ..Parameters::new(consistency, BoundValues::NONE)
        };
        ClientRequest::Query { text: text.to_owned(), parameters }
    }

    /// The range of seconds that the coordinator's clock may have shown during the request.
    fn seconds_until(&self, now_us: i64) -> (i64, i64) {
        let off_us = if let ClockError::Within(off_us) = self.clock_error { off_us } else { 0 };
        ((self.began_us - off_us).div_euclid(1_000_000), (now_us + off_us).div_euclid(1_000_000))
    }

    /// The request under way has completed; `None`: without a response. Returns whether it was successful; `Err` says
    /// what is wrong with the response.
    pub fn answered(&mut self, now_us: i64, response: Option<&ClientResponse>) -> Result<bool, String> {
        if let Some(ClientResponse::Error(
            error @ (CqlError::Syntax(_) | CqlError::Invalid(_) | CqlError::Protocol(_)),
        )) = response
        {
            let text = match &self.operation {
                ModelOperation::Nothing => "",
                ModelOperation::Writing { write_statement, .. } => &write_statement.text,
                ModelOperation::MultiReading { read, .. } => &read.text,
                ModelOperation::Reading { read, .. } => &read.text,
            };
            return Err(format!("{text} was answered: {error}"));
        }
        match std::mem::replace(&mut self.operation, ModelOperation::Nothing) {
            ModelOperation::Nothing => Ok(false),
            ModelOperation::Writing { partition, write, write_statement, level, dated_s } => {
                let outcome = response.map_or(Outcome::Unknown, write_outcome);
                self.written(now_us, partition, write, write_statement, (level, dated_s), outcome);
                Ok(outcome == Outcome::Acknowledged)
            }
            ModelOperation::MultiReading { read, level, now_s } => {
                read.places().into_iter().for_each(|place| self.partitions[place].model.read_in_part());
                let Some(page) = response.and_then(decode::page) else {
                    self.paging_state = None;
                    return Ok(false);
                };
                self.several_were_read(read, level, (now_s, now_us), page).map(|()| true)
            }
            ModelOperation::Reading { partition, read, progress, level, dated_s } => {
                let Some(page) = response.and_then(decode::page) else {
                    self.partitions[partition].model.read_in_part();
                    self.paging_state = None;
                    return Ok(false);
                };
                self.was_read(now_us, partition, read, progress, (level, dated_s), page).map(|()| true)
            }
        }
    }

    fn written(
        &mut self,
        now_us: i64,
        partition: usize,
        write: u32,
        mut write_statement: GeneratedWrite,
        (level, dated_s): (ConsistencyLevel, Option<i64>),
        outcome: Outcome,
    ) {
        let (earliest_s, latest_s) = dated_s.map_or_else(|| self.seconds_until(now_us), |s| (s, s));
        let partition = &mut self.partitions[partition];
        for (_, effect) in &mut write_statement.effects {
            if let Some(expiry) = effect.expiry_mut() {
                (expiry.earliest_s, expiry.latest_s) = (earliest_s + expiry.ttl_s, latest_s + expiry.ttl_s);
                partition.expiries.push_back(*expiry);
            }
        }
        while partition.expiries.len() > RECENT_MAX {
            partition.expiries.pop_front();
        }
        let stamp = write_statement.timestamp.map_or(String::new(), |timestamp| format!(", timestamp {timestamp}"));
        let text =
            format!("at {} s, {level}{stamp}, {earliest_s} to {latest_s} s: {}", seconds(now_us), write_statement.text);
        let effects: &[(Target, _)] = &write_statement.effects;
        partition.model.written(write, text, effects, outcome);
    }

    fn was_read(
        &mut self,
        now_us: i64,
        partition: usize,
        read: Read,
        mut progress: Progress,
        (level, dated_s): (ConsistencyLevel, Option<i64>),
        page: &starling_query::plan::Page,
    ) -> Result<(), String> {
        let (earliest_s, latest_s) = dated_s.map_or_else(|| self.seconds_until(now_us), |s| (s, s));
        let now = TimeWindow { earliest_s, latest_s, stubs_before_s: stubs_before_s(now_us + self.clock_lead_us) };
        let asked = &mut self.partitions[partition];
        let wrong = |problem: String, progress: &Progress| {
            let page = progress.pages;
            format!("{} at {level}, page {page} of size {:?}: {problem}", read.text, read.page_size)
        };
        let answer = decode::answer(&read.query, page).map_err(|problem| wrong(problem, &progress))?;
        let has_more = page.paging_state.is_some();
        let is_atomic = are_usual(&[Limit::LargeAnswerBytes, Limit::AnswerRows]);
        let page_read = Page { answer: &answer, has_more, now, settles: asked.levels.settles(level), is_atomic };
        let checked = asked.model.check(&read, &mut progress, &page_read);
        checked.map_err(|problem| wrong(problem, &progress))?;
        self.paging_state.clone_from(&page.paging_state);
        if !has_more {
            self.closing = self.closing.map(|closing| closing + 1);
        } else if progress.pages >= PAGES_MAX {
            return Err(wrong("the pages do not end".into(), &progress));
        } else {
            self.operation = ModelOperation::Reading { partition, read, progress, level, dated_s };
        }
        Ok(())
    }

    fn several_were_read(
        &mut self,
        mut read: MultiRead,
        level: ConsistencyLevel,
        (now_s, now_us): (i64, i64),
        page: &starling_query::plan::Page,
    ) -> Result<(), String> {
        let now = TimeWindow {
            earliest_s: now_s,
            latest_s: now_s,
            stubs_before_s: stubs_before_s(now_us + self.clock_lead_us),
        };
        let partitions = &mut self.partitions;
        let checked = read.check(page, now, |place, check| {
            let partition = &mut partitions[place];
            check(&mut partition.model, partition.levels.settles(level))
        });
        let wrong = |problem: String| {
            format!("{} at {level}, page {} of size {:?}: {problem}", read.text, read.pages, read.page_size)
        };
        checked.map_err(wrong)?;
        self.paging_state.clone_from(&page.paging_state);
        if page.paging_state.is_some() {
            if read.pages >= PAGES_MAX {
                return Err(wrong("the pages do not end".into()));
            }
            self.operation = ModelOperation::MultiReading { read, level, now_s };
        }
        Ok(())
    }
}

fn seconds(now_us: i64) -> String {
    format!("{}.{:06}", now_us.div_euclid(1_000_000), now_us.rem_euclid(1_000_000))
}
