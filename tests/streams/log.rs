//! `SELECT` from `NAME_changes`.

use super::{ORDERS, Shop};
use crate::harness::{Cluster, admin_ok, wait_until};
use crate::operators::{Client, settings_file};

#[test]
fn every_kind_of_write_has_its_changes() {
    let shop = Shop::start("streams-kinds", 1, "");
    shop.run(
        "CREATE TABLE shop.t (k int, c int, s int STATIC, operation text, tags set<int>, old int, PRIMARY KEY (k, c)) WITH cdc = {'shards': 1};
        INSERT INTO shop.t (k, c, operation, tags, old) VALUES (1, 1, 'a', {1, 2}, 5);
        UPDATE shop.t USING TIMESTAMP 1 SET operation = 'too old' WHERE k = 1 AND c = 1;
        UPDATE shop.t SET tags = tags - {1}, operation = null WHERE k = 1 AND c = 1;
        UPDATE shop.t SET s = 7 WHERE k = 1;
        INSERT INTO shop.t (k, c) VALUES (1, 2) IF NOT EXISTS;
        INSERT INTO shop.t (k, c) VALUES (1, 2) IF NOT EXISTS;
        DELETE FROM shop.t WHERE k = 1 AND c = 2;
        DELETE FROM shop.t WHERE k = 1 AND c > 5 AND c <= 9;
        DELETE FROM shop.t WHERE k = 1 AND c > 9 AND c < 5",
    );
    shop.wait_until_complete("shop.t");
    shop.run("ALTER TABLE shop.t DROP old;\nTRUNCATE shop.t;\nDELETE FROM shop.t WHERE k = 2");
    shop.wait_until_complete("shop.t");
    let columns = "sequence, operation, k, c, s, operation_, tags, deleted_columns, trimmed_columns, range_start, range_end_inclusive";
    let expected = [
        "1 | insert | 1 | 1 | null | a | {1, 2} | {'tags'} | null | null | null",
        "2 | update | 1 | 1 | null | too old | null | null | null | null | null",
        "3 | update | 1 | 1 | null | null | null | {'operation'} | {'tags'} | null | null",
        "4 | update_static | 1 | null | 7 | null | null | null | null | null | null",
        "5 | insert | 1 | 2 | null | null | null | null | null | null | null",
        "6 | delete | 1 | 2 | null | null | null | null | null | null | null",
        "7 | delete_range | 1 | null | null | null | null | null | null | (5) | True",
        "8 | alter | null | null | null | null | null | null | null | null | null",
        "9 | truncate | null | null | null | null | null | null | null | null | null",
        "10 | delete_partition | 2 | null | null | null | null | null | null | null | null",
    ];
    assert_eq!(shop.client.lines(&format!("SELECT {columns} FROM shop.t_changes WHERE shard = 0")), expected);
    assert_eq!(shop.client.lines("SELECT write_timestamp FROM shop.t_changes WHERE shard = 0 AND sequence = 2"), ["1"]);
    let paged = shop
        .client
        .session
        .cql("SELECT sequence FROM shop.t_changes WHERE shard = 0 AND sequence > 3 LIMIT 5", ())
        .page_size(2);
    assert_eq!(shop.client.runtime.block_on(paged.all::<(i64,)>()).unwrap(), [(4,), (5,), (6,), (7,), (8,)]);
    for statement in [
        "SELECT old FROM shop.t_changes",
        "DELETE FROM shop.t_changes WHERE shard = 0",
        "DROP TABLE shop.t_changes",
        "TRUNCATE shop.t_changes",
    ] {
        shop.refused(statement);
    }
}

#[test]
fn a_table_that_cannot_be_captured_says_why() {
    let shop = Shop::start("streams-options", 1, "");
    shop.run(&format!("{ORDERS};\nCREATE TABLE shop.hits (k int PRIMARY KEY, n counter)"));
    assert!(shop.refused("SELECT * FROM shop.orders_changes").contains("ALTER TABLE shop.orders WITH cdc = true"));
    assert!(shop.try_export("shop.orders").stderr.contains("are not captured"));
    assert!(shop.client.run("ALTER TABLE shop.hits WITH cdc = true").warnings()[0].contains("counters"));
    assert!(shop.refused("ALTER TABLE shop.hits WITH cdc = {'ttl': 5}").contains("counters"));
    assert!(shop.refused("ALTER TABLE shop.orders WITH cdc = {'preimage': true}").contains("Unknown cdc option"));
    assert!(shop.refused("ALTER TABLE shop.orders WITH cdc = {'shards': 0}").contains("from 1 to 256"));
    shop.run("ALTER TABLE shop.orders WITH cdc = {'enabled': true, 'ttl': 600, 'shards': 2}");
    assert!(shop.refused("ALTER TABLE shop.orders WITH cdc = {'shards': 3}").contains("has 2 shards"));
    shop.refused("CREATE TABLE shop.orders_changes (k int PRIMARY KEY)");
    let described = shop.client.lines("DESCRIBE TABLE shop.orders").concat();
    assert!(described.contains("cdc = {'enabled': 'true', 'shards': '2', 'ttl': '600'}"), "{described}");
}

