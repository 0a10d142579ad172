//! `starling admin restore --until`, and snapshots on a schedule.

use std::time::Duration;

use super::{ORDERS, Shop};
use crate::harness::{admin, admin_ok, admin_refused, wait_until};

impl Shop {
    /// The cluster's time in the form that `--until` takes, between two writes.
    pub(super) fn moment(&self) -> String {
        std::thread::sleep(Duration::from_millis(30));
        let now = self.client.lines("SELECT toTimestamp(now()) FROM system.local").remove(0);
        std::thread::sleep(Duration::from_millis(30));
        now
    }

    pub(super) fn restore(&self, snapshot: &str, until: &str, into: &str) -> String {
        admin_ok(self.cluster.address(0), &["restore", snapshot, "shop.orders", "--until", until, "--into", into])
    }

    pub(super) fn refused_restore(&self, snapshot: &str, until: &str) -> String {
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
    let printed = admin_ok(shop.cluster.address(0), &words);
    assert_eq!(shop.rows("rescue.orders"), rows);
    shop.wait_until_complete("rescue.orders");
    assert!(!printed.contains("Empty the copies"), "{printed}");
    shop.run("DROP TABLE shop.orders");
    let printed = admin_ok(shop.cluster.address(0), &["restore", "base", "shop.orders"]);
    assert!(printed.contains("Empty the copies"), "{printed}");
}

/// A node that has not learned of the stream yet may store writes without capturing them.
#[test]
fn a_time_before_all_nodes_have_begun_to_capture_is_refused() {
    let mut shop = Shop::start("streams-until-late", 3, "");
    shop.run(ORDERS);
    shop.cluster.node(2).kill();
    wait_until("the schema changes without the node", || {
        let statement = "ALTER TABLE shop.orders WITH cdc = {'shards': 1}";
        shop.client.runtime.block_on(shop.client.session.cql(statement, ()).run()).is_ok()
    });
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "base"]);
    let early = shop.moment();
    shop.cluster.node(2).start();
    shop.wait_until_complete("shop.orders");
    let refusal = shop.refused_restore("base", &early);
    assert!(refusal.contains("outside the interval"), "{refusal}");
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

#[test]
fn an_unusable_location_does_not_stop_scheduled_snapshots() {
    let settings = "snapshot_interval: 2s\nsnapshot_location: /dev/null/backup\n";
    let shop = Shop::with_orders("streams-schedule-local", 1, settings);
    wait_until("a snapshot is kept", || admin_ok(shop.cluster.address(0), &["snapshots"]).contains("Z-local"));
}

/// The schema keeps the times of 16 truncations, and a shard publishes one truncation in each round.
#[test]
fn a_time_amid_many_truncations_is_restored_exactly_or_refused() {
    let shop = Shop::with_orders("streams-until-truncations", 1, "auto_snapshot: false\n");
    shop.wait_until_complete("shop.orders");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "base"]);
    let execute = |cql: &str| shop.client.runtime.block_on(shop.client.session.cql(cql, ()).run()).unwrap();
    let mut times = Vec::new();
    for id in 0..40 {
        execute(&format!("INSERT INTO shop.orders (customer, id) VALUES ('ada', {id})"));
        times.extend((id % 13 == 10).then(|| (id, shop.moment())));
        execute("TRUNCATE shop.orders");
    }
    shop.wait_until_complete("shop.orders");
    for (id, time) in times {
        let into = format!("rescue{id}");
        let words = ["restore", "base", "shop.orders", "--until", &time, "--into", &into];
        let ended = admin(shop.cluster.address(0), &words);
        let refusal = String::from_utf8_lossy(&ended.stderr);
        match ended.status.success() {
            true => assert_eq!(shop.client.lines(&format!("SELECT id FROM {into}.orders")), [id.to_string()]),
            false => assert!(id < 24 && refusal.contains("truncated so often"), "{refusal}"),
        }
    }
}

#[test]
fn a_table_that_was_idle_for_longer_than_its_ttl_is_restored_to_the_time_before_many_truncations() {
    let shop = Shop::start("streams-until-idle", 1, "auto_snapshot: false");
    shop.run(ORDERS);
    shop.run("ALTER TABLE shop.orders WITH cdc = {'shards': 1, 'ttl': 2}");
    shop.insert("ada", 0..3, "");
    wait_until("the changes are published and have expired", || {
        shop.client.lines("SELECT DISTINCT last_sequence FROM shop.orders_changes WHERE shard = 0") == ["3"]
            && shop.client.lines("SELECT count(sequence) FROM shop.orders_changes") == ["0"]
    });
    shop.run("ALTER TABLE shop.orders WITH cdc = {'ttl': 3600}");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "idle"]);
    let (time, rows) = (shop.moment(), shop.rows("shop.orders"));
    shop.restore("idle", &time, "first");
    shop.run(&["TRUNCATE shop.orders"; 40].join(";\n"));
    shop.restore("idle", &time, "second");
    assert_eq!([shop.rows("first.orders"), shop.rows("second.orders")], [rows.clone(), rows]);
}
