//! A restore to a point in time gives back the table's definition too, also after a DROP.

use starling_ring::ConsistencyLevel::Quorum;

use super::{Shop, rebuild, sorted};
use crate::harness::{admin_ok, admin_refused, wait_until};

const VIEW: &str = "CREATE MATERIALIZED VIEW shop.by_id AS SELECT * FROM shop.orders WHERE id IS NOT NULL AND customer IS NOT NULL \
                    PRIMARY KEY (id, customer)";

impl Shop {
    /// Follows the advice in the refusal of a command, and repeats the command.
    fn follow_advice(&self, words: &[&str]) -> String {
        let node = self.cluster.address(0);
        let (refusal, mut words) = (admin_refused(node, words), words.to_vec());
        for advised in refusal.split('`').skip(1).step_by(2) {
            match advised.strip_prefix("starling admin ") {
                Some(command) => _ = admin_ok(node, &Vec::from_iter(command.split(' '))),
                None if advised.starts_with("--") => words.extend(advised.split(' ')),
                None => self.run(&advised.replace("; ", ";\n")),
            }
        }
        admin_ok(node, &words)
    }

    /// The definitions in a keyspace without its name, and the rows of its table.
    fn state(&self, keyspace: &str) -> (String, Vec<String>) {
        let select = format!("SELECT JSON * FROM {keyspace}.orders");
        let rows =
            self.client.runtime.block_on(self.client.session.cql(&select, ()).consistency(Quorum).all()).unwrap();
        let described = self.client.lines(&format!("DESCRIBE KEYSPACE {keyspace}")).join("\n");
        (
            described.replace(keyspace, ""),
            sorted(rows.into_iter().map(|(row,): (String,)| serde_json::from_str(&row).unwrap())),
        )
    }
}

/// The steps follow each other faster than a publisher's rounds, and the last steps are never published.
#[test]
fn each_definition_is_restored_before_and_after_a_drop() {
    let mut shop = Shop::with_orders("streams-definitions", 3, "");
    shop.run("ALTER TABLE shop.orders WITH default_time_to_live = 3600");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "base"]);
    let mut states = Vec::new();
    let mut take = |shop: &Shop, step: &str| {
        shop.run(step);
        shop.insert(&format!("customer {}", states.len()), 0..2, "");
        states.push((shop.moment(), shop.state("shop")));
        states.last().unwrap().clone()
    };
    take(&shop, "CREATE INDEX ON shop.orders (note)");
    let (time, state) = take(&shop, &format!("{VIEW};\nALTER TABLE shop.orders WITH default_time_to_live = 0"));
    shop.run("ALTER TABLE shop.orders WITH comment = 'later'");
    let printed = shop.restore("base", &time, "early");
    assert!(printed.contains(" 2 partitions") && !printed.contains("Warning"), "{printed}");
    assert_eq!(shop.state("early"), state);
    assert_eq!(shop.client.lines("SELECT customer FROM early.by_id WHERE id = 1").len(), 2);
    assert_eq!(
        shop.client.lines("SELECT count(*), count(ttl(note)) FROM early.orders WHERE note = 'note 1'"),
        ["2 | 1"]
    );

    take(&shop, "TRUNCATE shop.orders;\nDROP INDEX shop.orders_note_idx");
    shop.run("DROP MATERIALIZED VIEW shop.by_id;\nDROP TABLE shop.orders");
    let too_late = shop.moment();
    shop.cluster.node(1).kill_and_restart();
    shop.cluster.node(2).kill();
    wait_until("the node is down", || admin_ok(shop.cluster.address(0), &["status"]).matches("UN ").count() == 2);
    for ((time, state), into) in [(&states[0], "rescue"), (&states[2], "shop")] {
        let printed = shop.restore("base", time, into);
        assert!(!printed.contains("Warning"), "{printed}");
        assert_eq!(&shop.state(into), state, "{printed}");
    }
    assert!(shop.refused_restore("base", &too_late).contains("outside the interval"));
}

