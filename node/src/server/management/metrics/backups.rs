//! Backups of snapshots.

use std::fmt;
use std::sync::atomic::Ordering;

use super::page::Page;
use crate::server::platform::archive::Uploads;
use crate::server::platform::world::World;

pub(super) fn write(page: &mut Page<'_>, world: &World) -> fmt::Result {
    page.gauge(
        "backup_last_success_timestamp_seconds",
        "When a backup with this node's checkpoint last became restorable, as a Unix time. 0 means never. The \
         value survives a restart.",
        Uploads::last_success_s(&world.store),
    )?;
    page.counter(
        "backup_failures",
        "Failed steps of a backup: taking the checkpoint, writing its manifest, uploading it or checking the \
         upload.",
        world.uploads.backup_failures.load(Ordering::Relaxed),
    )
}
