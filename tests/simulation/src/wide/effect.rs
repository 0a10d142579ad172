//! The effects of writes on a row, and how they merge.

use std::cmp::Reverse;

use super::table::Column;

/// When a cell or marker expires. The client knows a range only, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiryWindow {
    pub earliest_s: i64,
    pub latest_s: i64,
    pub ttl_s: i64,
    /// Number of the write.
    pub write: u32,
}

/// An effect of a write on one row, or on the static row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Deletes the row up to this timestamp.
    Delete { timestamp: i64 },
    /// Deletes the collection up to this timestamp.
    Clear { column: Column, timestamp: i64 },
    /// Row marker of an INSERT: the row exists even without values.
    Marker { timestamp: i64, expiry: Option<ExpiryWindow> },
    /// A cell, or an element of a collection under its key (`path`). `value: None` is a tombstone.
    Cell { column: Column, path: i32, timestamp: i64, value: Option<i64>, expiry: Option<ExpiryWindow> },
}

/// The visible content of a row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// Whether the row exists.
    pub is_there: bool,
    /// `v`, or `s` in the static row.
    pub value: Option<i64>,
    /// The timestamp of `v`.
    pub written: Option<i64>,
    /// `b`: the number of the blob.
    pub blob: Option<i64>,
    pub map: Vec<(i32, i64)>,
    pub set: Vec<i32>,
}

type Rank = (i64, u8, Option<(i64, Reverse<i64>)>, Option<i64>);

impl Effect {
    /// Order of two effects on the same cell or marker: the greater one wins.
    fn rank(&self) -> Rank {
        let order = |expiry: &Option<ExpiryWindow>| expiry.map(|e| (e.earliest_s, Reverse(e.ttl_s)));
        match self {
            Effect::Delete { timestamp } | Effect::Clear { timestamp, .. } => (*timestamp, 0, None, None),
            Effect::Marker { timestamp, expiry } => (*timestamp, u8::from(expiry.is_some()), order(expiry), None),
            Effect::Cell { timestamp, value: None, .. } => (*timestamp, 2, None, None),
            Effect::Cell { timestamp, value, expiry, .. } => {
                (*timestamp, u8::from(expiry.is_some()), order(expiry), *value)
            }
        }
    }

    fn is_at_spot_of(&self, other: &Effect) -> bool {
        match (self, other) {
            (Effect::Delete { .. }, Effect::Delete { .. }) | (Effect::Marker { .. }, Effect::Marker { .. }) => true,
            (Effect::Clear { column: a, .. }, Effect::Clear { column: b, .. }) => a == b,
            (Effect::Cell { column: a, path: x, .. }, Effect::Cell { column: b, path: y, .. }) => a == b && x == y,
            _ => false,
        }
    }

    fn timestamp(&self) -> i64 {
        self.rank().0
    }

    /// Whether this effect makes the other one irrelevant.
    pub fn supersedes(&self, other: &Effect) -> bool {
        if self.is_at_spot_of(other) {
            return self.rank() >= other.rank();
        }
        match (self, other) {
            (Effect::Delete { timestamp }, _) => *timestamp >= other.timestamp(),
            (Effect::Clear { column, timestamp }, Effect::Cell { column: theirs, .. }) => {
                column == theirs && *timestamp >= other.timestamp()
            }
            _ => false,
        }
    }

    /// Its expiry, if it has one.
    pub fn expiry(&self) -> Option<&ExpiryWindow> {
        match self {
            Effect::Marker { expiry, .. } | Effect::Cell { expiry, .. } => expiry.as_ref(),
            Effect::Delete { .. } | Effect::Clear { .. } => None,
        }
    }
}

impl Effect {
    /// Its expiry, to be changed.
    pub fn expiry_mut(&mut self) -> Option<&mut ExpiryWindow> {
        match self {
            Effect::Marker { expiry, .. } | Effect::Cell { expiry, .. } => expiry.as_mut(),
            Effect::Delete { .. } | Effect::Clear { .. } => None,
        }
    }
}

/// Merges an effect into a list of effects, and drops those that it makes irrelevant.
pub fn add(effects: &mut Vec<Effect>, effect: Effect) {
    if effects.iter().any(|known| known.supersedes(&effect)) {
        return;
    }
    effects.retain(|known| !effect.supersedes(known));
    effects.push(effect);
}

/// The visible content after these effects. `is_alive` tells which effects have not expired.
pub fn content(effects: &[Effect], is_alive: impl Fn(&Effect) -> bool) -> Content {
    let mut content = Content::default();
    for effect in effects {
        if !is_alive(effect) {
            continue;
        }
        match *effect {
            Effect::Marker { .. } => content.is_there = true,
            Effect::Cell { column, path, value: Some(value), timestamp, .. } => {
                content.is_there = true;
                match column {
                    Column::V | Column::S => (content.value, content.written) = (Some(value), Some(timestamp)),
                    Column::B => content.blob = Some(value),
                    Column::Written => {}
                    Column::M => content.map.push((path, value)),
                    Column::T => content.set.push(path),
                }
            }
            Effect::Cell { value: None, .. } | Effect::Delete { .. } | Effect::Clear { .. } => {}
        }
    }
    content.map.sort_unstable();
    content.set.sort_unstable();
    content
}

impl std::fmt::Display for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if !self.is_there {
            return write!(f, "nothing");
        }
        let Content { value, written, blob, map, set, .. } = self;
        write!(f, "{{value {value:?} at {written:?}, blob {blob:?}, map {map:?}, set {set:?}}}")
    }
}
