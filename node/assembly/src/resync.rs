//! Whether this node may lack writes that it had acknowledged, as its commit log has lost its end.
//!
//! A lost write may be left on one other replica only. So this node answers no reads of a range until it has been compared
//! with all others of it ([anti-entropy](super::anti_entropy), `catching_up.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use starling_planted::{Bug, is_planted};

use super::context::Context;

/// Key that exists in the store while this node may lack writes that it had acknowledged; its value has no meaning.
pub const LOST_TAIL_KEY: &[u8] = b"node/lost_tail";

/// Whether this node may lack writes that it had acknowledged.
pub struct Resync {
    context: Arc<Context>,
    is_needed: AtomicBool,
    pages: AtomicU64,
}

impl Resync {
    pub(super) fn new(context: Arc<Context>) -> Self {
        // If the store cannot be read, the key may be there.
        let is_needed = context.store.get_meta(LOST_TAIL_KEY).map_or(true, |found| found.is_some());
        Resync { context, is_needed: AtomicBool::new(is_needed), pages: AtomicU64::new(0) }
    }

    /// Whether this node has caught up everywhere, or had lost nothing.
    pub fn is_complete(&self) -> bool {
        !self.is_needed.load(Ordering::Relaxed) || is_planted(Bug::LostTailCounts)
    }

    /// Number of answers of other replicas that were compared with this node's data for that.
    pub fn pages(&self) -> u64 {
        self.pages.load(Ordering::Relaxed)
    }

    /// Counts what was compared with another replica, if it was for that.
    pub(super) fn count_page(&self) {
        self.pages.fetch_add(u64::from(!self.is_complete()), Ordering::Relaxed);
    }

    /// Lets this node answer reads although it has not caught up, as when another replica is gone for good. Writes that
    /// only the missing replica had are lost. Blocks until the decision is on disk.
    ///
    /// # Errors
    /// If the decision cannot be stored.
    pub fn accept_loss(&self) -> Result<(), String> {
        self.context.platform.persist(vec![(LOST_TAIL_KEY.to_vec(), None)])?;
        self.is_needed.store(false, Ordering::Relaxed);
        Ok(())
    }
}
