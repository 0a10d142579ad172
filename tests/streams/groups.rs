//! The driver's consumer groups, and what operators see of them.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use starling_driver::changes::{Change, Consumer};

use super::{ORDERS, Shop, rebuild};
use crate::harness::{Exposition, admin_ok, wait_until};

/// A group's members, and the notes that they have delivered, by id.
struct Members<'a> {
    shop: &'a Shop,
    consumers: Vec<Consumer<(String, i32, String)>>,
    notes: BTreeMap<(String, i32), String>,
    truncations: usize,
}

impl Members<'_> {
    fn add(&mut self) {
        let consumer = self.shop.client.session.changes("shop", "orders").group("g").start();
        self.consumers.push(self.shop.client.runtime.block_on(consumer).unwrap());
    }

    /// Lets the members take turns until something holds.
    fn work_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        wait_until(what, || {
            for consumer in &mut self.consumers {
                for event in self.shop.client.runtime.block_on(consumer.next_batch()).unwrap() {
                    match event.change {
                        Change::Upserted { row: (customer, id, note), .. } => {
                            _ = self.notes.insert((customer, id), note)
                        }
                        Change::Deleted { key } => {
                            _ = self.notes.remove(&(key.get("customer").unwrap(), key.get("id").unwrap()))
                        }
                        Change::Truncated => (self.notes, self.truncations) = (BTreeMap::new(), self.truncations + 1),
                    }
                }
            }
            is_done(self)
        });
    }

    fn have_shards(&self, counts: &[usize]) -> bool {
        self.consumers.iter().map(|consumer| consumer.shards().len()).eq(counts.iter().copied())
    }
}

#[test]
fn members_share_the_shards_and_take_over_from_each_other() {
    let shop = Shop::with_orders("streams-members", 1, "");
    let write = |prefix: &str| (0..20).for_each(|number| shop.insert(&format!("{prefix}{number}"), 0..2, ""));
    let mut members = Members { shop: &shop, consumers: Vec::new(), notes: BTreeMap::new(), truncations: 0 };
    members.add();
    members.work_until("one member has all shards", |members| members.have_shards(&[4]));
    members.add();
    write("a");
    members.work_until("two members share", |members| members.have_shards(&[2, 2]) && members.notes.len() == 40);
    shop.run("TRUNCATE shop.orders");
    write("b");
    members.work_until("the truncation has passed", |members| members.truncations == 1 && members.notes.len() == 40);

    // The second member ends without a word.
    drop(members.consumers.pop());
    write("c");
    members.work_until("the first member has taken over", |members| {
        members.have_shards(&[4]) && members.notes.len() == 80
    });
    members.add();
    shop.client.runtime.block_on(members.consumers.remove(0).close()).unwrap();
    write("d");
    members.work_until("the new member has taken over", |members| members.notes.len() == 120);
    assert_eq!(members.truncations, 1);
}

/// An exporter with `--until now` relies on this to wait for a slower exporter of its group.
#[test]
fn a_member_sees_the_progress_of_another_member() {
    let shop = Shop::with_orders("streams-progress", 1, "");
    let mut members = Members { shop: &shop, consumers: Vec::new(), notes: BTreeMap::new(), truncations: 0 };
    (0..2).for_each(|_| members.add());
    members.work_until("two members share", |members| members.have_shards(&[2, 2]));
    let progress = |members: &Members| Vec::from_iter(members.consumers.iter().map(Consumer::group_progress));
    let before = progress(&members);
    // One customer is in one shard, so only one member gets events.
    shop.insert("ada", 0..10, "");
    members.work_until("both members see the commit", |members| {
        members.notes.len() == 10 && progress(members).iter().zip(&before).all(|(now, before)| now != before)
    });
}

#[test]
fn a_new_group_with_many_shards_skips_the_changes_that_expire_before_it_reaches_them() {
    let shop = Shop::start("streams-many-shards", 1, "");
    shop.run(&format!("{ORDERS} WITH cdc = {{'shards': 256, 'ttl': 5}}"));
    shop.wait_until_complete("shop.orders");
    shop.insert("old", 0..1, "");
    let has = |column: &str, value: &str| {
        shop.client.lines(&format!("SELECT {column} FROM shop.orders_changes")).iter().any(|line| line == value)
    };
    wait_until("the change is published", || has("last_sequence", "1"));
    let mut members = Members { shop: &shop, consumers: Vec::new(), notes: BTreeMap::new(), truncations: 0 };
    members.add();
    wait_until("the change has expired", || !has("id", "0"));
    shop.run("ALTER TABLE shop.orders WITH cdc = {'ttl': 3600}");
    shop.insert("old", 1..2, "");
    members.work_until("the next change comes", |members| members.notes.len() == 1);
}

