//! The recipes of docs/manual/change-streams.md. The tests run the page's own code.

#[path = "../../driver/examples/documented/cache.rs"]
mod cache;

use std::collections::HashMap;
use std::process::Command;
use std::sync::{Arc, Mutex};

use super::Shop;
use crate::harness::{admin_ok, manual, process, program, wait_until};

const PAGE: &str = "change-streams.md";

/// The first block of code in a language after a heading.
fn block(heading: &str, language: &str) -> &'static str {
    let section = manual::page(PAGE).split_once(&format!("\n### {heading}\n")).unwrap().1;
    section.split_once(&format!("```{language}\n")).unwrap().1.split_once("```").unwrap().0
}

#[test]
fn keep_a_cache_right() {
    assert_eq!(block("Keep a cache right", "rust"), include_str!("../../driver/examples/documented/cache.rs"));
    let shop = Shop::start("streams-cache", 1, "");
    shop.client.run(block("Keep a cache right", "sql"));
    shop.run("UPDATE shop.prices SET cents = 100 WHERE product IN (1, 2)");
    let prices = Arc::new(Mutex::new(HashMap::new()));
    let (session, cache) = (shop.client.session.clone(), prices.clone());
    shop.client.runtime.spawn(async move { cache::follow_prices(&session, &cache).await.unwrap() });
    let becomes = |expected: &[(i32, i64)]| {
        wait_until("the cache is right", || *prices.lock().unwrap() == expected.iter().copied().collect())
    };
    becomes(&[(1, 100), (2, 100)]);
    shop.run("UPDATE shop.prices SET cents = 90 WHERE product = 1;\nDELETE FROM shop.prices WHERE product = 2");
    becomes(&[(1, 90)]);
    shop.run("UPDATE shop.prices USING TTL 2 SET cents = 80 WHERE product = 1;\nUPDATE shop.prices SET cents = 5 WHERE product = 3");
    becomes(&[(3, 5)]);
    shop.run("TRUNCATE shop.prices");
    becomes(&[]);
}

#[test]
fn undo_a_wrong_delete() {
    let shop = Shop::with_orders("streams-undo", 1, "");
    let host = shop.cluster.address(0).to_string();
    shop.run("ALTER TABLE shop.orders WITH default_time_to_live = 3600");
    shop.insert("ada", 0..3, "USING TTL 0");
    admin_ok(shop.cluster.address(0), &["snapshot", "--name", "nightly"]);
    shop.insert("ada", 3..6, "USING TTL 90000");
    shop.run("DELETE FROM shop.orders WHERE customer = 'ada'");
    shop.insert("bob", 0..2, "");
    shop.run("UPDATE shop.orders SET note = 'later' WHERE customer = 'ada' AND id = 5");
    shop.wait_until_complete("shop.orders");

    let for_orders = |language| block("Undo a wrong DELETE", language).replace("shop.baskets", "shop.orders");
    let deletion = shop.client.run(&for_orders("sql"));
    let script = for_orders("sh").replace("starling admin", &format!("\"$STARLING\" admin --host {host}"));
    let mut shell = Command::new("bash");
    shell.args(["-euc", &script]).current_dir(shop.cluster.folder());
    shell.env("STAMP", deletion.first().unwrap().get::<i64>("stamp").unwrap().to_string());
    shell.env("STARLING", program()).env("HOME", shop.cluster.folder());
    let ended = process::run(shell, shop.cluster.folder(), "recipe");
    assert!(ended.success, "{}", ended.stderr);
    assert_eq!(shop.client.lines("SELECT customer, count(note) FROM shop.orders GROUP BY customer").len(), 2);
    assert_eq!(shop.client.lines("SELECT count(note) FROM shop.orders WHERE customer = 'ada'"), ["6"]);
    let hours = shop
        .client
        .lines("SELECT note, (ttl(note) + 1800) / 3600 FROM shop.orders WHERE customer = 'ada' AND id IN (0, 4, 5)");
    assert_eq!(hours, ["note 0 | null", "note 4 | 25", "later | 1"]);
}
