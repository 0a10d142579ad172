//! After `restore --undo`, a table equals a twin that has had all the same writes except the deletion.

use std::collections::BTreeSet;

use super::Shop;
use crate::harness::{admin_ok, admin_refused, wait_until};

const DELETIONS: [&str; 6] = [
    "DELETE FROM shop.t WHERE p = 0",
    "DELETE FROM shop.t WHERE p = 1 AND c < 4",
    "DELETE FROM shop.t WHERE p = 2 AND c = 1 IF EXISTS",
    "DELETE v, l, fixed FROM shop.t WHERE p = 3 AND c = 1",
    "DELETE l[0] FROM shop.t WHERE p = 4 AND c = 1",
    "BEGIN BATCH DELETE FROM shop.t WHERE p = 5 DELETE FROM shop.t WHERE p = 6 AND c IN (1, 2) APPLY BATCH",
];

fn stamps_of(shop: &Shop) -> BTreeSet<String> {
    shop.wait_until_complete("shop.t");
    let changes = shop.client.lines("SELECT stamp, operation FROM shop.t_changes");
    let writes = changes.iter().filter(|line| !line.contains("touch")).filter_map(|line| line.split(' ').next());
    writes.map(str::to_owned).collect()
}

#[test]
fn other_writes_stay_in_effect_whatever_their_timestamps() {
    let shop = Shop::start("streams-undo-order", 1, "");
    shop.run("CREATE TABLE shop.t (p int PRIMARY KEY, v text, s set<int>) WITH cdc = {'shards': 1};\nINSERT INTO shop.t (p, s) VALUES (0, {9})");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "base"]);
    shop.run("TRUNCATE shop.t;\nUPDATE shop.t USING TIMESTAMP 10 SET v = 'old', s = s + {1} WHERE p IN (0, 1, 2, 3)");
    let earlier = stamps_of(&shop);
    shop.run(
        "DELETE FROM shop.t WHERE p = 0;
         DELETE FROM shop.t WHERE p IN (0, 1);
         BEGIN BATCH DELETE FROM shop.t USING TIMESTAMP 20 WHERE p = 2 UPDATE shop.t USING TIMESTAMP 21 SET v = 'new' WHERE p = 2 APPLY BATCH;
         BEGIN BATCH DELETE s FROM shop.t WHERE p = 3 UPDATE shop.t SET s = s + {2} WHERE p = 3 APPLY BATCH",
    );
    let wrong = Vec::from_iter(&stamps_of(&shop) - &earlier);
    shop.run("UPDATE shop.t USING TIMESTAMP 30 SET v = 'late' WHERE p = 1");
    shop.wait_until_complete("shop.t");
    let refusal = admin_refused(shop.cluster.address(0), &["restore", "base", "shop.t", "--undo", &wrong[0]]);
    assert!(refusal.contains("another deletion"), "{refusal}");
    admin_ok(shop.cluster.address(0), &["restore", "base", "shop.t", "--undo", &wrong.join(",")]);
    let rows = shop.client.lines("SELECT v, collection_count(s) FROM shop.t WHERE p IN (0, 1, 2, 3)");
    assert_eq!(rows, ["old | 1", "late | 1", "new | 1", "old | 2"]);
}

#[test]
fn each_kind_of_deletion_is_undone() {
    let shop = Shop::start("streams-undo-kinds", 2, "");
    let node = shop.cluster.address(0);
    let both = |statements: &str| {
        ["shop.t", "shop.twin"].into_iter().for_each(|table| shop.run(&statements.replace('@', table)))
    };
    let everywhere = |statements: &str| (0..7).for_each(|p| both(&statements.replace('#', &p.to_string())));
    both(
        "CREATE TABLE @ (p int, c int, v text, big text, fixed int STATIC, l list<int>, s set<int>, PRIMARY KEY (p, c)) WITH cdc = {'shards': 1};
         CREATE MATERIALIZED VIEW @_by_v AS SELECT v, p, c FROM @ WHERE v IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, p, c)",
    );
    everywhere(
        "INSERT INTO @ (p, c, v, fixed, l, s) VALUES (#, 1, 'old', 7, [1, 2], {1}) USING TTL 90000;
         INSERT INTO @ (p, c) VALUES (#, 2);
         UPDATE @ SET v = 'gone' WHERE p = # AND c IN (0, 3, 4)",
    );
    (10..40).for_each(|c| both(&format!("INSERT INTO @ (p, c, big) VALUES (0, {c}, '{}')", "x".repeat(100_000))));
    admin_ok(node, &["snapshot", "--name", "base"]);
    everywhere("UPDATE @ SET s = s + {2} WHERE p = # AND c = 1;\nDELETE FROM @ WHERE p = # AND c = 0");
    let stamps = || stamps_of(&shop);
    let earlier = stamps();
    DELETIONS.into_iter().for_each(|deletion| shop.run(deletion));
    let wrong = &stamps() - &earlier;
    assert_eq!(wrong.len(), DELETIONS.len());
    everywhere(
        "UPDATE @ SET l = l + [3] WHERE p = # AND c = 1;\nDELETE FROM @ WHERE p = # AND c = 3;\nUPDATE @ SET v = 'new' WHERE p = # AND c = 4",
    );
    let known = stamps().len();

    for stamp in &wrong {
        admin_ok(node, &["restore", "base", "shop.t", "--undo", stamp]);
    }
    for select in [
        "SELECT p, c, v, fixed, l, s, (ttl(v) + 1800) / 3600 FROM @",
        "SELECT count(big) FROM @",
        "SELECT * FROM @_by_v",
    ] {
        assert_eq!(
            shop.client.lines(&select.replace('@', "shop.t")),
            shop.client.lines(&select.replace('@', "shop.twin"))
        );
    }
    wait_until("the stream has the restored rows", || stamps().len() >= known + DELETIONS.len());

    let refusal = |stamp: &str| admin_refused(node, &["restore", "base", "shop.t", "--undo", stamp]);
    let first = wrong.first().unwrap();
    assert!(refusal(&(first.parse::<u64>().unwrap() - 1).to_string()).contains("no write in shop.t_changes"));
    assert!(refusal(earlier.iter().nth_back(1).unwrap()).contains("has deleted nothing"));
    shop.run("TRUNCATE shop.t");
    assert!(refusal(first).contains("was truncated"));
}
