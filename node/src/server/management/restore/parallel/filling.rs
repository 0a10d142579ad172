//! Has every replica restore its slices. Each *pass* orders the slices that live replicas still lack, and the next pass follows changes of the ring.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use starling_assembly::ClusterState;
use starling_assembly::restore::logged_parts::LoggedParts;
use starling_assembly::restore::slices::{Piece, Slice, SliceError, add_range, plan};
use starling_catalog::schema::Table;
use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;

use super::super::backup::Backup;
use super::super::progress::Tracker;
use super::super::resume::{RECORD_INTERVAL, TableProgress, Unfinished};
use super::super::{Failures, TablePair};
use super::crew::{Crew, in_lanes};
use super::survey::Survey;
use super::task::{Done, Task, TaskError};
use crate::server::platform::archive::on_thread;

/// The size of a slice before compression. A slice of a time series is larger, because it makes a file for each window.
const SLICE_BYTES: u64 = 256 << 20;
const BYTES_PER_WINDOW: u64 = 64 << 20;
/// A smaller table is quickly hashed, so it is not repaired in advance.
const SYNCHRONISED_BYTES_MIN: u64 = 16 << 20;
/// The filling gives up after so long without a restored slice.
const PATIENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(50);
const GONE: &str = "it was dropped or truncated";

/// A slice that some replicas lack.
struct OpenSlice {
    slice: Slice,
    batches: Range<u64>,
    restored_by: BTreeSet<HostId>,
    done: Done,
    /// Whether the record has it.
    is_counted: bool,
}

enum Halt {
    Failed(String),
    NeedsWrites(String),
}

struct TableFill {
    source: TableRef,
    target: Arc<Table>,
    pieces: Vec<Piece>,
    slice_bytes: u64,
    progress: TableProgress,
    open: Vec<OpenSlice>,
    /// The replicas that have failed. They get no further slices in this pass, or none at all if the error is lasting.
    errors: BTreeMap<HostId, TaskError>,
    halt: Option<Halt>,
}

type Tables = Arc<Mutex<Vec<TableFill>>>;
/// A table's place in the list, and a slice's place among that table's open slices.
type Place = (usize, usize);

impl OpenSlice {
    fn lacking(&self) -> impl Iterator<Item = HostId> {
        self.slice.replicas.difference(&self.restored_by).copied()
    }

    /// One replica's share of the work.
    fn weight_bytes(&self) -> u64 {
        self.slice.bytes / self.slice.replicas.len().max(1) as u64
    }
}

impl TableFill {
    fn name(&self) -> String {
        format!("{}.{}", self.target.keyspace, self.target.name)
    }

    /// Replaces the slices whose replicas have changed.
    fn replan(&mut self, cluster: &ClusterState, batches: &LoggedParts) {
        self.errors
            .retain(|_, error| matches!(error, TaskError::Interrupted(_) | TaskError::Slice(SliceError::Failed(_))));
        for closed in
            self.open.extract_if(.., |open| open.lacking().next().is_none() || open.slice.order.check(cluster).is_err())
        {
            self.progress.lagging.extend(closed.lacking().filter(|_| closed.is_counted));
        }
        if self.progress.is_done || self.halt.is_some() {
            return;
        }
        let uncounted = self.open.iter().filter(|open| !open.is_counted).map(|open| open.slice.order.range);
        let planned = Vec::from_iter(BTreeSet::from_iter(uncounted.chain(self.progress.ranges.iter().copied())));
        let Some(slices) = plan(cluster, [self.source, self.target.table], &self.pieces, &planned, self.slice_bytes)
        else {
            self.halt = Some(Halt::Failed(GONE.into()));
            return;
        };
        self.open.extend(slices.into_iter().map(|slice| {
            let batches = batches.within(self.source, slice.order.range);
            let restored_by = if slice.checkpoints.is_empty() && batches.is_empty() {
                slice.replicas.clone()
            } else {
                BTreeSet::new()
            };
            OpenSlice { slice, batches, restored_by, done: Done::default(), is_counted: false }
        }));
    }

    /// Adds a slice to the record if a quorum has it, and no replica in `awaited` lacks it.
    fn count(&mut self, place: usize, awaited: &[HostId], tracker: &Tracker) {
        let (open, own) = (&mut self.open[place], &mut self.progress);
        let is_awaited = |host: HostId| awaited.contains(&host) && !self.errors.contains_key(&host);
        if open.is_counted || !open.slice.is_quorum(&open.restored_by) || open.lacking().any(is_awaited) {
            return;
        }
        add_range(&mut own.ranges, open.slice.order.range);
        (open.is_counted, own.is_done) = (true, own.ranges == [(Token::MIN, Token::MAX)]);
        (own.partitions, own.bytes) = (own.partitions + open.done.partitions, own.bytes + open.done.bytes);
        tracker.count(open.done.partitions, open.done.bytes, own.is_done);
    }

