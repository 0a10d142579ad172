//! A stream that cannot be published.

use starling_driver::{ConsistencyLevel, CqlError, DriverError};

use super::{Shop, rebuild};
use crate::harness::{Exposition, admin_ok, http_get, wait_until};

#[test]
fn a_full_outbox_refuses_writes_and_loses_none() {
    let mut shop = Shop::with_orders("streams-full", 3, "cdc_outbox_size: 1MiB\n");
    shop.wait_until_complete("shop.orders");
    (1..3).for_each(|node| shop.cluster.node(node).kill());
    let (address, note, mut acknowledged) = (shop.cluster.address(0), "x".repeat(20_000), 0);
    let insert = |shop: &Shop, id: i32, level| {
        let insert =
            shop.client.session.cql("INSERT INTO shop.orders (customer, id, note) VALUES ('ada', ?, ?)", (id, &note));
        shop.client.runtime.block_on(insert.consistency(level).run())
    };
    wait_until("a write is refused", || match insert(&shop, acknowledged, ConsistencyLevel::One) {
        Err(DriverError::Server(CqlError::CdcWriteFailure(message))) => message.contains("cdc_outbox_size"),
        written => {
            acknowledged += i32::from(written.is_ok());
            false
        }
    });
    assert!(admin_ok(address, &["streams"]).contains("REFUSED"));
    wait_until("the page names the problem", || {
        http_get(address, "/v1/health").unwrap().1.contains("Writes to shop.orders are refused")
    });

    (1..3).for_each(|node| shop.cluster.node(node).start());
    wait_until("writes are accepted again", || insert(&shop, -1, ConsistencyLevel::All).is_ok());
    let copy = rebuild(&shop.export("shop.orders"));
    assert_eq!(copy.len(), acknowledged as usize + 1);
    assert!(copy == shop.rows("shop.orders"));
}

#[test]
fn the_touches_of_a_large_deletion_wait_for_room_in_the_outbox() {
    const ROWS: i32 = 20_000;
    let shop = Shop::start("streams-large-deletion", 1, "cdc_outbox_size: 1MiB\n");
    shop.run("CREATE TABLE shop.wide (k text, c int, PRIMARY KEY (k, c))");
    let key = "k".repeat(150);
    for first in (0..ROWS).step_by(500) {
        let inserts =
            Vec::from_iter((first..first + 500).map(|c| format!("INSERT INTO shop.wide (k, c) VALUES ('{key}', {c})")));
        shop.run(&format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", inserts.join(" ")));
    }
    shop.run("ALTER TABLE shop.wide WITH cdc = true");
    shop.wait_until_complete("shop.wide");
    shop.run(&format!("DELETE FROM shop.wide WHERE k = '{key}'"));
    wait_until("all touches are published", || {
        let page = Exposition::of(shop.cluster.address(0));
        let outbox_bytes = page.sum("starling_stream_outbox_bytes", &[]);
        assert!(outbox_bytes < f64::from(1 << 20), "the outbox has {outbox_bytes} bytes, so writes are refused");
        page.sum("starling_stream_changes_published_total", &[]) > f64::from(ROWS)
    });
}
