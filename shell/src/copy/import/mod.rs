//! COPY FROM. This thread reads and converts the rows chunk by chunk, while tasks send the earlier chunks. Chunks are finished
//! in their order, so one number says how far the file has been imported.

pub(super) mod convert;
mod forms;
mod rejects;
mod rows;
mod send;
mod statics;
mod writes;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use serde::{Deserialize, Serialize};

use super::checkpoint::Checkpoint;
use super::read::{Origin, Source};
use super::{Job, print_decisions, progress_bar, rows_text};
use crate::cqlshrc::expand_home;
use crate::error_text::Failure;
use rejects::Rejects;
use rows::{Chunk, Repeats, Rows};
use send::{Sender, Sending};
use writes::{Repetition, Writes};

const CHUNKS_IN_FLIGHT: usize = 3;

/// How far the import has come. All earlier records have been written or rejected.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Progress {
    file: usize,
    records: u64,
    imported: u64,
    unreadable: u64,
    refused: u64,
}

struct Import<'a> {
    job: &'a Job,
    writes: Writes,
    sender: Sender,
    progress: Progress,
    checkpoint: Checkpoint,
    rejects: Rejects,
    repeats: Repeats,
    began: Instant,
    /// The rows that this run has sent, for INGESTRATE.
    sent: u64,
}

/// The files that a path names: itself, or else a list with commas, whose items may have wildcards.
pub(super) fn files(path: &str) -> Result<Vec<PathBuf>, String> {
    let mut found = Vec::new();
    for item in if expand_home(path).exists() { vec![path] } else { path.split(',').map(str::trim).collect() } {
        let path = expand_home(item);
        let matching: Vec<PathBuf> = match glob::glob(&path.to_string_lossy()) {
            Ok(paths) if !path.exists() => paths.flatten().collect(),
            _ => path.exists().then_some(path).into_iter().collect(),
        };
        if matching.is_empty() {
            return Err(format!("{item}: there is no such file"));
        }
        found.extend(matching);
    }
    Ok(found)
}

/// Returns the summary to print. It fails if any row was rejected. `stdin` is read if there are no files.
pub(super) async fn import<'a>(job: &Job, files: &'a [PathBuf], stdin: Origin<'a>) -> Result<String, Failure> {
    let Job { table, options, .. } = job;
    if options.ttl.is_some_and(|ttl| ttl > 0) && table.has_counters() {
        return Err("TTL does not work with counters: they cannot expire".into());
    }
    if !table.rules.constrained.is_empty() {
        let columns = table.rules.constrained.join(", ").replace(char::is_control, "?");
        eprintln!(
            "Note: the table rejects rows that violate its constraints. A null leaves these columns as they are: {columns}."
        );
    }
    if options.keeps_times && table.rules.is_transactional {
        return Err("KEEPTIMES cannot write to a table with transactional_mode. Load a table without that option, and then set it with ALTER TABLE".to_owned().into());
    }
    let writes = Writes::prepare(job).await?;
    let error_file = options.error_file.as_deref().map_or(format!("{}.err", table.file_stem).into(), expand_home);
    let can_resume =
        writes.repetition != Repetition::Never && !files.is_empty() && files.iter().all(|file| file.is_file());
    let versions: Vec<_> =
        files.iter().map(|file| file.metadata().ok().map(|data| (data.len(), data.modified().ok()))).collect();
    let parsing =
        (&options.spelling, options.delimiter, options.quote, options.escape, options.has_header, options.skipped_rows);
    let identity = format!("{} {files:?} {versions:?} {parsing:?} {:?}", table.select(), options.column_spellings);
    let mut checkpoint = Checkpoint::new(can_resume.then(|| error_file.with_extension("resume")), identity);
    checkpoint.exists = job.resumable.clone();
    let progress = if options.resumes { checkpoint.load()? } else { Progress::default() };
    let (sender, rejects) = (Sender::new(job, &writes), Rejects::new(error_file));
    let (repeats, began) = (Repeats::default(), Instant::now());
    let mut import = Import { job, writes, sender, progress, checkpoint, rejects, repeats, began, sent: 0 };
    let mut origins: Vec<Origin<'_>> = files.iter().map(|file| Origin::File(file)).collect();
    if origins.is_empty() {
        origins.push(stdin);
    }
    for (index, origin) in origins.into_iter().enumerate().skip(import.progress.file) {
        if let Err(problem) = import.file(index, origin).await {
            if import.progress.imported > 0 {
                import.checkpoint.save(&import.progress);
            }
            let state = if import.sent + import.progress.imported == 0 {
                "Nothing was imported.".to_owned()
            } else {
                import.summary(true)
            };
            return Err(import.checkpoint.with_hint(&format!("{problem}\n{state}")).into());
        }
        (import.progress.file, import.progress.records) = (index + 1, 0);
    }
    import.checkpoint.remove();
    import.repeats.warn();
    let summary = import.summary(false);
    if import.progress.unreadable + import.progress.refused > 0 { Err(summary.into()) } else { Ok(summary) }
}

