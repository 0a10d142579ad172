//! `starling stream` to a file or to standard output.

use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value as Json, json};

use super::{ORDERS, Shop, events, rebuild};
use crate::harness::{admin_ok, process, wait_until};

fn count(events: &[Json], op: &str) -> usize {
    events.iter().filter(|event| event["value"]["op"] == op).count()
}

#[test]
fn rows_that_vanish_get_an_event_each() {
    let shop = Shop::start("streams-vanish", 3, "");
    shop.run(ORDERS);
    shop.insert("ada", 0..10_000, "");
    shop.insert("bob", 0..100, "");
    shop.run("ALTER TABLE shop.orders WITH cdc = true");
    let mut all = shop.export("shop.orders --group g --initial-scan");
    assert_eq!((count(&all, "r"), all.len()), (10_100, 10_100));

    shop.insert("eve", 0..50, "USING TTL 2");
    shop.run(
        "DELETE FROM shop.orders WHERE customer = 'ada';
        DELETE FROM shop.orders WHERE customer = 'bob' AND id >= 90;
        INSERT INTO shop.orders (customer, id, note) VALUES ('old', 1, 'old') USING TIMESTAMP 1;
        BEGIN BATCH INSERT INTO shop.orders (customer, id) VALUES ('both', 1); DELETE FROM shop.orders WHERE customer = 'both' AND id < 5; APPLY BATCH",
    );
    wait_until("the rows have expired", || {
        shop.client.lines("SELECT id FROM shop.orders WHERE customer = 'eve'").is_empty()
    });
    let later = shop.export("shop.orders --group g --initial-scan");
    let deleted = |customer: &str| {
        later.iter().filter(|event| event["value"]["op"] == "d" && event["key"]["customer"] == customer).count()
    };
    assert_eq!((deleted("ada"), deleted("bob"), count(&later, "r")), (10_000, 10, 0));
    all.extend(later);
    assert_eq!(rebuild(&all), shop.rows("shop.orders"));
    assert_eq!(shop.rows("shop.orders").len(), 91);

    shop.run("TRUNCATE shop.orders");
    shop.insert("between", 0..3, "");
    shop.run("TRUNCATE shop.orders");
    shop.insert("after", 0..3, "");
    let later = shop.export("shop.orders --group g");
    assert_eq!(count(&later, "t"), 2);
    all.extend(later);
    assert_eq!(rebuild(&all), shop.rows("shop.orders"));
    let from_the_start = shop.export("shop.orders");
    assert_eq!((count(&from_the_start, "t"), rebuild(&from_the_start)), (2, shop.rows("shop.orders")));
}

#[test]
fn static_columns_and_changed_columns_reach_the_copy() {
    let shop = Shop::start("streams-statics", 1, "");
    shop.run(
        "CREATE TABLE shop.t (k int, shard int, s int STATIC, v int, PRIMARY KEY (k, shard)) WITH cdc = {'shards': 2}",
    );
    let steps = [
        "UPDATE shop.t SET s = 1 WHERE k IN (1, 2, 3, 4);\nUPDATE shop.t SET v = 1 WHERE k IN (2, 3, 5) AND shard IN (1, 2)",
        "UPDATE shop.t SET v = 2 WHERE k = 1 AND shard = 1;\nUPDATE shop.t SET s = 2 WHERE k = 2;
        DELETE FROM shop.t WHERE k = 3 AND shard > 0;\nDELETE FROM shop.t WHERE k IN (4, 5)",
    ];
    let mut all = Vec::new();
    for step in steps {
        shop.run(step);
        all.extend(shop.export("shop.t --group g --format flat"));
        assert_eq!(rebuild(&all), shop.rows("shop.t"), "{all:?}");
    }
    shop.run("UPDATE shop.t SET v = 3 WHERE k = 9 AND shard = 9;\nALTER TABLE shop.t DROP v;\nALTER TABLE shop.t RENAME shard TO c");
    shop.run("ALTER TABLE shop.t ADD w text;\nUPDATE shop.t SET w = 'new' WHERE k = 9 AND c = 9");
    let last = shop.export("shop.t --group g --format flat --allow-new-keys");
    assert!(
        last.contains(&json!({"key": {"k": 9, "c": 9}, "value": {"k": 9, "c": 9, "s": null, "w": "new"}})),
        "{last:?}"
    );
}

