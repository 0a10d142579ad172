//! COPY TO. Tasks read token ranges side by side, and this thread writes their pages as they arrive.

pub(super) mod encoder;
pub(super) mod output;
mod parquet;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use starling_driver::{CqlType, DriverError, PreparedStatement, QueryOptions, QueryResult, Session};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use super::checkpoint::Checkpoint;
use super::pace::Attempts;
use super::table::Role;
use super::{FileFormat, Job, progress_bar, rows_text};
use crate::cqlshrc::expand_home;
use crate::error_text::Failure;
use encoder::Encoder;
use output::Output;

/// The ring is also cut at this many even steps, so that a cluster with few tokens is read in parallel too.
const EVEN_RANGES: i128 = 32;

/// A file with one of these extensions would have another content than its name says.
const FOREIGN_EXTENSIONS: [&str; 12] =
    ["xlsx", "xls", "ods", "avro", "orc", "arrow", "feather", "xml", "zip", "zst", "bz2", "xz"];

/// A token range that has not been written completely.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Range {
    after: i64,
    up_to: i64,
    /// The paging state after the last page that was written.
    position: Option<Vec<u8>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Progress {
    /// A finished range is `None`.
    ranges: Vec<Option<Range>>,
    rows: u64,
    /// The length of the file with exactly these rows.
    bytes: u64,
}

type Page = (usize, Result<QueryResult, DriverError>);

fn ranges(Job { session, options, .. }: &Job) -> Result<Vec<Option<Range>>, String> {
    let (first, last) = (options.begin_token.unwrap_or(i64::MIN), options.end_token.unwrap_or(i64::MAX));
    if first > last {
        return Err("BEGINTOKEN must not be above ENDTOKEN".to_owned());
    }
    let even = (0..=EVEN_RANGES)
        .map(|step| (i128::from(first) + (i128::from(last) - i128::from(first)) * step / EVEN_RANGES) as i64);
    let cluster = session.cluster();
    let owned = cluster.members().iter().flat_map(|member| &member.tokens).map(|token| token.0);
    let mut cuts: Vec<i64> = even.chain(owned.filter(|token| (first..last).contains(token))).collect();
    cuts.sort_unstable();
    cuts.dedup();
    Ok(cuts.windows(2).map(|pair| Some(Range { after: pair[0], up_to: pair[1], position: None })).collect())
}

struct Reader {
    session: Session,
    select: PreparedStatement,
    request: QueryOptions,
    attempts_max: Option<u64>,
    pages: mpsc::Sender<Page>,
}

impl Reader {
    async fn read(&self, index: usize, range: Range) {
        let mut request = QueryOptions { paging_state: range.position.map(Into::into), ..self.request.clone() };
        let mut attempts = Attempts::new(self.attempts_max);
        loop {
            let page = self.session.cql(&self.select, (range.after, range.up_to)).options(request.clone()).run().await;
            if page.as_ref().is_err_and(|error| error.refuses_page_size()) && request.page_size > Some(1) {
                request.page_size = request.page_size.map(|rows| rows / 2);
                continue;
            }
            if let Some(pause) = page.as_ref().err().and_then(|error| attempts.pause_after(error)) {
                tokio::time::sleep(pause).await;
                continue;
            }
            request.paging_state = page.as_ref().ok().and_then(|page| page.paging_state().cloned());
            if self.pages.send((index, page)).await.is_err() || request.paging_state.is_none() {
                return;
            }
            attempts = Attempts::new(self.attempts_max);
        }
    }

    /// Reads the ranges in their order, some at a time.
    async fn read_all(self: Arc<Self>, ranges: Vec<Option<Range>>, at_a_time: usize) {
        let (places, mut tasks) = (Arc::new(Semaphore::new(at_a_time)), JoinSet::new());
        for (index, range) in ranges.into_iter().enumerate().filter_map(|(index, range)| Some((index, range?))) {
            let (place, reader) = (places.clone().acquire_owned().await, self.clone());
            tasks.spawn(async move {
                reader.read(index, range).await;
                drop(place);
            });
        }
        tasks.join_all().await;
    }
}

