//! Compares both clusters by a digest of each partition. The digest covers the values, and which of them have a TTL. It leaves out
//! write times, which differ if the application writes to both clusters without timestamps of its own.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use starling_driver::{Bytes, CqlType, DriverError, PreparedStatement, Value};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::layout::{Layout, SelectedRow, Slot, Storage};
use super::ranges::{RANGES, Scan, bounds};
use super::wire::{bytes_of, canonical, sorted};
use super::{Clusters, counted, printable};
use crate::copy::progress_bar;

/// Maximum number of differing partitions in one range that are read again and named. Further ones are only counted.
const NAMED_PER_RANGE_MAX: usize = 200;
/// Pause before a differing partition is read again. It lets writes in flight reach both clusters, and TTLs end on both.
const RECHECK_PAUSE: Duration = Duration::from_secs(3);

/// Returns whether all tables are equal.
pub(super) async fn run(clusters: &Clusters, tables: &[Layout], parallel: usize) -> Result<bool, String> {
    let (mut rows, mut differing) = (0, 0);
    for layout in tables {
        layout.check_target(&clusters.target).await?;
        let found =
            compare_table(clusters, layout, parallel).await.map_err(|error| format!("{}: {error}", layout.name))?;
        found.named.iter().for_each(|line| say!("{}: {}", layout.name, printable(line)));
        let count = found.named.len() as u64 + found.unnamed;
        let verdict =
            if count == 0 { "equal".to_owned() } else { format!("{} with differences", counted(count, "partition")) };
        say!("{}: {} on the source, {verdict}", layout.name, counted(found.rows, "row"));
        (rows, differing) = (rows + found.rows, differing + count);
    }
    match differing {
        0 => say!("The clusters are equal: {} in {}.", counted(rows, "row"), counted(tables.len() as u64, "table")),
        _ => say!("The clusters differ in {}.", counted(differing, "partition")),
    }
    Ok(differing == 0)
}

#[derive(Default)]
struct Findings {
    rows: u64,
    /// A line for each partition that differs.
    named: Vec<String>,
    unnamed: u64,
}

struct Comparer {
    clusters: Clusters,
    layout: Layout,
    /// The same statement on the source and on the target.
    selects: [PreparedStatement; 2],
    /// Limits the number of ranges that are read at a time.
    turns: Semaphore,
}

async fn compare_table(clusters: &Clusters, layout: &Layout, parallel: usize) -> Result<Findings, DriverError> {
    let select = layout.select_range();
    let selects = [clusters.source.prepare(&select).await?, clusters.target.prepare(&select).await?];
    let comparer = Arc::new(Comparer {
        clusters: clusters.clone(),
        layout: layout.clone(),
        selects,
        turns: Semaphore::new(parallel),
    });
    let mut tasks: JoinSet<_> = (0..RANGES).map(|range| comparer.clone().compare_range(range)).collect();
    let (mut all, bar) = (Findings::default(), progress_bar(Some(RANGES as u64)));
    while let Some(found) = tasks.join_next().await {
        let found = found.map_err(|error| DriverError::Protocol(format!("a comparison has failed: {error}")))??;
        (all.rows, all.unnamed) = (all.rows + found.rows, all.unnamed + found.unnamed);
        all.named.extend(found.named);
        bar.set_message(format!("{}: {}", layout.name, counted(all.rows, "row")));
        bar.inc(1);
    }
    bar.finish_and_clear();
    all.named.sort();
    Ok(all)
}

impl Comparer {
    async fn compare_range(self: Arc<Self>, range: usize) -> Result<Findings, DriverError> {
        let (mut found, mut suspects) = (Findings::default(), Vec::new());
        let turn = self.turns.acquire().await;
        found.rows = self
            .compare(bounds(range), |token, _| match suspects.len() {
                NAMED_PER_RANGE_MAX => found.unnamed += 1,
                _ => suspects.push(token),
            })
            .await?;
        drop(turn);
        if !suspects.is_empty() {
            tokio::time::sleep(RECHECK_PAUSE).await;
        }
        let _turn = self.turns.acquire().await;
        for token in suspects {
            self.compare([token, token], |_, line| found.named.push(line)).await?;
        }
        Ok(found)
    }

