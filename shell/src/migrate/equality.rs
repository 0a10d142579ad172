//! Decides whether a row on the target is a right copy of a row on the source.

use starling_driver::{Bytes, CqlType, Value};

use super::cells::EXPIRY_TOLERANCE_S;
use super::layout::{Layout, SelectedRow, Slot, Storage};
use super::wire::bytes_of;
use crate::encodings::{canonical, sorted};

/// Returns other bytes that a right copy can have for a value, if there are some.
type Respell = fn(&CqlType, &[u8]) -> Option<Bytes>;

/// Compares the bytes of two rows, and when their cells expire.
pub(super) fn are_equal(layout: &Layout, source: &SelectedRow, target: &SelectedRow) -> bool {
    let keys = source.key.iter().zip(&target.key).zip(layout.key_types());
    let is_same_key = keys.enumerate().all(|(index, ((ours, theirs), cql_type))| {
        ours == theirs || index >= layout.partition_key_length && is_same(cql_type, ours, theirs, canonical)
    });
    let later_s = target.read_at.saturating_duration_since(source.read_at).as_secs_f64()
        - source.read_at.saturating_duration_since(target.read_at).as_secs_f64();
    let mut slots = layout.slots.iter().zip(source.slots.iter().zip(&target.slots));
    is_same_key
        && slots.all(|(slot, (ours, theirs))| {
            is_same_value(slot, &ours.value, &theirs.value)
                && (!layout.shows_times(slot) || expire_together(&ours.ttl, &theirs.ttl, later_s))
        })
}

/// The copy may have to give a list other write times, so lists do not count.
pub(super) fn have_same_write_times(layout: &Layout, source: &SelectedRow, target: &SelectedRow) -> bool {
    let mut slots = layout.slots.iter().zip(source.slots.iter().zip(&target.slots));
    slots.all(|(slot, (ours, theirs))| slot.storage == Storage::List || ours.write_time == theirs.write_time)
}

fn is_same_value(slot: &Slot, ours: &Value, theirs: &Value) -> bool {
    match (&slot.cql_type, ours, theirs) {
        _ if ours == theirs => true,
        (CqlType::List(element) | CqlType::Set(element), Value::List(ours), Value::List(theirs)) => {
            let respell: Respell = if slot.storage == Storage::List { sorted } else { canonical };
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| is_same(element, ours, theirs, respell))
        }
        (CqlType::Map(keys, values), Value::Map(ours), Value::Map(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| {
                    is_same(keys, &ours.0, &theirs.0, canonical) && is_same(values, &ours.1, &theirs.1, sorted)
                })
        }
        (cql_type, ..) => is_same(cql_type, ours, theirs, sorted),
    }
}

fn is_same(cql_type: &CqlType, ours: &Value, theirs: &Value, respell: Respell) -> bool {
    let respelled =
        |value: &Value| respell(cql_type, bytes_of(value)).unwrap_or_else(|| bytes_of(value).to_vec().into());
    ours == theirs || matches!((ours, theirs), (Value::Blob(_), Value::Blob(_))) && respelled(ours) == respelled(theirs)
}

/// `theirs` was read `later_s` seconds after `ours`.
fn expire_together(ours: &Value, theirs: &Value, later_s: f64) -> bool {
    match (ours, theirs) {
        (Value::Int(ours), Value::Int(theirs)) => {
            (f64::from(*theirs) + later_s - f64::from(*ours)).abs() <= EXPIRY_TOLERANCE_S.into()
        }
        (Value::List(ours), Value::List(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| expire_together(ours, theirs, later_s))
        }
        _ => ours == theirs,
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use starling_cql_lite::collection::encode_list;

    use super::super::layout::Stored;
    use super::*;

    /// A row with a decimal as its partition key and as its clustering key, and with a frozen set of tinyints.
    #[derive(Clone, Copy)]
    struct Sample {
        key: [&'static [u8]; 2],
        set: [&'static [u8]; 2],
        ttl_s: Option<i32>,
        read_s: u64,
    }

    const TWELVE_AND_A_HALF: &[u8] = &[0, 0, 0, 1, 125];
    const WITH_TRAILING_ZERO: &[u8] = &[0, 0, 0, 2, 4, 226];
    const SOURCE: Sample = Sample { key: [WITH_TRAILING_ZERO; 2], set: [&[2], &[1]], ttl_s: Some(3_600), read_s: 0 };

    fn is_right_copy(target: Sample) -> bool {
        let cql_type = CqlType::Set(CqlType::TinyInt.into());
        let layout = Layout {
            key: vec![String::new(); 2],
            partition_key_length: 1,
            slots: vec![Slot { selector: String::new(), storage: Storage::Cell, is_static: false, cql_type }],
            types: vec![CqlType::BigInt, CqlType::Decimal, CqlType::Decimal],
            ..Layout::default()
        };
        let began = Instant::now();
        let row = |Sample { key, set, ttl_s, read_s }| SelectedRow {
            token: 0,
            key: key.map(|bytes| Value::Blob(bytes.into())).into(),
            slots: vec![Stored {
                value: Value::Blob(encode_list(&set).unwrap()),
                write_time: Value::Null,
                ttl: ttl_s.map_or(Value::Null, Value::Int),
            }],
            read_at: began + Duration::from_secs(read_s),
        };
        are_equal(&layout, &row(SOURCE), &row(target))
    }

    #[test]
    fn a_respelled_clustering_key_and_a_sorted_set_are_a_right_copy() {
        assert!(is_right_copy(Sample { key: [WITH_TRAILING_ZERO, TWELVE_AND_A_HALF], set: [&[1], &[2]], ..SOURCE }));
        assert!(!is_right_copy(Sample { key: [TWELVE_AND_A_HALF; 2], ..SOURCE }), "that is another partition");
        assert!(!is_right_copy(Sample { set: [&[1], &[3]], ..SOURCE }));
    }

    #[test]
    fn cells_have_to_expire_at_about_the_same_time() {
        assert!(is_right_copy(Sample { ttl_s: Some(3_001), read_s: 600, ..SOURCE }));
        assert!(!is_right_copy(Sample { ttl_s: Some(3_660), ..SOURCE }));
        assert!(!is_right_copy(Sample { ttl_s: None, ..SOURCE }));
    }
}