fn format_of(job: &Job, path: Option<&str>) -> Result<FileFormat, String> {
    let name = path.unwrap_or_default().to_lowercase();
    let extension = name.trim_end_matches(".gz").rsplit_once('.').map(|(_, extension)| extension);
    match (job.options.format.or(path.and_then(FileFormat::of_file)), extension) {
        (None, Some(extension)) if FOREIGN_EXTENSIONS.contains(&extension) => Err(format!(
            "COPY cannot write .{extension} files. It writes .csv, .tsv, .json, .jsonl and .parquet, each also as .gz. For Excel and \
             LibreOffice, export to .csv WITH SPREADSHEET = true"
        )),
        (format, _) => Ok(format.unwrap_or(FileFormat::Csv)),
    }
}

/// Tells the user what an import of this export will not bring back.
fn announce_losses(Job { table, options, .. }: &Job) {
    if !table.masked.is_empty() {
        let columns = table.masked.join(", ").replace(char::is_control, "?");
        eprintln!("Warning: unless your role has the UNMASK permission, the export has masked values for {columns}.");
    }
    if !table.rules.constrained.is_empty() {
        eprintln!(
            "Note: an import into such a table rejects the rows that violate its constraints, or lack a NOT NULL value."
        );
    }
    if !options.keeps_times {
        let cure = if table.has_counters() { "" } else { " KEEPTIMES = true keeps the times." };
        return eprintln!(
            "Note: an export has the values, but not their write times and TTLs, or unusual encodings like a varint with leading zeros.{cure}"
        );
    }
    eprintln!("Note: an import of this export counts the TTLs from its own start, and does not bring back:");
    eprintln!("  unusual encodings of values, such as a tuple that lacks its last fields");
    eprintln!("  the TTL of a row that has only its primary key, or a primary key that outlives its values");
    if table.fields.iter().any(|field| matches!((field.role, &field.cql_type), (Role::WriteTime(_), CqlType::List(_))))
    {
        eprintln!(
            "  the times of single elements: a collection gets the latest write time of its elements. The import rejects a row if \
             those elements have different TTLs"
        );
    }
}

/// Returns the summary to print.
pub(super) async fn export(job: &Job, path: Option<&str>) -> Result<String, Failure> {
    let (Job { session, table, options, request, .. }, began) = (job, Instant::now());
    let format = format_of(job, path)?;
    let file = path.map(expand_home);
    if file.is_none() && options.file_rows_max.is_some() {
        return Err("MAXOUTPUTSIZE needs a file".into());
    }
    let is_plain_file = |file: &&PathBuf| file.is_file() || !file.exists();
    let can_resume = format != FileFormat::Parquet && options.file_rows_max.is_none();
    let state_file = file
        .as_ref()
        .filter(is_plain_file)
        .filter(|_| can_resume)
        .map(|file| format!("{}.resume", file.display()).into());
    let shape = (format, encoder::csv_style(options, path), options.is_gzipped, options.begin_token, options.end_token);
    let mut checkpoint = Checkpoint::new(state_file, format!("{} {shape:?}", table.select()));
    checkpoint.exists = job.resumable.clone();
    let mut progress =
        if options.resumes { checkpoint.load()? } else { Progress { ranges: ranges(job)?, ..Progress::default() } };
    let select = format!("{} WHERE token({1}) > ? AND token({1}) <= ?", table.select(), table.partition_key);
    let (pages, received) = mpsc::channel(2);
    let request = request.clone().page_size(options.page_rows.unwrap_or(5_000).min(1 << 20) as u32);
    let reader = Reader {
        session: session.clone(),
        select: session.prepare(&select).await?,
        request,
        attempts_max: options.attempts_max,
        pages,
    };
    let mut reading = JoinSet::new();
    reading
        .spawn(Arc::new(reader).read_all(progress.ranges.clone(), options.requests_max.unwrap_or(6).min(256) as usize));
    if !options.resumes {
        checkpoint.remove();
    }
    let mut export = Export { job, format, path, files: 0, checkpoint, notes: BTreeSet::new() };
    if let Err(problem) = export.write_all(received, &mut progress).await {
        let state = if path.is_some() { "\nThe export has stopped, and its file is incomplete." } else { "" };
        return Err(export.checkpoint.with_hint(&format!("{}{state}", problem.message)).into());
    }
    export.checkpoint.remove();
    export.notes.iter().for_each(|note| eprintln!("Note: {note}"));
    let files = if export.files > 1 { format!("{} files", export.files) } else { path.unwrap_or_default().to_owned() };
    Ok(format!("{} exported to {files} in {:.3} seconds.", rows_text(progress.rows), began.elapsed().as_secs_f64()))
}

