//! A lock for state that every request reads, and that seldom changes. A reader locks one of eight shards, chosen by its thread, so the cores do not
//! all compete for one cache line. Like the locks of `parking_lot`, it is not poisoned by a panic.
#![doc(hidden)]

use std::sync::PoisonError;

use crossbeam_utils::sync;

#[derive(Debug, Default)]
pub struct ShardedLock<T>(sync::ShardedLock<T>);

impl<T> ShardedLock<T> {
    pub fn new(value: T) -> Self {
        ShardedLock(sync::ShardedLock::new(value))
    }

    #[inline]
    pub fn read(&self) -> sync::ShardedLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn write(&self) -> sync::ShardedLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}