impl Import<'_> {
    fn summary(&self, has_stopped: bool) -> String {
        let Progress { imported, unreadable, refused, .. } = self.progress;
        let imported = match has_stopped {
            true => format!("The import has stopped. It had written at least {}.", rows_text(imported)),
            false => format!("{} imported in {:.3} seconds.", rows_text(imported), self.began.elapsed().as_secs_f64()),
        };
        match unreadable + refused {
            0 => imported,
            rejected => format!("{imported} {} rejected: see {}.", rows_text(rejected), self.rejects.names()),
        }
    }

    async fn file(&mut self, index: usize, origin: Origin<'_>) -> Result<(), String> {
        let (Job { table, options, .. }, name) = (self.job, origin.name());
        let length = if let Origin::File(path) = origin { path.metadata().ok().map(|data| data.len()) } else { None };
        let bar = progress_bar(length.filter(|length| *length > 0));
        self.rejects.begin_file(index, &name, self.progress.records > 0);
        let mut rows = Rows::open(origin, table, options, &bar)?;
        let mut in_flight: VecDeque<(Chunk, Sending)> = VecDeque::new();
        // In a transactional table, a row must be written before a later row with its key is sent.
        let chunks_ahead = if table.rules.is_transactional { 0 } else { CHUNKS_IN_FLIGHT };
        let first = self.progress.records.max(options.skipped_rows);
        loop {
            let (chunk, writes) = rows.next_chunk(first, options, &mut self.writes, &mut self.repeats);
            print_decisions(&name, &rows.take_decisions(), &bar);
            let is_last = chunk.records.is_empty();
            self.keep_rate(chunk.records.len() - chunk.unreadable.len()).await;
            in_flight.push_back((chunk, self.sender.send(writes)));
            while let Some((chunk, sending)) =
                (is_last || in_flight.len() > chunks_ahead).then(|| in_flight.pop_front()).flatten()
            {
                let refused = sending.finish().await?;
                self.finish(chunk, refused, rows.source.as_ref(), &bar)?;
            }
            if is_last {
                return rows.unreadable.map_or(Ok(()), Err);
            }
        }
    }

    /// Waits as long as INGESTRATE demands. It always yields, so that Ctrl-C is noticed.
    async fn keep_rate(&mut self, rows: usize) {
        let due = self
            .job
            .options
            .rows_per_second
            .map(|rate| self.began + Duration::from_secs_f64(self.sent as f64 / rate as f64));
        self.sent += rows as u64;
        match due {
            Some(due) => tokio::time::sleep_until(due.into()).await,
            None => tokio::task::yield_now().await,
        }
    }

    fn finish(
        &mut self,
        chunk: Chunk,
        refused: Vec<(usize, String)>,
        source: &dyn Source,
        bar: &ProgressBar,
    ) -> Result<(), String> {
        let (unreadable, mut rejected) = (chunk.unreadable.len(), [chunk.unreadable, refused].concat());
        rejected.sort_by_key(|(index, _)| *index);
        rejected.dedup_by_key(|(index, _)| *index);
        for (index, reason) in &rejected {
            let (line, place) = chunk.records[*index].clone();
            self.rejects.add(source, line, reason, &chunk.raw[place], bar)?;
        }
        self.rejects.flush()?;
        let (progress, options) = (&mut self.progress, &self.job.options);
        progress.records = chunk.end.max(progress.records);
        progress.imported += (chunk.records.len() - rejected.len()) as u64;
        progress.unreadable += unreadable as u64;
        progress.refused += (rejected.len() - unreadable) as u64;
        if self.checkpoint.is_due() || self.checkpoint.exists.get() && !rejected.is_empty() {
            self.checkpoint.save(progress);
        }
        bar.set_message(rows_text(progress.imported));
        let limits = [
            (progress.unreadable, options.parse_errors_max, "MAXPARSEERRORS"),
            (progress.refused, options.insert_errors_max, "MAXINSERTERRORS"),
        ];
        match limits.into_iter().find(|(count, limit, _)| limit.is_some_and(|limit| *count > limit)) {
            Some((.., option)) => Err(format!("more rows were rejected than {option} allows")),
            None => Ok(()),
        }
    }
}
