//! Names from earlier releases, kept so that programs still compile.

use starling_storage::store::StoreError;

pub use crate::derived::{change_streams as streams, materialized_views as materialized};
use crate::replica::epoch_log::EpochLog;

#[doc(hidden)]
impl EpochLog {
    pub fn has_wide_parts(&self) -> bool {
        self.has_untrimmed_checkpoints()
    }

    pub fn narrow_parts(&self) -> Result<(), StoreError> {
        self.trim_checkpoints()
    }
}
