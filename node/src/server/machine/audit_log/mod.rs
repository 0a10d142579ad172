//! Writes the audit log, on a thread of its own.

mod files;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

use starling_assembly::Depth;
use starling_settings::Settings;
use starling_settings::audit::{AuditEvent, AuditFilter, Broken, Category, Checked, Outcome};
use starling_storage::engine::Durability;
use starling_storage::store::Store;
use tokio::sync::oneshot;

use super::process::background::{BackgroundThread, Stop};
use super::process::clock::{self, moment};
use files::{Files, verify};

/// Maximum number of events that wait to be written. When there are more, the log says how many are missing.
pub const WAITING_MAX: usize = 8_192;
/// Number of events that share a sync of the disk.
const BATCH_MAX: usize = 1_024;
/// How often the thread looks whether it has to end.
const STOP_CHECK: Duration = Duration::from_millis(100);
/// Pause after a failure of the disk.
const RETRY: Duration = Duration::from_secs(1);
/// Where the store keeps how far the log goes, so that a missing end is noticed.
/// The value is JSON: the first and the last line of the audit log, with its hash.
const HEAD_KEY: &[u8] = b"node/audit_log";

enum Job {
    Write(Box<AuditEvent>),
    Verify(oneshot::Sender<Result<Option<Checked>, Broken>>),
}

/// The audit log of this node.
pub struct AuditLog {
    filter: AuditFilter,
    jobs: SyncSender<Job>,
    figures: Arc<AuditFigures>,
    _thread: BackgroundThread,
}

/// Counters for the metrics page.
#[derive(Default)]
pub struct AuditFigures {
    waiting: AtomicUsize,
    /// Number of events that were written.
    pub written: AtomicU64,
    /// Number of events that were not, because too many waited.
    pub lost: AtomicU64,
}

impl AuditLog {
    /// For a node that starts on a checkpoint, which notes how far the log went but has none of its files. The node begins a new
    /// log, unless the files are there.
    pub(crate) fn forget_if_absent(settings: &Settings, store: &Store) -> anyhow::Result<()> {
        if !files::has_files(&settings.audit_logs_dir())? {
            store.meta().put_all(&[(HEAD_KEY, None)], Durability::Sync)?;
        }
        Ok(())
    }

    /// Opens the log, and starts its thread.
    pub fn start(settings: &Settings, store: Arc<Store>) -> anyhow::Result<Self> {
        let head = store.meta().get(HEAD_KEY)?.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let size_bytes_max = settings.audit_logging_options.max_log_size.bytes;
        let files = Files::open(&settings.audit_logs_dir(), head, size_bytes_max)?;
        let (jobs, queue) = mpsc::sync_channel(WAITING_MAX);
        let figures = Arc::new(AuditFigures::default());
        let mut writer = Writer { files, store, figures: figures.clone(), lost_told: 0 };
        writer.begin();
        let thread = BackgroundThread::start("audit-log", move |stop| writer.run(&queue, stop))?;
        let filter = AuditFilter::new(&settings.audit_logging_options);
        Ok(AuditLog { filter, jobs, figures, _thread: thread })
    }