    fn recorded(&self) -> TableProgress {
        let mut progress = self.progress.clone();
        progress.lagging.extend(self.open.iter().filter(|open| open.is_counted).flat_map(OpenSlice::lacking));
        progress
    }

    /// Names the replicas that lack slices, each with the reason.
    fn lacking(&self, crew: &Crew) -> String {
        let hosts = BTreeSet::from_iter(
            self.open.iter().flat_map(OpenSlice::lacking).chain(self.progress.lagging.iter().copied()),
        );
        Vec::from_iter(
            hosts
                .iter()
                .map(|host| format!("{} ({})", crew.name(*host), self.errors.get(host).unwrap_or(&TaskError::Silent))),
        )
        .join(", ")
    }
}

impl Crew {
    /// Returns the tables that have failed, and the tables that have to pass the write path instead.
    pub async fn fill(
        self: &Arc<Self>,
        backup: &mut Backup,
        mut survey: Survey,
        pairs: &[TablePair],
        record: &mut Unfinished,
    ) -> Result<(Failures, Vec<TablePair>), String> {
        let (batches, intact) = (backup.take_batches(), BTreeSet::from_iter(backup.intact().map(|one| one.number)));
        self.offer.batches.get_or_init(|| batches.bytes.clone());
        let begin = |(source, target): &TablePair| {
            let ((mut pieces, windows), progress) =
                (survey.tables.remove(&source.table).unwrap_or_default(), record.progress_of(target));
            pieces.retain(|piece| intact.contains(&piece.checkpoint));
            self.tracker.count(progress.partitions, progress.bytes, progress.is_done);
            let halt = match survey.starts.get(&source.table) {
                Some(start) if *start <= progress.restored_up_to() => {
                    progress.position().map(|_| Halt::NeedsWrites("the interrupted restore did so".into()))
                }
                _ => Some(Halt::Failed(GONE.into())),
            };
            let (slice_bytes, (open, errors)) =
                (SLICE_BYTES.max(windows as u64 * BYTES_PER_WINDOW), Default::default());
            TableFill {
                source: source.table,
                target: target.clone(),
                pieces,
                slice_bytes,
                progress,
                open,
                errors,
                halt,
            }
        };
        let tables: Tables = Arc::new(Mutex::new(pairs.iter().map(begin).collect()));
        let mut passes = std::pin::pin!(self.run_passes(&tables, &batches));
        loop {
            let ended = tokio::time::timeout(RECORD_INTERVAL, &mut passes).await;
            record.tables.extend(tables.lock().iter().map(|table| (table.target.table.id.0, table.recorded())));
            let (store, saved) = (self.offer.reader.world.store.clone(), record.clone());
            on_thread(move || saved.save(&store)).await??;
            if let Ok(ended) = ended {
                return ended.map(|()| self.conclude(&tables.lock(), pairs));
            }
        }
    }

    async fn run_passes(self: &Arc<Self>, tables: &Tables, batches: &LoggedParts) -> Result<(), String> {
        let cluster = || self.node.cluster_state().ok_or("this node belongs to no cluster");
        let is_large = |table: &&TableFill| {
            table.progress.ranges.is_empty()
                && table.pieces.iter().map(|piece| piece.bytes).sum::<u64>() >= SYNCHRONISED_BYTES_MIN
        };
        let large = Vec::from_iter(tables.lock().iter().filter(is_large).map(|table| table.target.table.id.0));
        if !large.is_empty() {
            self.everywhere(Task::Synchronise { tables: large, position: cluster()?.metadata.position }, 0).await;
        }
        let mut advanced_at = Instant::now();
        while advanced_at.elapsed() < PATIENCE {
            let Some(jobs) = self.next_pass(&*cluster()?, &mut tables.lock(), batches) else { break };
            let (crew, shared) = (self.clone(), tables.clone());
            if in_lanes(jobs, move |host, place| crew.clone().order(host, place, shared.clone())).await.contains(&true)
            {
                advanced_at = Instant::now();
            } else {
                tokio::time::sleep(PAUSE.max(advanced_at.elapsed() / 8)).await;
            }
            tables
                .lock()
                .iter_mut()
                .for_each(|table| (0..table.open.len()).for_each(|place| table.count(place, &[], &self.tracker)));
        }
        Ok(())
    }

