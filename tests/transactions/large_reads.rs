//! A read of one partition that exceeds a replica's usual answer still shows each batch whole or not at all.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

use starling_ring::ConsistencyLevel::{self, Quorum, Serial};

use super::{numbers, repeat_until_answered, three_nodes};
use crate::log::client::Client;

const TABLE: &str = "accounts (k int, c int, balance bigint, padding text, PRIMARY KEY (k, c))";
/// The reads go on until so many of them have overlapped a transfer.
const OVERLAPS: usize = 10;

/// Moves money between the first and the last of so many rows, and checks that `select` always returns balances that add up to 0.
fn check_transfers(name: &str, (rows, padding_bytes): (usize, usize), select: &str, level: ConsistencyLevel) {
    let cluster = three_nodes(name, 3, &[TABLE]);
    let mut writer = Client::connect(cluster.address(0));
    let padding = "x".repeat(padding_bytes);
    let insert = |c| format!("INSERT INTO ks.accounts (k, c, balance, padding) VALUES (0, {c}, 0, '{padding}');");
    for chunk in (0..rows).map(insert).collect::<Vec<_>>().chunks(100) {
        repeat_until_answered(&mut writer, &format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", chunk.concat()), Quorum);
    }
    let condition = if level == Serial { "IF EXISTS" } else { "" };
    let set = |c: usize, to: i64| format!("UPDATE ks.accounts SET balance = {to} WHERE k = 0 AND c = {c} {condition};");
    let (transfers, is_over) = (AtomicI64::new(0), AtomicBool::new(false));
    let totals = thread::scope(|scope| {
        let transferring = scope.spawn(|| {
            while !is_over.load(Ordering::SeqCst) {
                let amount = transfers.load(Ordering::SeqCst) + 1;
                let batch = format!("BEGIN BATCH {} {} APPLY BATCH", set(0, amount), set(rows - 1, -amount));
                repeat_until_answered(&mut writer, &batch, Quorum);
                transfers.store(amount, Ordering::SeqCst);
            }
        });
        let reading = scope.spawn({
            let (transfers, address) = (&transfers, cluster.address(0));
            move || {
                let (mut totals, mut overlaps) = (Vec::new(), 0);
                while overlaps < OVERLAPS && !transferring.is_finished() {
                    let before = transfers.load(Ordering::SeqCst);
                    totals.push(numbers(address, select, level).iter().map(|row| row[0]).sum::<i64>());
                    overlaps += usize::from(transfers.load(Ordering::SeqCst) > before);
                }
                totals
            }
        });
        let totals = reading.join();
        is_over.store(true, Ordering::SeqCst);
        totals.unwrap()
    });
    assert!(totals.iter().all(|total| *total == 0), "{totals:?}");
}

#[test]
fn a_page_of_large_rows_shows_plain_batches_whole() {
    check_transfers("large-page", (400, 4_000), "SELECT balance FROM ks.accounts WHERE k = 0", Quorum);
}

#[test]
fn a_sum_of_many_rows_shows_plain_batches_whole() {
    check_transfers("large-sum", (5_200, 0), "SELECT sum(balance) FROM ks.accounts WHERE k = 0", Quorum);
}

/// The first answer ends at its size, and the large answer also needs a higher row limit.
#[test]
fn a_sum_of_many_wide_rows_shows_plain_batches_whole() {
    check_transfers("large-both", (6_000, 300), "SELECT sum(balance) FROM ks.accounts WHERE k = 0", Quorum);
}

#[test]
fn a_serial_read_beyond_the_large_answer_shows_conditional_batches_whole() {
    check_transfers("large-serial", (1_500, 4_000), "SELECT balance FROM ks.accounts WHERE k = 0", Serial);
}
