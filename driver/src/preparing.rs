//! Lets all requests that a node has answered with UNPREPARED share one PREPARE for each statement.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use crate::statement::{Preparation, PreparedStatement};

/// At this number of statements, those that no request is preparing are forgotten.
const STATEMENTS_MAX: usize = 1_024;

/// The latest answer to a statement's PREPARE, and when it arrived. The request that sends a PREPARE holds the lock.
pub(crate) type Latest = tokio::sync::Mutex<Option<(Instant, Arc<Preparation>)>>;

/// A statement's default keyspace and text.
type Key = (Option<String>, String);

/// The statements that were prepared again on one node.
#[derive(Default)]
pub(crate) struct Preparing(Mutex<HashMap<Key, Arc<Latest>>>);

impl Preparing {
    pub fn latest(&self, statement: &PreparedStatement) -> Arc<Latest> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (statement.keyspace().map(str::to_owned), statement.cql().to_owned());
        if all.len() >= STATEMENTS_MAX && !all.contains_key(&key) {
            all.retain(|_, latest| Arc::strong_count(latest) > 1);
        }
        all.entry(key).or_default().clone()
    }
}
