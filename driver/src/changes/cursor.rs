//! A group's position in one shard, and the shard's head.

use uuid::Uuid;

use super::ChangeError;

/// The state of a shard of the stream. Times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    pub shard: usize,
    pub shards: usize,
    pub last_sequence: i64,
    pub complete_until: Option<i64>,
    pub started_at: i64,
    pub truncations: i32,
}

/// A row of `NAME_cursors`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub owner: Option<Uuid>,
    /// It begins as the time of the group's creation, so that a new group has higher tokens than the group that it replaces.
    pub fencing_token: i64,
    pub position: Position,
}

/// How far a shard has been delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The last delivered change.
    pub sequence: i64,
    /// All writes that were acknowledged before this time are delivered.
    pub complete_until: Option<i64>,
    /// The `started_at` of the shard that the position belongs to.
    pub started_at: i64,
    /// The group needs no change from before this time. Operators see its lag by it until there is a `complete_until`.
    pub began_with: i64,
    /// The token from which the initial scan continues; `None` after its end.
    pub scan_from: Option<i64>,
    /// The number of the table's truncations before the position.
    pub truncations: i32,
    /// Whether the next change is a truncation.
    pub is_waiting: bool,
}

impl Position {
    /// Checks that the position belongs to the shard with this head.
    pub fn check(&self, head: &Head, table: &str) -> Result<(), ChangeError> {
        let reason = if head.started_at != self.started_at {
            "capture was off for a while, or all replicas of the shard were lost"
        } else if head.last_sequence < self.sequence {
            "the stream has gone back, as after a rollback of the cluster"
        } else if head.last_sequence == self.sequence && head.truncations > self.truncations {
            "a truncation has expired before it was read"
        } else {
            return Ok(());
        };
        Err(ChangeError::CursorLost(format!(
            "The position in shard {} of {table} is not valid any more: {reason}",
            head.shard
        )))
    }

    /// Moves past the truncation that the position waits for.
    pub fn pass_truncation(&mut self) {
        (self.sequence, self.truncations, self.is_waiting) = (self.sequence + 1, self.truncations + 1, false);
    }
}

/// The first and the last token of a shard. The shards are equal slices of the token space.
pub(super) fn tokens(shard: usize, shards: usize) -> (i64, i64) {
    let start = |shard: usize| ((shard as u128) << 64).div_ceil(shards as u128);
    let token = |offset: u128| (offset as u64 ^ (1 << 63)).cast_signed();
    (token(start(shard)), token(start(shard + 1) - 1))
}

#[test]
fn shards_cover_the_token_space() {
    assert_eq!(tokens(0, 1), (i64::MIN, i64::MAX));
    assert_eq!([tokens(0, 2), tokens(1, 2)], [(i64::MIN, -1), (0, i64::MAX)]);
    assert_eq!(tokens(0, 3).1 + 1, tokens(1, 3).0);
}
