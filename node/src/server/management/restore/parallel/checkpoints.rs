//! The checkpoints that a worker has open, and where it reads them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starling_assembly::Node;
use starling_ring::{HostId, Token};
use starling_storage::model::TableId;
use starling_storage::store::Store;
use tokio::sync::Mutex;

use super::super::fetcher::{Failure, Fetcher, PATIENCE};
use super::super::reader::{Checkpoint, Reader, Wanted};
use super::super::source_of;
use super::offer::{BATCHES_FILE, OWN, Offer, PLAN_FILE, Plan};
use crate::server::platform::archive::manifest::ManifestFile;
use crate::server::platform::archive::source::Source;

/// Beyond so many open checkpoints, the unused ones are closed. Each has its commit log in memory.
const OPEN_MAX: usize = 5;
/// A worker reads through the coordinator if its own request for a manifest takes longer.
const DIRECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Opened {
    pub checkpoint: Checkpoint,
    pub store: Store,
    /// The ends of the ranges of the snapshot's ring.
    pub bounds: Vec<Token>,
}

enum Access {
    /// This node is the coordinator.
    Own(Arc<Offer>),
    /// `direct` is the source as this node sees it, until it has failed to show the coordinator's manifest.
    Other { direct: parking_lot::Mutex<Option<Arc<Fetcher>>>, coordinator: Arc<Fetcher> },
}

pub(super) struct Checkpoints {
    reader: Arc<Reader>,
    plan: Plan,
    access: Access,
    /// In the order of their last use.
    open: Mutex<Vec<Arc<Opened>>>,
}

impl Checkpoints {
    pub fn own(offer: Arc<Offer>) -> Self {
        Checkpoints {
            reader: offer.reader.clone(),
            plan: offer.plan.clone(),
            access: Access::Own(offer),
            open: Mutex::default(),
        }
    }

    pub async fn of_coordinator(
        node: &Arc<Node>,
        reader: Arc<Reader>,
        host: HostId,
        attempt: u64,
    ) -> Result<Self, Failure> {
        let fetcher = |source: Source| Arc::new(Fetcher::new(source, reader.tracker.clone()));
        let coordinator =
            fetcher(Source::Coordinator { node: node.clone(), relay: reader.world.relay.clone(), host, attempt });
        let plan: Plan = serde_json::from_slice(&offered(&coordinator, PLAN_FILE, None).await?)
            .map_err(|error| Failure::Interrupted(error.to_string()))?;
        let direct = source_of(node, &reader.world, &plan.folder, plan.snapshot.as_ref()).ok().map(fetcher).into();
        Ok(Checkpoints { reader, plan, access: Access::Other { direct, coordinator }, open: Mutex::default() })
    }

    pub async fn batches(&self, range: Range<u64>) -> Result<Bytes, Failure> {
        match &self.access {
            Access::Own(offer) => {
                Ok(offer.batches.get().cloned().unwrap_or_default().slice(range.start as usize..range.end as usize))
            }
            Access::Other { coordinator, .. } => offered(coordinator, BATCHES_FILE, Some(range)).await,
        }
    }

    pub async fn find(&self, number: usize) -> Result<Checkpoint, String> {
        let (name, fingerprint) = self.plan.checkpoints.get(&number).ok_or("the restore has no such checkpoint")?;
        let (direct, coordinator) = match &self.access {
            Access::Own(offer) => return Ok(offer.checkpoints[&number].clone()),
            Access::Other { direct, coordinator } => (direct, coordinator),
        };
        let is_same = |found: &Checkpoint| found.fingerprint == *fingerprint;
        let own_way = direct.lock().clone();
        if let Some(fetcher) = own_way
            && let Ok(Ok(Ok(manifest))) = tokio::time::timeout(DIRECT_TIMEOUT, fetcher.source.manifest(name)).await
            && let Some(found) = self.reader.checkpoint(fetcher, number, name.clone(), manifest).ok().filter(is_same)
        {
            return Ok(found);
        }
        // The nodes that keep a snapshot stay reachable in the same way, even if one of them has failed once.
        if direct.lock().take_if(|_| self.plan.snapshot.is_none()).is_some() {
            tracing::info!("the backup cannot be read from here, so the restore reads it through its coordinator");
        }
        let name = number.to_string();
        let manifest = coordinator.retry(PATIENCE, || coordinator.source.manifest(&name)).await??;
        let found = self.reader.checkpoint(coordinator.clone(), number, name, manifest)?;
        Ok(Some(found).filter(is_same).ok_or("the backup has changed during the restore")?)
    }

    pub async fn open(&self, numbers: &[usize]) -> Result<Vec<Arc<Opened>>, Failure> {
        let mut open = self.open.lock().await;
        let mut used = Vec::from_iter(open.extract_if(.., |one| numbers.contains(&one.checkpoint.number)));
        let surplus = (open.len() + numbers.len()).saturating_sub(OPEN_MAX);
        open.extract_if(.., |one| Arc::strong_count(one) == 1).take(surplus).for_each(drop);
        for number in numbers {
            if used.iter().all(|one| one.checkpoint.number != *number) {
                let checkpoint = self.find(*number).await.map_err(Failure::Interrupted)?;
                let wanted = Wanted::Tables(self.plan.tables.iter().copied().map(TableId).collect());
                let (store, contents) = self.reader.open(&checkpoint, &wanted).await?;
                let tokens = contents
                    .metadata
                    .admitted()
                    .flat_map(|member| &member.tokens)
                    .copied()
                    .filter(|token| *token > Token::MIN);
                used.push(Arc::new(Opened {
                    checkpoint,
                    store,
                    bounds: BTreeSet::from_iter(tokens.chain([Token::MAX])).into_iter().collect(),
                }));
            }
        }
        open.extend(used.iter().cloned());
        Ok(used)
    }
}

/// Reads one of the coordinator's own files, or a range of it.
async fn offered(coordinator: &Fetcher, name: &str, range: Option<Range<u64>>) -> Result<Bytes, Failure> {
    let bytes = coordinator
        .retry(PATIENCE, || coordinator.source.size(OWN, name))
        .await
        .map_err(Failure::Interrupted)?
        .unwrap_or(0);
    coordinator
        .read(OWN, &ManifestFile { name: name.into(), bytes, ..ManifestFile::default() }, range.unwrap_or(0..bytes))
        .await
}
