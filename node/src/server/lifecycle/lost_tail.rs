//! Whether the end of the log may be lost: under `periodic`, what was written last before the machine lost its power.
//!
//! A node that writes so leaves a mark of this run of the machine, and takes it away when it stops in order. Who finds the mark
//! of an earlier run may have lost something; of the same run, only a process has died, and what it wrote is there.

use std::path::Path;

use starling_assembly::LOST_TAIL_KEY;
use starling_cluster::journal;
use starling_storage::engine::Durability;
use starling_storage::store::{Store, StoreError};

use crate::server::machine::identity;

/// Key of the machine's boot id. It exists under `commitlog_sync: periodic`, until an orderly stop.
const MARK_KEY: &[u8] = b"node/unsynced_in_boot";
/// The mark where the machine does not say which run it is: it is taken for an earlier one.
const UNKNOWN: &[u8] = b"?";

/// Compares the mark, if there is one, and leaves the one of this run if the log `is_periodic`. Whether something may be
/// lost; it stays known until the node has caught up.
pub fn check(store: &Store, boot_id_file: &Path, is_periodic: bool) -> Result<bool, StoreError> {
    let boot = std::fs::read(boot_id_file).unwrap_or_default().trim_ascii().to_vec();
    let boot = if boot.is_empty() { UNKNOWN.to_vec() } else { boot };
    let found = store.meta().get(MARK_KEY)?;
    let is_lost = found.is_some_and(|mark| boot == UNKNOWN || mark != boot);
    let mark = is_periodic.then_some(&boot[..]);
    let lost: &[(&[u8], Option<&[u8]>)] = if is_lost { &[(LOST_TAIL_KEY, Some(b"1"))] } else { &[] };
    store.meta().put_all(&[&[(MARK_KEY, mark)], lost].concat(), Durability::Sync)?;
    Ok(is_lost)
}

/// Whether the end of the log was damaged. Beside data, promises as a voter may be missing, and the numbers of the last
/// starts.
pub fn check_damage(store: &Store) -> Result<bool, StoreError> {
    if !store.engine().has_lost_tail() {
        return Ok(false);
    }
    identity::skip_generations(store)?;
    let lost: [(&[u8], Option<&[u8]>); 2] = [(LOST_TAIL_KEY, Some(b"1")), (journal::FORGETFUL_KEY, Some(b"1"))];
    store.meta().put_all(&lost, Durability::Sync)?;
    store.engine().acknowledge_lost_tail()?;
    Ok(true)
}

/// All that was written is synced, and nothing more is.
pub fn stopped_in_order(store: &Store) -> Result<(), StoreError> {
    store.meta().put_all(&[(MARK_KEY, None)], Durability::Sync)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
    use starling_storage::store::StoreSettings;

    use super::*;

    #[test]
    fn only_what_another_run_of_the_machine_left_unsynced_may_be_lost() {
        let engine = Arc::new(MemoryEngine::new(MemorySettings::default()));
        let store = Store::open(engine, StoreSettings::default()).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("boot_id");
        let starts_in = |boot: &str, is_periodic: bool| {
            std::fs::write(&file, format!("{boot}\n")).unwrap();
            check(&store, &file, is_periodic).unwrap()
        };
        assert!(!starts_in("a", true), "the first time");
        assert!(!starts_in("a", true), "killed");
        assert!(starts_in("b", false), "the power was gone");
        assert!(store.meta().get(LOST_TAIL_KEY).unwrap().is_some());
        assert!(!starts_in("c", true), "it synced each write then");
        stopped_in_order(&store).unwrap();
        assert!(!starts_in("d", true), "stopped in order");
        assert!(check(&store, Path::new("/nonexistent"), true).unwrap(), "nobody knows");
    }
}
