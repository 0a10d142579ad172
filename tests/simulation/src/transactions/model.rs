//! The sequential model of one partition of the table `ledger`: what each operation returns and changes.

use std::collections::BTreeMap;

/// The regular columns of a row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Row {
    /// The column `v`.
    pub value: Option<i64>,
    /// The column `l`.
    pub list: Vec<i64>,
}

/// The contents of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Contents {
    /// The static column `version`.
    pub version: Option<i64>,
    /// The rows by their clustering key.
    pub rows: BTreeMap<i32, Row>,
}

/// An operation on one partition. The first field is the clustering key of the row that it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Inserts a row with this value IF NOT EXISTS.
    Insert(i32, i64),
    /// Compare-and-set: if the row's value is the second field, it becomes the third.
    Swap(i32, Option<i64>, i64),
    /// Sets the value IF EXISTS.
    Overwrite(i32, i64),
    /// Deletes the row if it has this value, or with `None` IF EXISTS.
    Delete(i32, Option<i64>),
    /// Appends to the row's list IF EXISTS.
    Append(i32, i64),
    /// Prepends to the row's list IF EXISTS.
    Prepend(i32, i64),
    /// A conditional batch over several rows, guarded by the static column.
    Batch {
        /// The version that the partition must have.
        expected: Option<i64>,
        /// The new version, and the new value of the written rows.
        version: i64,
        /// The rows whose value is set.
        written: Vec<i32>,
        /// A further row, which is deleted.
        deleted: Option<i32>,
    },
    /// Reads the whole partition.
    Read,
    /// Reads the value of one row.
    ReadValue(i32),
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The condition was true.
    Applied,
    /// The condition was false. The row has the columns that the result shows; for a batch, `value` is the version.
    NotApplied(Row),
    /// The result of [`Operation::Read`].
    Contents(Contents),
    /// The result of [`Operation::ReadValue`].
    Value(Option<i64>),
}

impl Operation {
    /// Whether this is a conditional write.
    pub fn is_write(&self) -> bool {
        !matches!(self, Operation::Read | Operation::ReadValue(_))
    }
}

impl Contents {
    /// The value of a row; `None` if there is no such row.
    pub fn value(&self, row: i32) -> Option<i64> {
        self.rows.get(&row)?.value
    }

    /// What an operation returns on these contents.
    pub fn answer(&self, operation: &Operation) -> Answer {
        let compare = |found: Option<i64>, expected: Option<i64>| match found == expected {
            true => Answer::Applied,
            false => Answer::NotApplied(Row { value: found, list: Vec::new() }),
        };
        match *operation {
            Operation::Insert(row, _) => self.rows.get(&row).cloned().map_or(Answer::Applied, Answer::NotApplied),
            Operation::Swap(row, expected, _) | Operation::Delete(row, expected @ Some(_)) => {
                compare(self.value(row), expected)
            }
            Operation::Overwrite(row, _)
            | Operation::Delete(row, None)
            | Operation::Append(row, _)
            | Operation::Prepend(row, _) => match self.rows.contains_key(&row) {
                true => Answer::Applied,
                false => Answer::NotApplied(Row::default()),
            },
            Operation::Batch { expected, .. } => compare(self.version, expected),
            Operation::Read => Answer::Contents(self.clone()),
            Operation::ReadValue(row) => Answer::Value(self.value(row)),
        }
    }

    /// Makes the changes of an operation whose condition is true.
    pub fn apply(&mut self, operation: &Operation) {
        match *operation {
            Operation::Insert(row, value) | Operation::Swap(row, _, value) | Operation::Overwrite(row, value) => {
                self.rows.entry(row).or_default().value = Some(value);
            }
            Operation::Delete(row, _) => _ = self.rows.remove(&row),
            Operation::Append(row, element) => self.rows.entry(row).or_default().list.push(element),
            Operation::Prepend(row, element) => self.rows.entry(row).or_default().list.insert(0, element),
            Operation::Batch { version, ref written, deleted, .. } => {
                self.version = Some(version);
                written.iter().for_each(|row| self.rows.entry(*row).or_default().value = Some(version));
                self.rows.retain(|row, _| Some(*row) != deleted);
            }
            Operation::Read | Operation::ReadValue(_) => {}
        }
    }
}
