//! The part of a restore with `--undo`. It creates nothing and can be repeated, so it records no progress.

use starling_storage::store::Store;

use super::job::Job;
use super::resume::Unfinished;
use super::until::Rewind;
use super::writer::Writer;
use crate::server::platform::archive::on_thread;

impl Job {
    pub async fn undo(&self, checkpoints: Vec<Store>, rewind: Rewind, record: Unfinished) -> Result<(), String> {
        let (now, source) = (self.metadata()?, &rewind.source);
        let name = format!("{}.{}", source.keyspace, source.name);
        let target = now.schema.table(&source.keyspace, &source.name).filter(|table| table.uuid == source.uuid);
        let target = target.ok_or_else(|| format!("{name} was dropped after the snapshot"))?.clone();
        self.tracker
            .update(|progress| (progress.tables, progress.table, progress.names) = (1, name.clone(), vec![name]));
        let (node, store, tracker) = (self.node.clone(), self.world.store.clone(), self.tracker.clone());
        let stamps = self.request.undo.clone();
        on_thread(move || {
            Writer::new(&node, &store, &tracker, record).write_deleted(&checkpoints, &rewind, &target, &stamps)
        })
        .await?
    }
}
