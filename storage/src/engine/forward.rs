//! The methods that an engine only passes on.

/// Implements each of these methods by the same method of the field `engine`, or with `name = other(..)` by another method of `self`.
#[doc(hidden)]
#[macro_export]
macro_rules! forward_to_engine {
    ($($name:ident = $other:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)+) => {
        $(fn $name(&self, $($argument: $kind),*) $(-> $result)? {
            self.$other($($argument),*)
        })+
    };
    ($($name:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)*) => {
        $(fn $name(&self, $($argument: $kind),*) $(-> $result)? {
            self.engine.$name($($argument),*)
        })*
    };
}

/// Forwards the methods of [`Engine`](super::Engine) that neither read nor change rows. It needs the names `engine` and `EngineError`.
macro_rules! forward_upkeep {
    () => {
        engine::forward::forward! {
            prepare_ingest(files: &[engine::StagedFile]) -> Result<(), EngineError>;
            sync() -> Result<(), EngineError>;
            flush() -> Result<(), EngineError>;
            release_logs() -> Result<(), EngineError>;
            tombstone_runs() -> (usize, usize);
            compact_tombstone_run() -> Result<bool, EngineError>;
            compact_tiers(is_enabled: &dyn Fn() -> bool, must_stop: &dyn Fn() -> bool) -> Result<bool, EngineError>;
            compact() -> Result<(), EngineError>;
            compact_range(space: engine::Space, start: &[u8], end: &[u8], deleted_bytes: u64)
                -> Result<engine::Compacted, EngineError>;
            checkpoint(name: &str) -> Result<(), EngineError>;
            change_checkpoint(name: &str, batch: engine::Batch, reclaimed: &[(engine::Space, Vec<u8>, Vec<u8>)])
                -> Result<(), EngineError>;
            erase_from_checkpoint(name: &str, batch: engine::Batch, erased: &[(engine::Space, Vec<u8>, Vec<u8>)])
                -> Result<(), EngineError>;
            remove_checkpoint(name: &str) -> Result<(), EngineError>;
            open_copy(directory: &std::path::Path) -> Result<std::sync::Arc<dyn engine::Engine>, EngineError>;
            open_copy_as(directory: &std::path::Path, mode: engine::CopyMode)
                -> Result<std::sync::Arc<dyn engine::Engine>, EngineError>;
            sorted_files() -> Result<Vec<engine::SortedFile>, EngineError>;
            has_files() -> bool;
            large_values() -> Option<&dyn engine::large_values::LargeValues>;
            row_files() -> Option<&dyn engine::row_files::RowFiles>;
            set_block_options(tables: &[(starling_model::model::TableId, starling_model::table_options::BlockOptions)]);
            range_bytes(space: engine::Space, start: &[u8], end: &[u8]) -> u64;
            wait_for_snapshots() -> bool;
            limit_background_writes(bytes_per_s: u64);
            disk_needs() -> engine::DiskNeeds;
            limit_disk_use(limit: engine::DiskLimit, needs: &engine::DiskNeeds);
            reencrypt_part() -> Result<bool, EngineError>;
            key_uses() -> Result<Vec<engine::KeyUse>, EngineError>;
            size() -> engine::EngineSize;
            space_bytes(space: engine::Space) -> u64;
            has_lost_tail() -> bool;
            acknowledge_lost_tail() -> Result<(), EngineError>;
            failure() -> Option<EngineError>;
        }
    };
}

pub(crate) use {forward_to_engine as forward, forward_upkeep};
