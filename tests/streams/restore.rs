//! `starling admin restore --until`, and snapshots on a schedule.

use std::time::Duration;

use super::{ORDERS, Shop};
use crate::harness::{admin_ok, admin_refused, wait_until};

impl Shop {
    /// The cluster's time in the form that `--until` takes, between two writes.
    fn moment(&self) -> String {
        std::thread::sleep(Duration::from_millis(30));
        let now = self.client.lines("SELECT toTimestamp(now()) FROM system.local").remove(0);
        std::thread::sleep(Duration::from_millis(30));
        now
    }

    fn restore(&self, snapshot: &str, until: &str, into: &str) -> String {
        admin_ok(self.cluster.address(0), &["restore", snapshot, "shop.orders", "--until", until, "--into", into])
    }

    fn refused_restore(&self, snapshot: &str, until: &str) -> String {
        admin_refused(
            self.cluster.address(0),
            &["restore", snapshot, "shop.orders", "--until", until, "--into", "refused"],
        )
    }
}

#[test]
fn a_table_is_restored_as_it_was_at_each_time() {
    let mut shop = Shop::with_orders("streams-until", 3, "");
    let too_early = shop.moment();
    shop.insert("ada", 0..300, "");
    shop.cluster.node(2).kill();
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "nightly"]);
    shop.cluster.node(2).start();
    let steps = [
        "DELETE FROM shop.orders WHERE customer = 'ada' AND id >= 100;\nINSERT INTO shop.orders (customer, id) VALUES ('bob', 1) IF NOT EXISTS",
        "INSERT INTO shop.orders (customer, id, note) VALUES ('old', 1, 'old') USING TIMESTAMP 1;
        ALTER TABLE shop.orders ADD total int;\nUPDATE shop.orders SET total = 5 WHERE customer = 'ada' AND id = 1",
        "TRUNCATE shop.orders;\nINSERT INTO shop.orders (customer, id) VALUES ('eve', 1)",
    ];
    let mut states = Vec::new();
    for step in steps {
        wait_until("all replicas answer", || {
            shop.client.runtime.block_on(shop.client.session.cql("SELECT * FROM shop.orders", ()).run()).is_ok()
        });
        shop.run(step);
        states.push((shop.moment(), shop.rows("shop.orders")));
    }
    shop.run("DELETE FROM shop.orders WHERE customer = 'eve'");
    for (number, (time, rows)) in states.iter().enumerate() {
        let printed = shop.restore("nightly", time, &format!("rescue{number}"));
        assert!(printed.contains("can be restored to any time from"), "{printed}");
        assert_eq!(&shop.rows(&format!("rescue{number}.orders")), rows, "at {time}");
    }
    for time in [too_early.as_str(), "2100-01-01T00:00:00Z"] {
        assert!(shop.refused_restore("nightly", time).contains("outside the interval"));
    }
    assert!(shop.refused_restore("nightly", "yesterday").contains("is not a time with a zone"));
    assert!(
        shop.client
            .lines("SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = 'refused'")
            .is_empty()
    );
}

#[test]
fn a_stream_with_a_gap_is_not_restored_and_a_later_backup_can_stand_in() {
    let shop = Shop::start("streams-until-gap", 1, "");
    let snapshot = |name: &str| admin_ok(shop.cluster.address(0), &["snapshot", "--name", name]);
    shop.run(ORDERS);
    snapshot("uncaptured");
    assert!(shop.refused_restore("uncaptured", &shop.moment()).contains("--until needs cdc = true"));

    shop.run("ALTER TABLE shop.orders WITH cdc = {'shards': 1, 'ttl': 2}");
    snapshot("expired");
    shop.insert("ada", 0..5, "");
    shop.wait_until_complete("shop.orders");
    std::thread::sleep(Duration::from_secs(4));
    assert!(shop.refused_restore("expired", &shop.moment()).contains("does not reach back to the snapshot"));

    shop.run("ALTER TABLE shop.orders WITH cdc = {'ttl': 3600}");
    shop.wait_until_complete("shop.orders");
    snapshot("base");
    shop.insert("bob", 0..5, "");
    let (time, rows) = (shop.moment(), shop.rows("shop.orders"));
    shop.insert("eve", 0..5, "");
    (0..2).for_each(|_| shop.wait_until_complete("shop.orders"));
    snapshot("later");
    shop.run("ALTER TABLE shop.orders WITH cdc = false;\nALTER TABLE shop.orders WITH cdc = true");
    assert!(shop.refused_restore("base", &time).contains("capture was switched off"));
    let words = ["restore", "base", "shop.orders", "--until", &time, "--changes-from", "later", "--into", "rescue"];
    admin_ok(shop.cluster.address(0), &words);
    assert_eq!(shop.rows("rescue.orders"), rows);
}

#[test]
fn snapshots_are_taken_on_a_schedule_and_expire() {
    let shop = Shop::with_orders("streams-schedule", 2, "snapshot_interval: 2s\nsnapshot_retention: 5s\n");
    let names = || {
        let listed = admin_ok(shop.cluster.address(0), &["snapshots"]);
        listed.split_whitespace().filter(|word| word.starts_with("scheduled-")).map(str::to_owned).collect::<Vec<_>>()
    };
    wait_until("a snapshot is taken", || !names().is_empty());
    let first = names().remove(0);
    wait_until("later snapshots have replaced it", || !names().contains(&first) && !names().is_empty());
}

#[test]
fn a_column_that_was_dropped_right_after_another_change_is_restored() {
    let shop = Shop::with_orders("streams-until-drop", 1, "");
    shop.insert("ada", 0..2, "");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "base"]);
    shop.run("ALTER TABLE shop.orders ADD total int");
    let time = shop.moment();
    shop.run("ALTER TABLE shop.orders DROP note");
    shop.restore("base", &time, "rescue");
    assert_eq!(shop.client.lines("SELECT note, total FROM rescue.orders"), ["note 0 | null", "note 1 | null"]);
}