struct Export<'a> {
    job: &'a Job,
    format: FileFormat,
    path: Option<&'a str>,
    /// The number of files that have been begun.
    files: u64,
    checkpoint: Checkpoint,
    /// The notes to print about the exported files.
    notes: BTreeSet<&'static str>,
}

impl<'a> Export<'a> {
    /// Begins the next file, or goes on after the rows that a resumed export has already written.
    fn open(&mut self, rows: u64, bytes: u64) -> Result<Encoder<'a>, String> {
        let options = &self.job.options;
        // As in cqlsh, the files of MAXOUTPUTSIZE get numbers from 0.
        let suffix = options.file_rows_max.map(|_| format!(".{}", self.files)).unwrap_or_default();
        let file = self.path.map(|path| expand_home(&format!("{path}{suffix}")));
        let is_gzipped =
            options.is_gzipped.unwrap_or(self.path.is_some_and(|path| path.to_lowercase().ends_with(".gz")));
        self.files += 1;
        let style = encoder::csv_style(options, self.path);
        Encoder::begin(
            &self.job.table.fields,
            options,
            (self.format, style),
            Output::open(file, is_gzipped, bytes)?,
            (bytes > 0).then_some(rows),
        )
    }

    async fn write_all(&mut self, mut pages: mpsc::Receiver<Page>, progress: &mut Progress) -> Result<(), Failure> {
        let mut encoder = self.open(progress.rows, progress.bytes)?;
        let bar = if self.path.is_some() {
            progress_bar(Some(progress.ranges.len() as u64))
        } else {
            indicatif::ProgressBar::hidden()
        };
        bar.set_position(progress.ranges.iter().filter(|range| range.is_none()).count() as u64);
        // An export that is refused needs no notes.
        let mut is_announced = false;
        while let Some((index, page)) = pages.recv().await {
            let page = match page {
                Ok(page) => page,
                Err(error) => return self.save(&mut encoder, progress).map_err(Into::into).and(Err(error.into())),
            };
            if !std::mem::replace(&mut is_announced, true) {
                bar.suspend(|| announce_losses(self.job));
            }
            for row in page.wire_rows() {
                if self
                    .job
                    .options
                    .file_rows_max
                    .is_some_and(|rows_max| progress.rows > 0 && progress.rows.is_multiple_of(rows_max))
                {
                    self.notes.extend(encoder.finish()?);
                    encoder = self.open(0, 0)?;
                }
                encoder.write(page.columns(), row)?;
                progress.rows += 1;
            }
            match (page.paging_state(), &mut progress.ranges[index]) {
                (Some(state), Some(range)) => range.position = Some(state.to_vec()),
                (_, range) => {
                    *range = None;
                    bar.inc(1);
                }
            }
            bar.set_message(rows_text(progress.rows));
            if self.checkpoint.is_due() {
                self.save(&mut encoder, progress)?;
            }
            if self.path.is_none() && crate::output::is_closed() {
                return Ok(());
            }
        }
        if progress.ranges.iter().any(Option::is_some) {
            return Err("a part of the table was not read".into());
        }
        self.notes.extend(encoder.finish()?);
        Ok(())
    }

    fn save(&mut self, encoder: &mut Encoder<'_>, progress: &mut Progress) -> Result<(), String> {
        if let Some(bytes) = encoder.sync()? {
            progress.bytes = bytes;
            self.checkpoint.save(progress);
        }
        Ok(())
    }
}
