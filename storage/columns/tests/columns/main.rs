//! Blocks come back as they were, stay readable by later releases, and are small.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

mod blocks;

use blocks::{Entries, block, key, messages, readings, row};
use proptest::collection::vec;
use proptest::prelude::*;
use starling_columns::{compress, decode, decoded_length, encode};

/// Never change these files: data files have such blocks.
const GOLDEN: [&[u8]; 4] = [
    include_bytes!("golden/ascending.bin"),
    include_bytes!("golden/descending.bin"),
    include_bytes!("golden/messages.bin"),
    include_bytes!("golden/whole.bin"),
];

#[test]
fn stored_blocks_stay_readable() {
    for (stored, entries) in GOLDEN.into_iter().zip([readings(false), readings(true), messages(), messages()]) {
        assert_eq!(decode(stored), Ok(block(&entries)));
    }
}

#[test]
fn columns_are_much_smaller_than_a_compressed_block() {
    for (entries, bytes_per_row) in [(readings(false), 4), (readings(true), 4), (messages(), 28)] {
        let [by_column, whole] = [encode, compress].map(|store| store(&block(&entries), 1).unwrap().len());
        assert!(by_column <= bytes_per_row * entries.len() && by_column * 3 < whole * 2, "{by_column}, {whole}");
    }
}

#[test]
fn a_hash_index_is_left_out_and_other_features_are_refused() {
    let plain = block(&messages());
    let (content, footer) = plain.split_last_chunk::<4>().unwrap();
    let with_flag = |flag: u8| [content, &[9, 9, 9, 3, 0], &footer[..3], &[flag]].concat();
    assert_eq!(decode(&encode(&with_flag(0x80), 1).unwrap()).unwrap(), plain);
    assert_eq!(encode(&with_flag(0x90), 1), None);
}

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..3u64, any::<u64>(), (0..64u32, 0..2u64).prop_map(|(bit, less)| (1u64 << bit).wrapping_neg() - less)]
}

/// A column of values with one kind of pattern.
fn column() -> impl Strategy<Value = Vec<Option<Vec<u8>>>> {
    let bytes = |numbers: Vec<u64>, length: usize| {
        Vec::from_iter(numbers.iter().map(|number| Some(number.to_be_bytes().repeat(5)[40 - length..].to_vec())))
    };
    let steps = (vec(number(), 1..9), number()).prop_map(|(noise, step)| {
        Vec::from_iter((0..60).map(|at| step.wrapping_mul(at as u64) ^ noise.get(at).unwrap_or(&0)))
    });
    let decimal = prop_oneof![60 => (-9_999..9_999).prop_map(|number| f64::from(number) / 100.0), 1 => any::<f64>()];
    prop_oneof![
        (prop_oneof![vec(number(), 1..60), steps], 0..40usize)
            .prop_map(move |(numbers, length)| bytes(numbers, length)),
        vec(decimal.clone().prop_map(|value| Some(value.to_be_bytes().to_vec())), 1..60),
        vec(decimal.prop_map(|value| Some((value as f32).to_be_bytes().to_vec())), 1..60),
        vec(proptest::option::of(vec(any::<u8>(), 0..50)), 1..60),
    ]
}

proptest! {
    /// The encoder checks its result, so a block that it refuses is a failure too.
    #[test]
    fn any_rows_come_back(
        rows in vec((0..3u8, number(), 0..3u64, any::<(u8, u8)>()), 1..80),
        columns in vec(column(), 1..5),
    ) {
        let entry = |(index, (partition, time, ttl_s, (place, noise))): (usize, (u8, u64, u64, (u8, u8)))| {
            let values = Vec::from_iter(columns.iter().map(|column| column[index % column.len()].clone()));
            let mut value = row(time, ttl_s, &values[1..]);
            value.get_mut(usize::from(place)).into_iter().for_each(|byte| *byte ^= noise & 0x8F);
            (key(partition, &[&[0x40], values[0].as_deref().unwrap_or_default()].concat(), time), value)
        };
        let plain = block(&rows.into_iter().enumerate().map(entry).collect::<Entries>());
        prop_assert_eq!(encode(&plain, 1).map(|stored| decode(&stored)), Some(Ok(plain)));
    }

    #[test]
    fn damaged_blocks_cause_no_panic(index in 0..GOLDEN.len(), flips in vec(any::<(usize, u8)>(), 1..20)) {
        for (at, bits) in flips {
            let (mut stored, at) = (GOLDEN[index].to_vec(), at % GOLDEN[index].len());
            prop_assert!(decode(&stored[..at]).is_err());
            stored[at] ^= bits;
            prop_assert!(decode(&stored).ok().is_none_or(|block| Ok(block.len()) == decoded_length(&stored)));
        }
    }
}
