//! Finds the first columns of a file that can be its primary key.

use starling_driver::Value;

use crate::copy::keys::{self, KeySet};

/// A longer key is unique only by chance.
const KEY_COLUMNS_MAX: usize = 3;
/// A longer text or blob is content, and no key.
const KEY_BYTES_MAX: usize = 1_024;

/// Checks for each length whether so many first columns have a different value in each row.
pub(super) struct KeySearch {
    /// `None` once a length is ruled out.
    prefixes: Vec<Option<KeySet>>,
    /// The last number of the first column, as long as that column only rises. It is then unique in a file of any size.
    rising: Option<i64>,
}

fn can_be_key(value: &Value) -> bool {
    match value {
        Value::Text(text) => (1..=KEY_BYTES_MAX).contains(&text.len()),
        Value::Blob(bytes) => (1..=KEY_BYTES_MAX).contains(&bytes.len()),
        Value::Uuid(_)
        | Value::Date(_)
        | Value::Time(_)
        | Value::Timestamp(_)
        | Value::Varint(_)
        | Value::Boolean(_) => true,
        _ => value.as_i64().is_some(),
    }
}

impl KeySearch {
    pub fn new(columns: usize) -> KeySearch {
        KeySearch {
            prefixes: (0..columns.min(KEY_COLUMNS_MAX)).map(|_| Some(KeySet::default())).collect(),
            rising: Some(i64::MIN),
        }
    }

    pub fn add(&mut self, row: &[Value]) {
        self.rising = row[0].as_i64().filter(|number| self.rising.is_some_and(|last| last < *number));
        for (last, prefix) in self.prefixes.iter_mut().enumerate() {
            let values = &row[..=last];
            prefix.take_if(|seen| {
                seen.is_full() || !values.iter().all(can_be_key) || !seen.insert(keys::hash(0, values.iter()))
            });
        }
    }

    /// The number of columns of the shortest key.
    pub fn length(&self) -> Option<usize> {
        self.rising.map(|_| 1).or_else(|| self.prefixes.iter().position(Option::is_some).map(|last| last + 1))
    }
}