#[test]
fn rows_that_vanish_with_a_dropped_column_are_delivered_before_the_exporter_ends() {
    let shop = Shop::start("streams-drop", 1, "");
    shop.run("CREATE TABLE shop.t (k int, c int, s int STATIC, v int, PRIMARY KEY (k, c)) WITH cdc = {'shards': 2}");
    shop.run("UPDATE shop.t SET s = 1 WHERE k IN (1, 2);\nUPDATE shop.t SET v = 1 WHERE k = 3 AND c = 1");
    let first = shop.try_export("shop.t --group g");
    assert!(first.success && first.stderr.contains("Created the group g"), "{}", first.stderr);
    let mut all = events(&first.stdout);
    assert_eq!(rebuild(&all).len(), 3);
    shop.run("DELETE FROM shop.t WHERE k = 2;\nALTER TABLE shop.t DROP s;\nALTER TABLE shop.t DROP v");
    let second = shop.try_export("shop.t --group g");
    assert!(second.success && !second.stderr.contains("Created the group"), "{}", second.stderr);
    all.extend(events(&second.stdout));
    assert_eq!(rebuild(&all), [""; 0]);
}

#[test]
fn a_running_exporter_follows_changes_of_the_schema() {
    let shop = Shop::start("streams-altered", 1, "");
    shop.run(
        "CREATE TYPE shop.name (first text);
        CREATE TABLE shop.t (k frozen<name>, shard int, v int, PRIMARY KEY (shard, k)) WITH cdc = {'shards': 2}",
    );
    let _exporter = process::start(
        shop.exporter("shop.t --group g --format flat --to events --allow-new-keys"),
        shop.cluster.folder(),
        "running",
    );
    let becomes = |what: &str, is_right: &dyn Fn(Vec<String>) -> bool| {
        wait_until(what, || {
            let text = std::fs::read_to_string(shop.cluster.folder().join("events")).unwrap_or_default();
            is_right(rebuild(&events(&text[..text.rfind('\n').unwrap_or(0)])))
        });
    };
    shop.run("UPDATE shop.t SET v = 1 WHERE k = {first: 'dropped'} AND shard = 1");
    becomes("the first row comes", &|copy| copy.len() == 1);
    shop.run("ALTER TABLE shop.t DROP v");
    becomes("it goes with its only column", &|copy| copy.is_empty());
    shop.run(
        "ALTER TYPE shop.name ADD last text;
        ALTER TABLE shop.t ADD (s int STATIC, shard_ int);
        UPDATE shop.t SET s = 7 WHERE shard = 5;
        INSERT INTO shop.t (k, shard, shard_) VALUES ({first: 'a', last: 'b'}, 2, 9)",
    );
    becomes("the new columns come", &|copy| copy == shop.rows("shop.t"));
    shop.run("ALTER TABLE shop.t RENAME shard TO a;\nALTER TABLE shop.t RENAME a TO b;\nINSERT INTO shop.t (k, b) VALUES ({first: 'c'}, 3)");
    becomes("the renamed key comes", &|copy| copy.iter().any(|row| row.contains("\"b\":3")));
}

#[test]
fn an_exporter_whose_reader_has_stopped_ends_at_a_signal() {
    let shop = Shop::with_orders("streams-blocked", 1, "");
    shop.insert("ada", 0..5_000, "");
    let mut exporter =
        shop.exporter("shop.orders --group g").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The second batch is larger than the pipe.
    exporter.stdout.as_mut().unwrap().read_exact(&mut [0; 30_000]).unwrap();
    assert!(Command::new("kill").arg(exporter.id().to_string()).status().unwrap().success());
    wait_until("it ends", || exporter.try_wait().unwrap().is_some());
    let ended = exporter.wait_with_output().unwrap();
    assert!(ended.status.success() && String::from_utf8_lossy(&ended.stderr).contains("lost if its reader ends early"));
    assert_eq!(shop.client.lines("SELECT members FROM shop.orders_cursors LIMIT 1"), ["null"]);
}

#[test]
fn values_have_the_forms_of_the_manual() {
    let shop = Shop::start("streams-types", 1, "");
    shop.run(
        "CREATE TYPE shop.place (city text, zip int);
        CREATE TABLE shop.t (k uuid PRIMARY KEY, d decimal, at timestamp, day date, b blob, m map<int, text>, p place, ip inet, span duration)
            WITH cdc = true;
        INSERT INTO shop.t (k, d, at, day, b, m, p, ip, span) VALUES
            (50554d6e-29bb-11e5-b345-feff819cdc9f, 12.50, 1000, '1970-01-03', 0xff00, {1: 'a\"\n'}, {city: 'Köln'}, '::1', 1h30m)",
    );
    let event = &shop.export("shop.t --schemas")[0];
    let key = "50554d6e-29bb-11e5-b345-feff819cdc9f";
    let after = json!({
        "k": key, "d": "12.50", "at": 1000, "day": 2, "b": "/wA=", "m": [[1, "a\"\n"]], "p": {"city": "Köln", "zip": null}, "ip": "::1",
        "span": "1h30m",
    });
    assert_eq!((&event["key"]["payload"], &event["value"]["payload"]["after"]), (&json!({"k": key}), &after));
    assert_eq!(event["value"]["schema"]["name"], "starling.shop.t.Envelope");
}

