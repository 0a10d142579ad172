//! Where a consumer group begins, and how it is rewound.

use starling_driver::Row;
use starling_driver::changes::{Change, ChangeError, Consumer, Start};

use super::{ORDERS, Shop};
use crate::harness::wait_until;

fn start(shop: &Shop, start: Start) -> Result<Consumer<Row>, ChangeError> {
    let builder = shop.client.session.changes("shop", "orders").group(format!("{start:?}"));
    shop.client.runtime.block_on(builder.start_at(start).start())
}

fn now_ms(shop: &Shop) -> i64 {
    shop.client.lines("SELECT toUnixTimestamp(now()) FROM system.local")[0].parse().unwrap()
}

/// The ids in the events up to the row with the id 9. A truncation counts as -1.
fn ids(shop: &Shop, consumer: &mut Consumer<Row>) -> Vec<i32> {
    let mut ids = Vec::new();
    wait_until("the last row comes", || {
        ids.extend(shop.client.runtime.block_on(consumer.next_batch()).unwrap().into_iter().map(|event| {
            match event.change {
                Change::Upserted { key, .. } | Change::Deleted { key } => key.get::<i32>("id").unwrap(),
                Change::Truncated => -1,
            }
        }));
        ids.contains(&9)
    });
    ids
}

#[test]
fn a_group_begins_now_or_at_a_time_and_is_rewound_while_it_runs() {
    let shop = Shop::with_orders("streams-positions", 1, "");
    shop.insert("ada", 1..2, "");
    shop.wait_until_complete("shop.orders");
    let before = Start::Time(now_ms(&shop));
    shop.run("TRUNCATE shop.orders");
    shop.insert("ada", 2..3, "");
    shop.wait_until_complete("shop.orders");
    let (after, mut running) = (Start::Time(now_ms(&shop)), start(&shop, Start::Now).unwrap());
    shop.insert("ada", 9..10, "");
    assert_eq!(ids(&shop, &mut running), [9]);
    for (from, expected) in
        [(before, &[-1, 2, 9][..]), (after, &[9]), (Start::Oldest, &[1, -1, 2, 9]), (Start::Scan, &[2, 9])]
    {
        assert_eq!(ids(&shop, &mut start(&shop, from).unwrap()), expected, "{from:?}");
        shop.client
            .runtime
            .block_on(shop.client.session.changes::<Row>("shop", "orders").group("Now").rewind(from))
            .unwrap();
        assert_eq!(ids(&shop, &mut running), expected, "rewound to {from:?}");
    }
    assert!(shop.try_export("shop.orders --from 2001-01-01T00:00:00Z").stderr.contains("capture began later"));
    assert!(shop.try_export("shop.orders --from 2201-01-01T00:00:00Z").stderr.contains("in the future"));
    assert!(!shop.exporter("shop.orders --group missing --rewind now").status().unwrap().success());
}

#[test]
fn expired_changes_stop_an_initial_scan_at_once_and_refuse_an_earlier_start() {
    let shop = Shop::start("streams-outlasted", 1, "");
    shop.run(&format!("{ORDERS} WITH cdc = {{'shards': 1, 'ttl': 3}}"));
    shop.insert("ada", 0..1_000, "");
    let mut scanning = start(&shop, Start::Scan).unwrap();
    let early = Start::Time(now_ms(&shop));
    shop.insert("bob", 0..1, "");
    shop.wait_until_complete("shop.orders");
    wait_until("the changes have expired", || {
        shop.client.lines("SELECT count(sequence) FROM shop.orders_changes") == ["0"]
    });
    assert!(matches!(shop.client.runtime.block_on(scanning.next_batch()), Err(ChangeError::CursorLost(_))));
    assert!(start(&shop, early).unwrap_err().to_string().contains("older than the stream's ttl"));
    start(&shop, Start::Time(now_ms(&shop) + 2_000)).unwrap();
}

#[test]
fn a_rewind_leaves_out_changes_that_are_about_to_expire() {
    let shop = Shop::start("streams-margin", 1, "");
    shop.run(&format!("{ORDERS} WITH cdc = {{'shards': 1, 'ttl': 16}}"));
    shop.insert("ada", 1..2, "");
    shop.wait_until_complete("shop.orders");
    let mut running = start(&shop, Start::Now).unwrap();
    // Half of the ttl passes.
    std::thread::sleep(std::time::Duration::from_secs(8));
    shop.client
        .runtime
        .block_on(shop.client.session.changes::<Row>("shop", "orders").group("Now").rewind(Start::Oldest))
        .unwrap();
    shop.insert("ada", 9..10, "");
    assert_eq!(ids(&shop, &mut running), [9]);
}

#[test]
fn a_rewind_keeps_the_rest_of_an_initial_scan() {
    let shop = Shop::start("streams-unfinished", 1, "");
    shop.run(ORDERS);
    shop.insert("ada", 1..2, "");
    shop.run("ALTER TABLE shop.orders WITH cdc = {'shards': 1}");
    drop(start(&shop, Start::Scan).unwrap());
    shop.client
        .runtime
        .block_on(shop.client.session.changes::<Row>("shop", "orders").group("Scan").rewind(Start::Oldest))
        .unwrap();
    shop.insert("ada", 9..10, "");
    assert_eq!(ids(&shop, &mut start(&shop, Start::Scan).unwrap()), [1, 9]);
}