    /// `None` if there is nothing to order or to wait for.
    fn next_pass(
        &self,
        cluster: &ClusterState,
        tables: &mut [TableFill],
        batches: &LoggedParts,
    ) -> Option<Vec<(HostId, Place)>> {
        let (live, mut jobs, mut may_advance) = (self.live_nodes(), Vec::new(), false);
        tables.iter_mut().for_each(|table| table.replan(cluster, batches));
        for (number, table) in tables.iter().enumerate().filter(|(_, table)| table.halt.is_none()) {
            for (place, open) in table.open.iter().enumerate() {
                let able = BTreeSet::from_iter(open.lacking().filter(|host| !table.errors.contains_key(host)));
                may_advance |= !open.is_counted && open.slice.is_quorum(&(&able | &open.restored_by));
                jobs.extend(able.into_iter().filter(|host| live.contains(host)).map(|host| (host, (number, place))));
            }
        }
        // The slices of all tables around one token need the same checkpoints, so each checkpoint is opened seldom.
        jobs.sort_by_key(|(_, (table, place))| tables[*table].open[*place].slice.order.range);
        if !jobs.is_empty() {
            self.tracker.begin_stage(
                "restoring",
                jobs.iter().map(|(_, (table, place))| tables[*table].open[*place].weight_bytes()).sum(),
            );
        }
        (may_advance || !jobs.is_empty()).then_some(jobs)
    }

    /// Returns whether the replica has restored the slice, or the slice has to be planned again.
    async fn order(self: Arc<Self>, host: HostId, (number, place): Place, tables: Tables) -> bool {
        let (order, task, weight_bytes) = {
            let table = &tables.lock()[number];
            if table.halt.is_some() || table.errors.contains_key(&host) {
                return false;
            }
            self.tracker.update(|progress| progress.table = table.name());
            let open @ OpenSlice { slice: Slice { order, bytes, checkpoints, .. }, batches, .. } = &table.open[place];
            (
                *order,
                Task::Restore {
                    order: *order,
                    checkpoints: checkpoints.iter().copied().collect(),
                    batches: batches.clone(),
                    bytes: *bytes,
                },
                open.weight_bytes(),
            )
        };
        let (began, mut outcome) = (Instant::now(), self.run(host, task.clone(), weight_bytes).await);
        while matches!(outcome, Err(TaskError::Slice(SliceError::Behind))) && began.elapsed() < PATIENCE {
            tokio::time::sleep(PAUSE).await;
            outcome = self.run(host, task.clone(), weight_bytes).await;
        }
        let (live, mut tables) = (self.live_nodes(), tables.lock());
        let table = &mut tables[number];
        match outcome {
            Ok(done) => {
                table.open[place].done = done;
                table.open[place].restored_by.insert(host);
                table.count(place, &live, &self.tracker);
                return true;
            }
            Err(TaskError::Slice(SliceError::Outdated)) => {
                return self.node.cluster_state().is_some_and(|cluster| order.check(&cluster).is_err());
            }
            Err(TaskError::Slice(SliceError::NeedsWrites(why))) => table.halt = Some(Halt::NeedsWrites(why)),
            Err(TaskError::Slice(SliceError::Unreadable(what))) => {
                table.halt = Some(Halt::NeedsWrites(format!("{} cannot read a checkpoint: {what}", self.name(host))))
            }
            Err(error @ TaskError::Slice(SliceError::Failed(_))) => _ = table.errors.insert(host, error),
            Err(error) => {
                tables.iter_mut().for_each(|table| _ = table.errors.entry(host).or_insert_with(|| error.clone()))
            }
        }
        false
    }

    fn conclude(&self, tables: &[TableFill], pairs: &[TablePair]) -> (Failures, Vec<TablePair>) {
        let (mut failures, mut written, mut behind) =
            (Failures::new(), Vec::new(), BTreeMap::<String, Vec<String>>::new());
        for (table, pair) in tables.iter().zip(pairs) {
            let TableProgress { partitions, bytes, is_done, .. } = table.progress;
            match &table.halt {
                Some(Halt::NeedsWrites(why)) => {
                    self.tracker
                        .note(format!("{} is restored by writes, which is slower, because {why}.", table.name()));
                    // The writer counts the table again.
                    self.tracker.update(|all| {
                        (all.partitions, all.bytes, all.tables_done) =
                            (all.partitions - partitions, all.bytes - bytes, all.tables_done - usize::from(is_done))
                    });
                    written.push(pair.clone());
                }
                Some(Halt::Failed(error)) => failures.push((table.target.clone(), error.clone())),
                None if is_done => behind.entry(table.lacking(self)).or_default().push(table.name()),
                None => failures
                    .push((table.target.clone(), format!("too many replicas have failed: {}", table.lacking(self)))),
            }
        }
        for (replicas, names) in behind.into_iter().filter(|(replicas, _)| !replicas.is_empty()) {
            self.tracker.note(format!(
                "Warning: these replicas lack rows of {} until repair copies them: {replicas}.",
                names.join(", ")
            ));
        }
        (failures, written)
    }
}
