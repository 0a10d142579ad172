//! The statements whose result columns a connection has received from PREPARE.
//!
//! In protocol version 4, EXECUTE does not say which columns the client expects. Some drivers decode the rows with the columns
//! from PREPARE even if the response has newer ones. Only UNPREPARED makes them ask again, and a statement's id cannot change with
//! its columns, because other drivers refuse a new id. So if a statement's columns may have changed, a client that skips the result
//! metadata gets UNPREPARED until it has prepared the statement on the same connection.

use std::collections::BTreeMap;

use starling_cluster::LogPosition;

use super::StatementId;

/// A connection remembers at least this many statements, and at most twice as many. The client prepares older ones again.
const STATEMENTS_KEPT: usize = 1_024;

/// For each statement, the position of the schema with which the connection last prepared it.
#[derive(Default)]
pub(crate) struct Described {
    recent: BTreeMap<u128, LogPosition>,
    older: BTreeMap<u128, LogPosition>,
}

impl Described {
    /// Notes that the client gets the statement's columns as of `position`.
    pub fn note(&mut self, id: StatementId, position: LogPosition) {
        if self.recent.len() >= STATEMENTS_KEPT {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(u128::from_ne_bytes(id), position);
    }

    /// Whether the client has got the statement's columns as of `position` or later.
    pub fn is_since(&self, id: &[u8], position: LogPosition) -> bool {
        let Ok(id) = StatementId::try_from(id).map(u128::from_ne_bytes) else { return false };
        self.recent.get(&id).or_else(|| self.older.get(&id)).is_some_and(|described| *described >= position)
    }
}

#[test]
fn only_the_latest_statements_are_remembered() {
    let (mut described, id) = (Described::default(), |number: usize| (number as u128).to_be_bytes());
    for number in 0..5 * STATEMENTS_KEPT {
        described.note(id(number), LogPosition::FIRST);
        assert!(described.is_since(&id(number.saturating_sub(STATEMENTS_KEPT - 1)), LogPosition::FIRST));
        assert!(described.recent.len() + described.older.len() <= 2 * STATEMENTS_KEPT);
    }
}
