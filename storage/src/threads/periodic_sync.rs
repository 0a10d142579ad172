//! Syncs of the log for `commitlog_sync: periodic`, on a thread beside the committer, so that writes do not wait for them.
//!
//! One begins every half period, and the committer waits if the one before has not ended. So however slow the disk is, the writes
//! of two halves at most are acknowledged and not synced.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::store::Store;

/// Dropping it syncs what is left, and waits for that.
pub(super) struct PeriodicSync {
    half_period: Duration,
    due: Option<Instant>,
    syncer: Option<(SyncSender<()>, JoinHandle<()>)>,
}

impl PeriodicSync {
    pub fn start(store: Arc<Store>, period: Duration) -> std::io::Result<Self> {
        // Without room: sending waits until the thread is free.
        let (requests, requested) = sync_channel(0);
        // A failed sync stops the engine, which the next write reports.
        let sync = move || requested.iter().for_each(|()| _ = store.sync());
        let thread = std::thread::Builder::new().name("committer-sync".into()).spawn(sync)?;
        Ok(PeriodicSync { half_period: period / 2, due: None, syncer: Some((requests, thread)) })
    }

    /// When the next sync begins; `None` if nothing was written since the last one began.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    pub fn note_write(&mut self) {
        self.due.get_or_insert_with(|| Instant::now() + self.half_period);
    }

    /// # Panics
    /// If the thread has: the committer must not go on without syncs.
    pub fn begin_if_due(&mut self) {
        if let (Some(_), Some((requests, _))) = (self.due.take_if(|due| *due <= Instant::now()), &self.syncer) {
            assert!(requests.send(()).is_ok(), "the log is not synced any more");
        }
    }
}

impl Drop for PeriodicSync {
    fn drop(&mut self) {
        let Some((requests, thread)) = self.syncer.take() else { return };
        // These fail after a panic alone, which the panic hook has reported.
        if self.due.is_some() {
            let _ = requests.send(());
        }
        drop(requests);
        let _ = thread.join();
    }
}
