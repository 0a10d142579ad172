//! The contents of the exporter's events, and the rows that it cannot export.

use serde_json::json;
use starling_driver::Row;

use super::{Shop, events, rebuild};
use crate::harness::wait_until;

#[test]
fn deletions_in_several_tables_have_their_keys_and_say_whether_the_rows_have_expired() {
    let shop = Shop::with_orders("streams-expired", 1, "");
    shop.insert("bob", 0..1, "");
    shop.run("UPDATE shop.orders USING TTL 1 SET note = 'brief' WHERE customer = 'bob' AND id = 0");
    shop.run("CREATE TABLE shop.t (k int PRIMARY KEY) WITH cdc = {'shards': 1};\nINSERT INTO shop.t (k) VALUES (1) USING TTL 1");
    shop.insert("ada", 0..2, "USING TTL 600");
    shop.run(
        "DELETE FROM shop.orders WHERE customer = 'ada' AND id = 0;\nDELETE FROM shop.orders WHERE customer = 'ada'",
    );
    wait_until("the row has expired", || shop.client.lines("SELECT k FROM shop.t").is_empty());
    // This deletion is published before the expiry of the row's note.
    shop.run("DELETE FROM shop.orders WHERE customer = 'bob' AND id = 0");
    shop.wait_until_complete("shop.orders");
    let mut all = shop.export("shop.orders,shop.t");
    for event in &all {
        assert_eq!(event["value"]["before"], event["key"]);
        assert_eq!(event["value"]["source"]["expired"], event["table"] == "shop.t", "{event}");
    }
    all.sort_by_key(|event| event["key"].to_string());
    all.dedup_by_key(|event| event["key"].clone());
    assert_eq!(all.len(), 4);
}

#[test]
fn a_row_that_cannot_be_exported_is_named_and_can_be_set_aside() {
    let shop = Shop::start("streams-rejects", 1, "");
    shop.run("CREATE TABLE shop.t (k double PRIMARY KEY, v list<float>) WITH cdc = {'shards': 1};\nUPDATE shop.t SET v = [1.5, Infinity] WHERE k IN (NaN, 0.5)");
    assert!(shop.try_export("shop.t --schemas").stderr.contains("the column v of shop.t has NaN or an infinity"));
    let words = "shop.t --group g --format flat --non-finite null";
    let stopped = shop.try_export(words);
    assert!(!stopped.success && stopped.stderr.contains(r#"the row {"k":"NaN"} of shop.t"#), "{}", stopped.stderr);
    let ended = shop.try_export(&format!("{words} --rejects aside"));
    assert!(ended.success && ended.stderr.contains("set aside: 1."), "{}", ended.stderr);
    assert_eq!(rebuild(&events(&ended.stdout)), [r#"{"k":0.5,"v":[1.5,null]}"#]);
    let aside = events(&std::fs::read_to_string(shop.cluster.folder().join("aside")).unwrap());
    assert_eq!((aside.len(), &aside[0]["key"]), (1, &json!({"k": "NaN"})));
}

#[test]
fn other_key_columns_stop_a_group_until_its_copy_is_built_again() {
    let shop = Shop::start("streams-keys", 1, "");
    shop.run("CREATE TYPE shop.id (a int);\nCREATE TABLE shop.t (p int, k frozen<id>, PRIMARY KEY (p, k)) WITH cdc = {'shards': 1};\nINSERT INTO shop.t (p, k) VALUES (1, {a: 1})");
    assert_eq!(shop.export("shop.t --group g").len(), 1);
    for change in ["ALTER TYPE shop.id ADD b int", "ALTER TABLE shop.t RENAME k TO j"] {
        let mut running = shop
            .client
            .runtime
            .block_on(shop.client.session.changes::<Row>("shop", "t").stable_keys().start())
            .unwrap();
        let mut idle = shop
            .client
            .runtime
            .block_on(shop.client.session.changes::<Row>("shop", "t").group("g").stable_keys().start())
            .unwrap();
        shop.run(change);
        let error = shop.client.runtime.block_on(running.next_batch()).unwrap_err().to_string();
        let stopped = shop.try_export("shop.t --group g");
        assert!(
            !stopped.success && stopped.stderr.contains(&error) && error.contains("key column"),
            "{error}; {}",
            stopped.stderr
        );
        assert!(shop.exporter("shop.t --group g --rewind scan").status().unwrap().success());
        shop.client.runtime.block_on(idle.next_batch()).unwrap_err();
        shop.client.runtime.block_on(idle.abandon()).unwrap();
        assert_eq!(rebuild(&shop.export("shop.t --group g")), shop.rows("shop.t"));
    }
}

#[test]
fn a_repeated_static_value_does_not_deliver_its_partition_again() {
    let shop = Shop::with_orders("streams-repeated", 1, "");
    shop.run(
        "ALTER TABLE shop.orders ADD city text STATIC;\nUPDATE shop.orders SET city = 'Bonn' WHERE customer = 'ada'",
    );
    shop.insert("ada", 0..1_000, "");
    shop.wait_until_complete("shop.orders");
    let runtime = &shop.client.runtime;
    let mut consumer =
        runtime.block_on(shop.client.session.changes::<Row>("shop", "orders").initial_scan().start()).unwrap();
    let mut count = 0;
    let mut deliver = |total: usize| {
        wait_until("the events come", || {
            let batch = runtime.block_on(consumer.next_batch()).unwrap();
            count += batch.len();
            batch.is_empty() && count >= total
        });
        assert_eq!(count, total);
    };
    deliver(1_000);
    // The first change also deletes the row of only static values.
    for (city, total) in [("Bonn", 1_002), ("Bonn", 1_003), ("Ulm", 2_004), ("Ulm", 2_005), ("Bonn", 3_006)] {
        shop.run(&format!("INSERT INTO shop.orders (customer, id, city) VALUES ('ada', 1, '{city}')"));
        deliver(total);
    }
}
