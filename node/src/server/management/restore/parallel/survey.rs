//! Reads the selected tables of each checkpoint once, before any table is created. That finds the damaged checkpoints, and where the data is.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use starling_assembly::restore::slices::{Piece, SliceError, Tokens, divide};
use starling_ring::{HostId, Token};
use starling_storage::model::TableRef;

use super::super::backup::Backup;
use super::super::fetcher::Failure;
use super::crew::{Crew, in_lanes, lanes};
use super::task::{Task, TaskError};

/// A checkpoint's table is divided among the lanes from this size on.
const DIVIDED_BYTES_MIN: u64 = 64 << 20;

#[derive(Default)]
pub(in super::super) struct Survey {
    /// By the table in the snapshot: its data, and its most time windows in one checkpoint.
    pub(super) tables: BTreeMap<TableRef, (Vec<Piece>, usize)>,
    /// The token after which the survey of each table has begun.
    pub(super) starts: BTreeMap<TableRef, Token>,
    failures: BTreeMap<usize, Failure>,
}

struct Part {
    checkpoint: usize,
    table: TableRef,
    range: Tokens,
    /// An estimate of its size in files.
    bytes: u64,
}

impl Crew {
    /// Each table comes with the token up to which it is restored already. `damage` is that of the [record](super::super::resume::Unfinished).
    pub async fn survey(
        self: &Arc<Self>,
        backup: &mut Backup,
        tables: Vec<(TableRef, Token)>,
        damage: &mut BTreeMap<String, String>,
    ) -> Result<Survey, String> {
        for (number, checkpoint) in &self.offer.checkpoints {
            damage
                .get(&checkpoint.fingerprint)
                .map_or(Ok(()), |what| backup.skip(*number, Failure::Damaged(what.clone())))?;
        }
        let (readers, mut parts) = (self.direct_readers().await, Vec::new());
        for (checkpoint, next) in backup.intact().zip(readers.iter().cycle()) {
            let host = *readers.iter().find(|host| host.to_string() == checkpoint.name).unwrap_or(next);
            for &(table, start) in &tables {
                let files = checkpoint.files().filter(|file| file.tables.is_some() && file.is_needed_for(&[table.id]));
                let bytes = files.fold(0, |sum, file| file.bytes.saturating_add(sum));
                let count = if bytes < DIVIDED_BYTES_MIN { 1 } else { lanes() as u64 };
                let part = |range: Tokens| {
                    let bytes = (bytes as f64 * range.1.0.abs_diff(range.0.0) as f64 / u64::MAX as f64) as u64;
                    (host, Part { checkpoint: checkpoint.number, table, range, bytes })
                };
                parts.extend(divide((start, Token::MAX), count).map(part));
            }
        }
        self.tracker.begin_stage("verifying", parts.iter().fold(0, |sum, (_, part)| part.bytes.saturating_add(sum)));
        let survey = Arc::<Mutex<Survey>>::default();
        let (crew, shared) = (self.clone(), survey.clone());
        let read = move |host, part| crew.clone().read_part(host, part, shared.clone());
        // Only the coordinator declares a checkpoint damaged. Another node may lack a key, or have a bad copy.
        let failed = in_lanes(parts, read.clone()).await;
        in_lanes(failed.into_iter().flatten().map(|part| (self.node.host_id(), part)).collect(), read).await;
        let mut survey = std::mem::take(&mut *survey.lock());
        for (number, failure) in std::mem::take(&mut survey.failures) {
            if let Failure::Damaged(what) = &failure {
                damage.insert(self.offer.checkpoints[&number].fingerprint.clone(), what.clone());
            }
            backup.skip(number, failure)?;
        }
        Ok(Survey { starts: tables.into_iter().collect(), ..survey })
    }

    /// The nodes that can read the source by themselves. The coordinator is the first of them.
    async fn direct_readers(self: &Arc<Self>) -> Vec<HostId> {
        let checkpoint = self.offer.checkpoints.keys().next().copied().unwrap_or(0);
        let (mut readers, mut others) = (vec![self.node.host_id()], Vec::new());
        for (host, outcome) in self.everywhere(Task::Reach { checkpoint }, 0).await {
            match outcome {
                Ok(_) => readers.extend((host != self.node.host_id()).then_some(host)),
                Err(TaskError::Silent) => {}
                Err(_) => others.push(self.name(host)),
            }
        }
        if !others.is_empty() {
            self.tracker.note(format!(
                "These nodes cannot read the backup themselves, so {} passes it on: {}.",
                self.name(readers[0]),
                others.join(", ")
            ));
        }
        readers
    }

    /// Returns the part if the coordinator has to read it again.
    async fn read_part(self: Arc<Self>, host: HostId, part: Part, survey: Arc<Mutex<Survey>>) -> Option<Part> {
        let Part { checkpoint, table, range, bytes } = part;
        let is_needless =
            |(number, failure): (&usize, &Failure)| *number == checkpoint || matches!(failure, Failure::Interrupted(_));
        if survey.lock().failures.iter().any(is_needless) {
            return None;
        }
        let failure = match self
            .run(host, Task::Survey { checkpoint, table: (table.id.0, table.incarnation), range }, bytes)
            .await
        {
            Ok(done) => {
                let mut survey = survey.lock();
                let (pieces, windows) = survey.tables.entry(table).or_default();
                pieces.extend(done.pieces.into_iter().map(|(range, bytes)| Piece { checkpoint, range, bytes }));
                *windows = done.windows.max(*windows);
                self.tracker.update(|progress| progress.checked_bytes += bytes);
                return None;
            }
            Err(_) if host != self.node.host_id() => return Some(part),
            Err(TaskError::Slice(SliceError::Unreadable(what))) => Failure::Damaged(what),
            Err(error) => Failure::Interrupted(error.to_string()),
        };
        survey.lock().failures.insert(checkpoint, failure);
        None
    }
}
