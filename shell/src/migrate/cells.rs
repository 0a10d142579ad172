//! Splits a row into groups of cells that have the same write time and TTL. One statement can write each group.

use std::collections::BTreeMap;
use std::time::Duration;

use starling_driver::{DriverError, Value};

use super::layout::{Slot, Storage, Stored};

/// The write time of data for which the source shows none, in microseconds. With the lowest one, every write and deletion by the
/// application wins.
pub(super) const UNKNOWN_WRITTEN_US: i64 = 1;
/// Two cells may expire this many seconds apart. TTLs are whole seconds, and a write reaches two clusters at different moments.
pub(super) const EXPIRY_TOLERANCE_S: u32 = 10;
/// The longest TTL that a statement can have: 20 years. The source can show more if its clock is behind that of the write.
const TTL_MAX_S: i32 = 630_720_000;

/// The write time and the TTL of a cell. A TTL of 0 means none, as in a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Times {
    pub written_us: i64,
    pub ttl_s: i32,
}

impl Times {
    fn of(write_time: &Value, ttl: &Value) -> Result<Times, DriverError> {
        let missing = || DriverError::Protocol("the source has returned a value without its write time".to_owned());
        let ttl_s = if let Value::Int(ttl_s) = ttl { *ttl_s } else { 0 };
        Ok(Times { written_us: write_time.as_i64().ok_or_else(missing)?, ttl_s })
    }

    /// Gives these times to a field, or to each element of a collection.
    pub fn for_each_cell_of(self, value: Value) -> Stored {
        let repeated = |time: Value| match &value {
            Value::List(elements) => Value::List(vec![time; elements.len()]),
            Value::Map(entries) => Value::List(vec![time; entries.len()]),
            _ => time,
        };
        Stored { write_time: repeated(Value::BigInt(self.written_us)), ttl: repeated(Value::Int(self.ttl_s)), value }
    }

    /// The values for `USING TIMESTAMP ? AND TTL ?`, for a cell that was read so long ago. A slow write must not prolong the TTL.
    pub fn bound(self, age: Duration) -> [Value; 2] {
        let left_s = self.ttl_s.saturating_sub(age.as_secs().try_into().unwrap_or(i32::MAX));
        [Value::BigInt(self.written_us), Value::Int(if self.ttl_s == 0 { 0 } else { left_s.clamp(1, TTL_MAX_S) })]
    }
}

/// The times of each element of a collection.
pub(super) fn element_times(stored: &Stored, elements: usize) -> Result<Vec<Times>, DriverError> {
    fn at(times: &Value, index: usize) -> &Value {
        if let Value::List(times) = times { times.get(index).unwrap_or(&Value::Null) } else { &Value::Null }
    }
    (0..elements).map(|index| Times::of(at(&stored.write_time, index), at(&stored.ttl, index))).collect()
}

/// For each group, oldest first: a value for every slot, which is unset if the slot has no cell in the group.
pub(super) type Groups = BTreeMap<Times, Vec<Value>>;

/// Lists and counters are left out.
pub(super) fn groups<'a>(slots: impl ExactSizeIterator<Item = (&'a Slot, &'a Stored)>) -> Result<Groups, DriverError> {
    let (count, mut groups) = (slots.len(), Groups::new());
    let unset = || vec![Value::Unset; count];
    for (index, (slot, stored)) in slots.enumerate() {
        match (slot.storage, &stored.value) {
            (Storage::List | Storage::Counter, _) | (_, Value::Null) => {}
            (Storage::Elements, Value::List(elements)) => {
                for (times, element) in element_times(stored, elements.len())?.into_iter().zip(elements) {
                    match &mut groups.entry(times).or_insert_with(unset)[index] {
                        Value::List(group) => group.push(element.clone()),
                        place => *place = Value::List(vec![element.clone()]),
                    }
                }
            }
            (Storage::Elements, Value::Map(entries)) => {
                for (times, entry) in element_times(stored, entries.len())?.into_iter().zip(entries) {
                    match &mut groups.entry(times).or_insert_with(unset)[index] {
                        Value::Map(group) => group.push(entry.clone()),
                        place => *place = Value::Map(vec![entry.clone()]),
                    }
                }
            }
            (_, value) => {
                groups.entry(Times::of(&stored.write_time, &stored.ttl)?).or_insert_with(unset)[index] = value.clone();
            }
        }
    }
    Ok(groups)
}

#[test]
fn cells_and_elements_are_grouped_by_their_times() {
    use Value::{BigInt, Int, List, Null, Unset};
    let slots = [Storage::Cell, Storage::Elements].map(|storage| Slot {
        selector: String::new(),
        storage,
        is_static: false,
        cql_type: starling_driver::CqlType::Int,
    });
    let stored = [
        Stored { value: Int(7), write_time: BigInt(20), ttl: Null },
        Stored {
            value: List(vec![Int(1), Int(2), Int(3)]),
            write_time: List(vec![BigInt(20), BigInt(10), BigInt(20)]),
            ttl: List(vec![Null, Int(60), Null]),
        },
    ];
    let found: Vec<(Times, Vec<Value>)> = groups(slots.iter().zip(&stored)).unwrap().into_iter().collect();
    let expected = [
        (Times { written_us: 10, ttl_s: 60 }, vec![Unset, List(vec![Int(2)])]),
        (Times { written_us: 20, ttl_s: 0 }, vec![Int(7), List(vec![Int(1), Int(3)])]),
    ];
    assert_eq!(found, expected);
}

#[test]
fn the_time_since_the_read_is_taken_from_a_ttl() {
    let left = |ttl_s: i32| Times { written_us: 1, ttl_s }.bound(Duration::from_secs(20))[1].clone();
    assert_eq!([0, 5, 60].map(left), [0, 1, 40].map(Value::Int));
}