#[test]
fn operators_see_the_lag_of_a_group() {
    let shop = Shop::with_orders("streams-lag", 1, "");
    let (address, group) = (shop.cluster.address(0), "se\"arch\\");
    assert!(shop.export(&format!("shop.orders --group {group}")).is_empty());
    shop.insert("ada", 0..7, "");
    let report = || serde_json::from_str::<Json>(&admin_ok(address, &["streams", "--format", "json"])).unwrap();
    wait_until("the group is behind", || report()["groups"][0]["changes_behind"] == 7);
    let (stream, shown) = (&report()["streams"][0], admin_ok(address, &["streams"]));
    assert_eq!((&stream["changes"], &stream["retention_seconds"]), (&7.into(), &86_400.into()));
    assert!(shown.contains("shop.orders") && shown.contains(group), "{shown}");
    assert_eq!(Exposition::of(address).sum("starling_stream_group_changes_behind", &[("table", "orders")]), 7.0);
}

#[test]
fn a_cursor_survives_a_dead_replica_and_the_replacement_of_every_node() {
    let mut shop = Shop::with_orders("streams-replaced", 3, "");
    shop.insert("first", 0..10, "");
    let mut all = shop.export("shop.orders --group g");
    shop.cluster.node(2).kill();
    let at_quorum = shop.client.session.cql("DELETE FROM shop.orders WHERE customer = 'first' AND id < 5", ());
    // The driver may not have noticed the kill yet, and then has to retry on another node.
    let at_quorum = at_quorum.idempotent().consistency(starling_driver::ConsistencyLevel::Quorum);
    shop.client.runtime.block_on(at_quorum.run()).unwrap();
    all.extend(shop.export("shop.orders --group g"));
    assert_eq!(rebuild(&all).len(), 5);
    shop.cluster.node(2).start();

    for old in [2, 1, 0] {
        let seed = shop.cluster.address(old).to_string();
        let new = shop.cluster.add(&["--seed", &seed]).address;
        shop.client = crate::operators::Client::connect(new, None);
        shop.insert(&format!("while {old} leaves"), 0..10, "");
        admin_ok(shop.cluster.address(old), &["decommission"]);
    }
    let mut exporter = std::process::Command::new(crate::harness::program());
    exporter.args(["stream", "shop.orders", &shop.cluster.address(5).to_string(), "--group", "g", "--until", "now"]);
    let ended = crate::harness::process::run(exporter, shop.cluster.folder(), "exporter");
    assert!(ended.success, "{}", ended.stderr);
    all.extend(super::events(&ended.stdout));
    assert_eq!((rebuild(&all), rebuild(&all).len()), (shop.rows("shop.orders"), 35));
}

#[test]
fn a_batch_of_large_rows_is_small() {
    let shop = Shop::with_orders("streams-large", 1, "write_request_timeout: 60s\n");
    shop.insert("ada", 0..2_000, "");
    let note = "x".repeat(1 << 20);
    for id in 2_000..2_060 {
        let insert =
            shop.client.session.cql("INSERT INTO shop.orders (customer, id, note) VALUES ('ada', ?, ?)", (id, &note));
        shop.client.runtime.block_on(insert.run()).unwrap();
    }
    shop.wait_until_complete("shop.orders");
    let start = shop.client.session.changes::<(String, i32, String)>("shop", "orders").start();
    let (mut consumer, mut count) = (shop.client.runtime.block_on(start).unwrap(), 0);
    wait_until("all rows come", || {
        let batch = shop.client.runtime.block_on(consumer.next_batch()).unwrap();
        let large =
            batch.iter().filter(|event| matches!(event.change, Change::Upserted { row: (_, 2_000.., _), .. })).count();
        assert!(large <= 17, "{large} MiB in a batch");
        count += batch.len();
        count == 2_060
    });
}

#[test]
fn an_initial_scan_goes_on_after_a_truncation() {
    let shop = Shop::with_orders("streams-scan-truncated", 1, "");
    shop.insert("a", 0..3_000, "");
    let consumer = shop.client.runtime.block_on(shop.client.session.changes("shop", "orders").initial_scan().start());
    let mut members =
        Members { shop: &shop, consumers: vec![consumer.unwrap()], notes: BTreeMap::new(), truncations: 0 };
    members.work_until("the scan has begun", |members| !members.notes.is_empty());
    assert!(members.notes.len() < 3_000);
    shop.run("TRUNCATE shop.orders");
    shop.insert("b", 0..2, "");
    members.work_until("only the new rows are left", |members| members.truncations == 1 && members.notes.len() == 2);
}