    /// Calls `on_difference` with the token and a description of each partition that differs. Returns the number of source rows.
    async fn compare(&self, bounds: [i64; 2], mut on_difference: impl FnMut(i64, String)) -> Result<u64, DriverError> {
        let partitions = |session, select| Partitions::new(Scan { session, select, layout: &self.layout, bounds });
        let mut sources = partitions(&self.clusters.source, &self.selects[0]);
        let mut targets = partitions(&self.clusters.target, &self.selects[1]);
        let (mut source, mut target) = tokio::try_join!(sources.next(), targets.next())?;
        loop {
            let (order, partition) = match (&source, &target) {
                (None, None) => return Ok(sources.rows),
                (Some(ours), Some(theirs)) if ours.token == theirs.token => (Ordering::Equal, ours),
                (Some(ours), theirs) if theirs.as_ref().is_none_or(|theirs| ours.token < theirs.token) => {
                    (Ordering::Less, ours)
                }
                (_, Some(theirs)) | (Some(theirs), None) => (Ordering::Greater, theirs),
            };
            let problem = match order {
                Ordering::Less => Some("is missing on the target"),
                Ordering::Greater => Some("is only on the target"),
                Ordering::Equal => {
                    target.as_ref().filter(|theirs| theirs.digest != partition.digest).map(|_| "differs")
                }
            };
            if let Some(problem) = problem {
                on_difference(
                    partition.token,
                    format!(
                        "the partition {} {problem}",
                        self.layout.key_text(&partition.key[..self.layout.partition_key_length])
                    ),
                );
            }
            if order != Ordering::Greater {
                source = sources.next().await?;
            }
            if order != Ordering::Less {
                target = targets.next().await?;
            }
        }
    }
}

/// The rows that have one token. Two partitions very rarely share a token; they are then compared together.
struct Partition {
    token: i64,
    key: Vec<Value>,
    digest: u64,
}

/// The partitions of a scan. It holds one page at a time, however large a partition is.
struct Partitions<'a> {
    scan: Scan<'a>,
    page: VecDeque<SelectedRow>,
    position: Option<Bytes>,
    has_more: bool,
    rows: u64,
}

impl<'a> Partitions<'a> {
    fn new(scan: Scan<'a>) -> Self {
        Partitions { scan, page: VecDeque::new(), position: None, has_more: true, rows: 0 }
    }

    async fn next(&mut self) -> Result<Option<Partition>, DriverError> {
        let (mut first, mut hasher): (Option<(i64, Vec<Value>)>, _) = (None, DefaultHasher::new());
        loop {
            while self.page.is_empty() && self.has_more {
                let (rows, next) = self.scan.page(self.position.take()).await?;
                (self.page, self.has_more, self.position) = (rows.into(), next.is_some(), next);
            }
            let Some(row) = self.page.pop_front_if(|row| first.as_ref().is_none_or(|(token, _)| *token == row.token))
            else {
                return Ok(first.map(|(token, key)| Partition { token, key, digest: hasher.finish() }));
            };
            self.rows += 1;
            hash_row(self.scan.layout, &row, &mut hasher);
            first.get_or_insert((row.token, row.key));
        }
    }
}

/// Hashes the bytes of a row. Only bytes that a right copy can have in another spelling are brought into one form first.
fn hash_row(layout: &Layout, row: &SelectedRow, hasher: &mut DefaultHasher) {
    for (index, (value, cql_type)) in row.key.iter().zip(layout.key_types()).enumerate() {
        hash_bytes(
            value,
            |bytes| (index >= layout.partition_key_length).then(|| canonical(cql_type, bytes)).flatten(),
            hasher,
        );
    }
    for (Slot { storage, cql_type, .. }, stored) in layout.slots.iter().zip(&row.slots) {
        expiring(&stored.ttl).hash(hasher);
        match (storage, cql_type, &stored.value) {
            (Storage::Counter, _, count) => count.as_i64().hash(hasher),
            (_, CqlType::List(element), Value::List(items)) => {
                items.len().hash(hasher);
                items.iter().for_each(|item| hash_bytes(item, |bytes| sorted(element, bytes), hasher));
            }
            (_, CqlType::Set(element), Value::List(items)) => {
                items.len().hash(hasher);
                items.iter().for_each(|item| hash_bytes(item, |bytes| canonical(element, bytes), hasher));
            }
            (_, CqlType::Map(keys, items), Value::Map(entries)) => {
                entries.len().hash(hasher);
                for (key, item) in entries {
                    hash_bytes(key, |bytes| canonical(keys, bytes), hasher);
                    hash_bytes(item, |bytes| sorted(items, bytes), hasher);
                }
            }
            (_, _, cell) => hash_bytes(cell, |bytes| sorted(cql_type, bytes), hasher),
        }
    }
}

/// `respell` returns other bytes for the value, if it has some.
fn hash_bytes(value: &Value, respell: impl Fn(&[u8]) -> Option<Bytes>, hasher: &mut DefaultHasher) {
    let bytes = bytes_of(value);
    (*value == Value::Null, respell(bytes).as_deref().unwrap_or(bytes)).hash(hasher);
}

/// The positions of the cells that have a TTL.
fn expiring(ttl: &Value) -> Vec<usize> {
    let ttls = if let Value::List(ttls) = ttl { &ttls[..] } else { std::slice::from_ref(ttl) };
    (0..ttls.len()).filter(|index| ttls[*index] != Value::Null).collect()
}
