//! Names from earlier releases, kept so that programs still compile.

use std::sync::Arc;

use starling_storage::store::StoreError;

pub use crate::derived::{change_streams as streams, materialized_views as materialized};
use crate::node::Node;
use crate::replica::epoch_log::EpochLog;
pub use crate::shared::cluster_state::ClusterState as View;

#[doc(hidden)]
impl EpochLog {
    pub fn has_wide_parts(&self) -> bool {
        self.has_untrimmed_checkpoints()
    }

    pub fn narrow_parts(&self) -> Result<(), StoreError> {
        self.trim_checkpoints()
    }
}

impl Node {
    /// The former name of [`Node::cluster_state`].
    pub fn view(&self) -> Option<Arc<View>> {
        self.cluster_state()
    }
}