#[test]
fn the_advice_to_replace_a_table_works_without_an_automatic_snapshot() {
    let shop = Shop::with_orders("streams-replace", 1, "auto_snapshot: false\n");
    let node = shop.cluster.address(0);
    shop.run(VIEW);
    shop.insert("ada", 0..2, "");
    admin_ok(node, &["snapshot", "--name", "base"]);
    let saved = shop.state("shop");
    ["ada", "bob"].into_iter().for_each(|customer| shop.insert(customer, 2..4, ""));
    let (time, state) = (shop.moment(), shop.state("shop"));
    shop.run("DELETE FROM shop.orders WHERE customer = 'bob'");
    let refusal = admin_refused(node, &["restore", "base", "shop.orders", "--until", "2020-01-01T00:00:00Z"]);
    assert!(refusal.contains("outside the interval") && !refusal.contains("DROP"), "{refusal}");

    let printed = shop.follow_advice(&["restore", "base", "shop.orders", "--until", &time]);
    assert!(printed.contains(" 2 partitions"), "{printed}");
    assert_eq!(shop.state("shop"), state);
    assert!(shop.follow_advice(&["restore", "base", "shop.orders"]).contains("build them again with an initial scan"));
    assert_eq!(rebuild(&shop.export("shop.orders --initial-scan")), saved.1);
    assert_eq!(shop.state("shop"), saved);
}

#[test]
fn a_dropped_keyspace_comes_back_with_the_replication_of_that_time() {
    let shop = Shop::with_orders("streams-replication", 1, "");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "base"]);
    shop.run("ALTER KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1} AND durable_writes = false");
    let (time, state) = (shop.moment(), shop.state("shop"));
    shop.run("DROP KEYSPACE shop");
    shop.restore("base", &time, "shop");
    assert_eq!(shop.state("shop"), state);
}

#[test]
fn a_restore_says_that_it_could_not_start_the_stream() {
    let shop = Shop::with_orders("streams-name-in-use", 1, "");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "base"]);
    let time = shop.moment();
    shop.run("DROP TABLE shop.orders;\nCREATE TABLE shop.orders_changes (id int PRIMARY KEY)");
    let printed = shop.restore("base", &time, "shop");
    assert!(printed.contains("shop.orders has no change stream, because the name orders_changes"), "{printed}");
}

#[test]
fn a_lowered_ttl_alone_leaves_no_gap_in_the_stream() {
    let shop = Shop::with_orders("streams-lowered-ttl", 1, "");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "base"]);
    shop.insert("ada", 0..2, "");
    let (time, state) = (shop.moment(), shop.state("shop"));
    for ttl_s in [1, 86_400] {
        shop.wait_until_complete("shop.orders");
        shop.run(&format!("ALTER TABLE shop.orders WITH cdc = {{'ttl': {ttl_s}}}"));
    }
    std::thread::sleep(std::time::Duration::from_secs(2));
    shop.restore("base", &time, "rescue");
    assert_eq!(shop.state("rescue"), state);
    assert_eq!(rebuild(&shop.export("shop.orders")), state.1);
}

#[test]
fn the_advice_to_replace_a_table_works_while_another_keyspace_lacks_a_replica() {
    let mut shop = Shop::with_orders("streams-replace-outage", 3, "");
    let node = shop.cluster.address(0);
    shop.run("CREATE KEYSPACE scratch WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    shop.run("CREATE TABLE scratch.t (k int PRIMARY KEY)");
    admin_ok(node, &["snapshot", "--name", "base"]);
    shop.insert("ada", 0..2, "");
    let (time, state) = (shop.moment(), shop.state("shop"));
    shop.cluster.node(2).stop();
    wait_until("the node is down", || admin_ok(node, &["status"]).matches("UN ").count() == 2);
    for keyspace in ["scratch", "absent"] {
        assert!(admin_refused(node, &["snapshot", "--name", keyspace, "--require", keyspace]).contains("not complete"));
    }
    shop.follow_advice(&["restore", "base", "shop.orders", "--until", &time]);
    assert_eq!(shop.state("shop"), state);
}
