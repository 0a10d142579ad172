//! Kafka with quotas, size limits, compaction and leaders that change.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value as Json;

use super::Broker;
use crate::applications::installed_for_soak;
use crate::harness::{process, wait_until};
use crate::streams::Shop;

fn write(shop: &Shop, ids: std::ops::Range<i32>, note: &str) {
    ids.for_each(|id| {
        shop.run(&format!("INSERT INTO shop.orders (customer, id, note) VALUES ('c{id}', {id}, '{note}')"))
    });
}

#[test]
fn each_row_arrives_once_under_a_quota_and_a_size_limit() {
    let Some(installation) = installed_for_soak("kafka", "TEST_KAFKA") else { return };
    let shop = Shop::with_orders("streams-quota", 1, "");
    let broker = Broker::new(installation, &shop);
    let words = |topic: &str| format!("shop.orders --group {topic} --to kafka://{}/{topic}", broker.address);
    write(&shop, 0..1_400, &"x".repeat(10_000));
    write(&shop, -1..0, &"x".repeat(800_000));
    broker.tool("create small 1 1 max.message.bytes=50000");
    let ended = shop.try_export(&format!("{} --rejects aside", words("small")));
    assert!(ended.success && ended.stderr.contains(r#"the row {"customer":"c-1","id":-1}"#), "{}", ended.stderr);
    assert_eq!(broker.tool("dump small").len(), 1_400);

    broker.tool("create slow 12 1");
    broker.tool("quota 500000");
    let began = Instant::now();
    shop.export(&format!("{} --retry-for 5", words("slow")));
    println!("15 MB took {:.0?}", began.elapsed());
    assert_eq!(broker.tool("dump slow").len(), 1_401);
}

#[test]
fn a_compacted_topic_keeps_a_truncation() {
    let Some(installation) = installed_for_soak("kafka", "TEST_KAFKA") else { return };
    let shop = Shop::with_orders("streams-compacted", 1, "");
    let broker = Broker::new(installation, &shop);
    broker.tool("create t 1 1 cleanup.policy=compact segment.ms=1 delete.retention.ms=1 min.cleanable.dirty.ratio=0");
    let export = || shop.export(&format!("shop.orders --group g --format flat --to kafka://{}/t", broker.address));
    write(&shop, 0..5, "old");
    export();
    shop.run("TRUNCATE shop.orders");
    wait_until("Kafka has removed all records without a value", || {
        write(&shop, 9..10, "new");
        export();
        !broker.tool("dump t").iter().any(|line| line.ends_with('\t'))
    });
    assert_eq!(broker.rebuild("t", "flat"), shop.rows("shop.orders"));
}

#[test]
fn each_event_arrives_once_and_in_order_while_leaders_are_killed() {
    let Some(installation) = installed_for_soak("kafka", "TEST_KAFKA") else { return };
    let shop = Shop::with_orders("streams-leaders", 1, "");
    let first = Broker::new(installation, &shop);
    let others = [2, 3].map(|id| first.add(id));
    for words in ["create t 6 3 min.insync.replicas=2", "create t.complete_until 1 3", "quota 100000"] {
        first.tool(words);
    }
    let words = format!("shop.orders --group g --schemas --to kafka://{}/t", others[0].address);
    let _exporter = process::start(shop.exporter(&words), &first.folder, "running");
    let is_done = AtomicBool::new(false);
    let _others = std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0..600).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                write(&shop, round..round + 20, &round.to_string());
                std::thread::sleep(Duration::from_millis(100));
            }
        });
        let restarted = others.map(|mut broker| {
            std::thread::sleep(Duration::from_secs(8));
            broker.running = None;
            broker.start();
            broker
        });
        is_done.store(true, Ordering::Relaxed);
        restarted
    });
    wait_until("the same exporter has delivered all rows", || {
        first.rebuild("t", "tombstone") == shop.rows("shop.orders")
    });
    let (records, mut sequences) = (first.tool("dump t"), BTreeMap::new());
    for (key, value) in records.iter().filter_map(|line| line.split_once('\t')) {
        let sequence = serde_json::from_str::<Json>(value).unwrap()["payload"]["source"]["sequence"].as_u64().unwrap();
        assert!(sequences.insert(key, sequence) < Some(sequence), "{value}");
    }
    println!("{} records of {} keys, each once and in order", records.len(), sequences.len());
}
