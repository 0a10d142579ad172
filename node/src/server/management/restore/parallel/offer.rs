//! The data that the coordinator serves to its workers: the plan, the unfinished batches, and the files of the checkpoints.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::super::reader::{Checkpoint, Reader};
use crate::server::platform::archive::manifest::MANIFEST_FILE;
use crate::server::platform::archive::source::NODE_READ_BYTES;

/// The plan and the batches are served like files of a checkpoint with this name.
pub(super) const OWN: &str = "own";
pub(super) const PLAN_FILE: &str = "plan";
pub(super) const BATCHES_FILE: &str = "batches";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    /// The source, as the operator has named it.
    pub folder: PathBuf,
    pub snapshot: Option<String>,
    /// The ids of the tables in the snapshot.
    pub tables: Vec<u32>,
    /// The name and the fingerprint of each checkpoint, by its number.
    pub checkpoints: BTreeMap<usize, (String, String)>,
}

pub(super) struct Offer {
    pub attempt: u64,
    pub plan: Plan,
    pub reader: Arc<Reader>,
    pub checkpoints: BTreeMap<usize, Checkpoint>,
    /// It is set once the checkpoints are verified.
    pub batches: OnceLock<Bytes>,
}

impl Offer {
    /// The first bytes of a range of a file. Without a range, the file's size as JSON.
    pub async fn serve(&self, checkpoint: &str, file: &str, range: Option<Range<u64>>) -> Result<Bytes, String> {
        let range = range.map(|range| range.start..range.end.min(range.start.saturating_add(NODE_READ_BYTES)));
        let size = |bytes: Option<u64>| Ok(json!({ "bytes": bytes }).to_string().into());
        let content = match (checkpoint, file) {
            (OWN, PLAN_FILE) => serde_json::to_vec(&self.plan).map_err(|error| error.to_string())?.into(),
            (OWN, BATCHES_FILE) => self.batches.get().cloned().unwrap_or_default(),
            _ => {
                let found = checkpoint.parse().ok().and_then(|number| self.checkpoints.get(&number));
                let found =
                    found.filter(|found| file == MANIFEST_FILE || found.files().any(|listed| listed.name == file));
                let Checkpoint { fetcher, name, .. } = found.ok_or("the restore has no such file")?;
                return match range {
                    Some(range) => fetcher.source.read(name, file, range).await,
                    None => size(fetcher.source.size(name, file).await?),
                };
            }
        };
        let Some(range) = range else { return size(Some(content.len() as u64)) };
        Ok(content.slice_ref(content.get(range.start as usize..range.end as usize).ok_or("the file is shorter")?))
    }
}
