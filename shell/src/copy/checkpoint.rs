//! The small file from which `RESUME = true` goes on.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde::Serialize;
use serde::de::DeserializeOwned;

const INTERVAL: Duration = Duration::from_secs(1);

/// Whether a checkpoint's file exists. Clones share the value, so it is still known after Ctrl-C has dropped the COPY.
#[derive(Clone, Default)]
pub(crate) struct Resumable(Arc<AtomicBool>);

impl Resumable {
    pub fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn set(&self, exists: bool) {
        self.0.store(exists, Ordering::Relaxed);
    }
}

pub(crate) struct Checkpoint {
    /// `None` if this COPY cannot be resumed.
    path: Option<PathBuf>,
    /// Describes the COPY. Only an equal one may go on from this file.
    identity: String,
    saved: Instant,
    pub exists: Resumable,
}

impl Checkpoint {
    pub fn new(path: Option<PathBuf>, identity: String) -> Checkpoint {
        Checkpoint { path, identity, saved: Instant::now(), exists: Resumable::default() }
    }

    pub fn load<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        let path =
            self.path.as_ref().ok_or("this COPY cannot be resumed; the manual's page on COPY says which ones can")?;
        let text = fs::read_to_string(path)
            .map_err(|error| format!("there is nothing to resume: {}: {error}", path.display()))?;
        let (identity, state): (String, T) =
            serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))?;
        self.exists.set(identity == self.identity);
        let other = || {
            format!("{} belongs to another COPY: the files, the columns or the options have changed", path.display())
        };
        self.exists.get().then_some(state).ok_or_else(other)
    }

    pub fn is_due(&self) -> bool {
        self.path.is_some() && self.saved.elapsed() >= INTERVAL
    }

    /// A directory that is read-only does not stop the COPY.
    pub fn save(&mut self, state: &impl Serialize) {
        let Some(path) = &self.path else { return };
        let (new, text) = (path.with_extension("resume-new"), serde_json::to_string(&(&self.identity, state)));
        let saved =
            text.map_err(Into::into).and_then(|text| fs::write(&new, text)).and_then(|()| fs::rename(&new, path));
        self.saved = Instant::now();
        self.exists.set(saved.is_ok());
        if let Err(error) = saved {
            eprintln!("Note: the progress cannot be saved, so this run cannot be resumed: {}: {error}", path.display());
            self.path = None;
        }
    }

    /// Removes the file, which must not outlive the state that it describes.
    pub fn remove(&mut self) {
        self.exists.set(false);
        // Mostly there is none.
        let _ = self.path.as_ref().map(fs::remove_file);
    }

    /// Adds how to go on to the message of a failure.
    pub fn with_hint(&self, message: &str) -> String {
        let hint = if self.exists.get() {
            "\nTo go on from there, run the same COPY with the option RESUME = true."
        } else {
            ""
        };
        format!("{message}{hint}")
    }
}