    /// Has an event written, if the settings want it.
    pub fn write(&self, event: AuditEvent) {
        if !self.filter.wants(event.category, event.user.as_deref()) {
            return;
        }
        self.figures.waiting.fetch_add(1, Ordering::Relaxed);
        if self.jobs.try_send(Job::Write(Box::new(event))).is_err() {
            self.figures.waiting.fetch_sub(1, Ordering::Relaxed);
            self.figures.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Checks all lines of the log.
    pub async fn verify(&self) -> io::Result<Result<Option<Checked>, Broken>> {
        let (tell, told) = oneshot::channel();
        let is_taken = self.jobs.try_send(Job::Verify(tell)).is_ok();
        let busy = || io::Error::other("the audit log cannot keep up with what is written to it: try again");
        if is_taken { told.await.map_err(|_| busy()) } else { Err(busy()) }
    }

    /// Counters for the metrics page.
    pub fn figures(&self) -> &AuditFigures {
        &self.figures
    }

    /// Number of events that wait, and its limit.
    pub fn depth(&self) -> Depth {
        Depth::new(self.figures.waiting.load(Ordering::Relaxed), WAITING_MAX)
    }
}

struct Writer {
    files: Files,
    store: Arc<Store>,
    figures: Arc<AuditFigures>,
    /// Number of lost events that the log tells of.
    lost_told: u64,
}

impl Writer {
    /// The log says when it was opened, and what was wrong with it.
    fn begin(&mut self) {
        let reason = self.files.found_wrong().map(str::to_owned);
        if let Some(reason) = &reason {
            tracing::error!("the audit log is not as this node left it: {reason}");
        }
        let event = about_log("LOG_OPENED", reason);
        if let Err(error) = self.append(&[Box::new(event)]) {
            tracing::error!("the audit log cannot be written: {error}");
        }
    }

    fn run(&mut self, queue: &Receiver<Job>, stop: &Stop) {
        let mut events: Vec<Box<AuditEvent>> = Vec::new();
        loop {
            match queue.recv_timeout(STOP_CHECK) {
                Ok(Job::Write(event)) => events.push(event),
                Ok(Job::Verify(tell)) => {
                    let _ = tell.send(self.files.verify());
                    continue;
                }
                Err(RecvTimeoutError::Timeout) if !stop.comes_within(Duration::ZERO) => continue,
                Err(_) => return,
            }
            let mut asked = Vec::new();
            for job in queue.try_iter().take(BATCH_MAX - 1) {
                match job {
                    Job::Write(event) => events.push(event),
                    Job::Verify(tell) => asked.push(tell),
                }
            }
            if !self.write(&events, stop) {
                return;
            }
            events.clear();
            asked.into_iter().for_each(|tell| _ = tell.send(self.files.verify()));
        }
    }

    /// Writes the events, however long the disk fails; `false` if the node stops before that.
    fn write(&mut self, events: &[Box<AuditEvent>], stop: &Stop) -> bool {
        let mut is_told = false;
        while let Err(error) = self.append(events) {
            if !is_told {
                tracing::error!("the audit log cannot be written, and is tried again: {error}");
            }
            is_told = true;
            if stop.comes_within(RETRY) {
                return false;
            }
        }
        self.figures.waiting.fetch_sub(events.len(), Ordering::Relaxed);
        self.figures.written.fetch_add(events.len() as u64, Ordering::Relaxed);
        let lost = self.figures.lost.load(Ordering::Relaxed);
        if lost > self.lost_told {
            let event = about_log("EVENTS_LOST", Some(format!("{} events were not written", lost - self.lost_told)));
            if self.append(&[Box::new(event)]).is_ok() {
                self.lost_told = lost;
            }
        }
        true
    }

    fn append(&mut self, events: &[Box<AuditEvent>]) -> io::Result<()> {
        let at = moment(clock::wall_us() / 1_000);
        self.files.append(&at, events)?;
        let head = serde_json::to_vec(self.files.head())?;
        let stored = self.store.meta().put_all(&[(HEAD_KEY, Some(&head))], Durability::NoSync);
        // It only shows less of what may be missing.
        stored.unwrap_or_else(|error| tracing::warn!("the end of the audit log is not noted: {error}"));
        self.files.delete_outdated()
    }
}

fn about_log(operation: &str, reason: Option<String>) -> AuditEvent {
    AuditEvent {
        category: Category::Other,
        operation: operation.to_owned(),
        user: None,
        address: None,
        keyspace: None,
        statements: Vec::new(),
        outcome: if reason.is_some() { Outcome::Failed } else { Outcome::Done },
        reason,
    }
}

/// Checks a copy of the log in another directory.
///
/// # Errors
/// If a file cannot be read.
pub fn verify_copy(folder: &Path) -> io::Result<Result<Option<Checked>, Broken>> {
    std::fs::read_dir(folder)?;
    Ok(verify(folder, None))
}