#[test]
fn changes_have_the_permissions_and_masks_of_their_table() {
    let mut cluster = Cluster::new("streams-roles");
    let settings =
        "authenticator: PasswordAuthenticator\nauthorizer: CassandraAuthorizer\nauth_superuser_password: cassandra\n";
    cluster.add(&["--config", &settings_file(&cluster, settings)]);
    let owner = Shop { client: Client::connect(cluster.address(0), Some(("cassandra", "cassandra"))), cluster };
    owner.run(&format!(
        "CREATE KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}};
        {ORDERS} WITH cdc = {{'shards': 1}};
        INSERT INTO shop.orders (customer, id, note) VALUES ('ada', 1, 'secret');
        ALTER TABLE shop.orders ALTER note MASKED WITH mask_default();
        CREATE ROLE reader WITH LOGIN = true AND PASSWORD = 'reader'"
    ));
    let reader = Client::connect(owner.cluster.address(0), Some(("reader", "reader")));
    let select = "SELECT note FROM shop.orders_changes WHERE shard = 0 AND sequence > 0 AND operation = 'insert' ALLOW FILTERING";
    let refusal = reader.runtime.block_on(reader.session.cql(select, ()).run()).unwrap_err().to_string();
    assert!(refusal.contains("no SELECT permission on <table shop.orders>"), "{refusal}");
    owner.run("GRANT SELECT ON shop.orders TO reader");
    assert_eq!(owner.export("shop.orders --format flat --group g -u reader -p reader")[0]["value"]["note"], "****");
    assert_eq!(
        (reader.lines(select), owner.client.lines(select)),
        (vec!["****".to_owned()], vec!["secret".to_owned()])
    );

    owner.run("GRANT SELECT_MASKED ON shop.orders TO reader");
    let mut running =
        reader.runtime.block_on(reader.session.changes::<starling_driver::Row>("shop", "orders").start()).unwrap();
    owner.run("ALTER TABLE shop.orders ALTER id MASKED WITH mask_default()");
    assert!(
        reader.runtime.block_on(running.next_batch()).unwrap_err().to_string().contains("needs the permission UNMASK")
    );
    assert!(owner.try_export("shop.orders -u reader -p reader").stderr.contains("needs the permission UNMASK"));
    owner.run("GRANT UNMASK ON KEYSPACE shop TO reader");
    assert_eq!(owner.export("shop.orders --format flat -u reader -p reader")[0]["value"]["note"], "secret");
}

#[test]
fn a_read_without_a_position_skips_changes_that_had_a_shorter_ttl() {
    let shop = Shop::start("streams-shorter", 1, "");
    shop.run(ORDERS);
    for (id, ttl) in [(1, 3_600), (2, 1), (3, 3_600)] {
        shop.run(&format!("ALTER TABLE shop.orders WITH cdc = {{'shards': 1, 'ttl': {ttl}}}"));
        shop.insert("ada", id..id + 1, "");
        shop.wait_until_complete("shop.orders");
    }
    assert_eq!(
        shop.client.lines("SELECT id, operation FROM shop.orders_changes"),
        ["1 | insert", "null | alter", "3 | insert"]
    );
    assert!(
        shop.refused("SELECT id FROM shop.orders_changes WHERE shard = 0 AND sequence > 0").contains("have expired")
    );
    assert!(shop.try_export("shop.orders").stderr.contains("have expired"));
}

#[test]
fn a_write_that_is_only_a_hint_appears_once_it_is_delivered() {
    let mut shop = Shop::start("streams-hinted", 1, "");
    shop.cluster.add(&[]);
    shop.run(&format!("{ORDERS} WITH cdc = {{'shards': 1}}"));
    shop.wait_until_complete("shop.orders");
    shop.cluster.node(1).stop();
    for customer in 0..20 {
        let insert =
            shop.client.session.cql("INSERT INTO shop.orders (customer, id) VALUES (?, 1)", (customer.to_string(),));
        shop.client.runtime.block_on(insert.consistency(starling_driver::ConsistencyLevel::Any).run()).unwrap();
    }
    shop.cluster.node(1).start();
    let select = "SELECT customer FROM shop.orders_changes WHERE shard = 0 AND operation = 'insert' ALLOW FILTERING";
    let count = || {
        shop.client.runtime.block_on(shop.client.session.cql(select, ()).run()).map_or(0, |found| found.rows().len())
    };
    wait_until("all writes appear", || count() == 20);
}

#[test]
fn an_operators_repair_covers_the_log_and_the_cursors() {
    let shop = Shop::with_orders("streams-repair", 2, "");
    shop.insert("ada", 0..3, "");
    // The table, its log, its cursors, and two companions each for the log and the cursors.
    let printed = admin_ok(shop.cluster.address(0), &["repair", "shop", "orders"]);
    assert!(printed.contains("1 table: all 7 comparisons"), "{printed}");
}