#[test]
fn an_exporter_that_is_killed_in_its_initial_scan_misses_no_row() {
    let shop = Shop::with_orders("streams-killed", 1, "");
    (0..300).for_each(|customer| shop.insert(&format!("c{customer}"), 0..200, ""));
    let (words, file) =
        ("shop.orders --group g --initial-scan --to events --format flat", shop.cluster.folder().join("events"));
    let running = process::start(shop.exporter(words), shop.cluster.folder(), "first");
    wait_until("the scan has begun", || std::fs::metadata(&file).is_ok_and(|file| file.len() > 20_000));
    drop(running);
    shop.run("DELETE FROM shop.orders WHERE customer IN ('c1', 'c2', 'c3') AND id < 100");
    assert!(shop.export(words).is_empty());
    assert_eq!(rebuild(&events(&std::fs::read_to_string(file).unwrap())), shop.rows("shop.orders"));
}

#[test]
fn a_target_that_fails_loses_nothing() {
    let shop = Shop::with_orders("streams-failing", 1, "");
    shop.insert("ada", 0..10, "");
    let full = shop.try_export("shop.orders --group g --to /dev/full");
    assert!(!full.success && full.stderr.contains("No space left on device"), "{}", full.stderr);
    assert!(shop.try_export("shop.orders --group g --to broker:9092").stderr.contains("Write kafka://broker:9092"));
    // Nothing listens on this port of the test's own address.
    let gone =
        shop.try_export(&format!("shop.orders --group g --retry-for 2 --to kafka://{}:9092", shop.cluster.address(0)));
    assert!(!gone.success && gone.stderr.contains("cannot write to the topic starling.shop.orders"), "{}", gone.stderr);
    assert_eq!(shop.export("shop.orders --group g").len(), 10);
    for shard in [3, 1] {
        shop.run(&format!("DELETE FROM shop.orders_cursors WHERE group_name = 'g' AND shard = {shard}"));
        assert!(shop.try_export("shop.orders --group g").stderr.contains("Build the copy again"));
    }
}

#[test]
fn a_cursor_with_a_gap_gets_an_error() {
    let shop = Shop::start("streams-gap", 1, "");
    shop.run(&format!("{ORDERS} WITH cdc = {{'shards': 1, 'ttl': 3}}"));
    assert!(shop.export("shop.orders --group late").is_empty());
    shop.insert("ada", 0..5, "");
    shop.wait_until_complete("shop.orders");
    // The ttl passes.
    std::thread::sleep(Duration::from_secs(5));
    assert!(
        shop.refused("SELECT * FROM shop.orders_changes WHERE shard = 0 AND sequence > 2")
            .contains("changes 3 to 5 in shard 0")
    );
    let late = shop.try_export("shop.orders --group late");
    assert!(!late.success && late.stderr.contains("have expired") && late.stdout.is_empty(), "{}", late.stderr);

    shop.run("ALTER TABLE shop.orders WITH cdc = {'ttl': 3600}");
    shop.insert("bob", 0..2, "");
    assert_eq!(shop.export("shop.orders --group new").len(), 2);
    shop.run("ALTER TABLE shop.orders WITH cdc = false;\nDELETE FROM shop.orders WHERE customer = 'bob';\nALTER TABLE shop.orders WITH cdc = {'shards': 1}");
    let interrupted = shop.try_export("shop.orders --group new --initial-scan");
    assert!(
        !interrupted.success && interrupted.stderr.contains("capture was off for a while"),
        "{}",
        interrupted.stderr
    );
    // An initial scan would leave Bob's deleted rows in the old copy.
    assert!(interrupted.stderr.contains("Empty your copy"), "{}", interrupted.stderr);
    let report = || admin_ok(shop.cluster.address(0), &["streams", "--format", "json"]);
    let has_none_left = |group: &Json| group["retention_left_seconds"] == 0;
    wait_until("both groups are lost", || {
        serde_json::from_str::<Json>(&report()).unwrap()["groups"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|group| has_none_left(group))
            .count()
            == 2
    });
    shop.run("DELETE FROM shop.orders_cursors WHERE group_name = 'new'");
    assert_eq!(rebuild(&shop.export("shop.orders --group new --initial-scan")), shop.rows("shop.orders"));
}
