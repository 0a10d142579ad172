//! Tracks whether this node may lack acknowledged writes because it lost the tail of its commit log.
//!
//! A lost write may survive on only one other replica. So this node answers no reads of a range until repair has
//! brought it in sync with all other replicas of that range ([anti-entropy](super::anti_entropy), `catch_up.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use starling_planted::{Bug, is_planted};

use crate::shared::context::Context;

/// Key that exists in the store while this node may lack writes that it had acknowledged; its value has no meaning.
pub const LOST_TAIL_KEY: &[u8] = b"node/lost_tail";

/// Whether this node may lack writes that it had acknowledged.
pub struct Resync {
    context: Arc<Context>,
    is_catching_up: AtomicBool,
    pages: AtomicU64,
}

impl Resync {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        // If the store cannot be read, assume that the key exists.
        let is_catching_up = context.store.meta().get(LOST_TAIL_KEY).map_or(true, |found| found.is_some());
        Resync { context, is_catching_up: AtomicBool::new(is_catching_up), pages: AtomicU64::new(0) }
    }

    /// Whether this node has caught up on all its ranges, or has lost nothing.
    pub fn is_complete(&self) -> bool {
        !self.is_catching_up.load(Ordering::Relaxed) || is_planted(Bug::LostTailCounts)
    }

    /// Number of repair requests and responses that this node has compared with its data while catching up.
    pub fn pages(&self) -> u64 {
        self.pages.load(Ordering::Relaxed)
    }

    /// Counts one compared repair request or response, if this node is catching up.
    pub(super) fn count_page(&self) {
        self.pages.fetch_add(u64::from(!self.is_complete()), Ordering::Relaxed);
    }

    /// Lets this node answer all reads again. If it has not caught up, for example because another replica is gone for
    /// good, the writes that only that replica had are lost. Blocks until the decision is on disk.
    ///
    /// # Errors
    /// If the decision cannot be stored.
    pub fn accept_loss(&self) -> Result<(), String> {
        self.context.platform.persist(vec![(LOST_TAIL_KEY.to_vec(), None)])?;
        self.is_catching_up.store(false, Ordering::Relaxed);
        Ok(())
    }
}
