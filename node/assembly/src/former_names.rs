//! Names from earlier releases, kept so that programs still compile.

use starling_storage::store::StoreError;

use crate::EpochLog;

#[doc(hidden)]
impl EpochLog {
    pub fn has_wide_parts(&self) -> bool {
        self.has_untrimmed_checkpoints()
    }

    pub fn narrow_parts(&self) -> Result<(), StoreError> {
        self.trim_checkpoints()
    }
}
