//! Consumers and restores after the clocks have been ahead.

use super::{ORDERS, Shop, rebuild};
use crate::harness::clock::WrongClock;
use crate::harness::{Cluster, admin_ok, wait_until};
use crate::operators::Client;

fn start(name: &str) -> (Shop, WrongClock) {
    let mut cluster = Cluster::new(name);
    let clock = WrongClock::new(&cluster);
    clock.add_node(&mut cluster);
    let shop = Shop { client: Client::of(&cluster), cluster };
    shop.run("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    shop.run(&format!("{ORDERS} WITH cdc = {{'shards': 2}}"));
    shop.wait_until_complete("shop.orders");
    (shop, clock)
}

#[test]
fn a_snapshot_from_the_future_gets_the_writes_after_the_correction() {
    let (shop, clock) = start("streams-clocks-snapshot");
    shop.run("CREATE TABLE shop.other (k int PRIMARY KEY)");
    clock.set_ahead_by(12);
    shop.run("INSERT INTO shop.other (k) VALUES (1)");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "ahead"]);
    let moment = shop.moment();
    clock.correct();
    shop.insert("ada", 0..5, "");
    wait_until("the clock has reached the snapshot", || shop.moment() > moment);
    shop.restore("ahead", &shop.moment(), "rescue");
    assert_eq!(shop.rows("rescue.orders"), shop.rows("shop.orders"));
}

#[test]
fn a_group_goes_on_and_a_restore_warns() {
    let (shop, clock) = start("streams-clocks-group");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "before"]);
    clock.set_ahead_by(3_600);
    shop.insert("ada", 0..5, "");
    let mut events = shop.export("shop.orders --group g");
    // A member that dies now.
    shop.run("UPDATE shop.orders_cursors USING TTL 10 SET members = members + {uuid()} WHERE group_name = 'g'");

    clock.correct();
    wait_until("the node notices", || admin_ok(shop.cluster.address(0), &["status"]).contains("in the future"));
    shop.insert("bob", 0..5, "");
    let moment = shop.moment();
    events.extend(shop.export("shop.orders --group g"));
    assert_eq!(rebuild(&events), shop.rows("shop.orders"));
    assert!(shop.restore("before", &moment, "rescue").contains("clocks have been ahead"));

    admin_ok(shop.cluster.address(0), &["accept-clocks"]);
    shop.restore("before", &shop.moment(), "accepted");
    assert_eq!(shop.rows("accepted.orders"), shop.rows("shop.orders"));
}
