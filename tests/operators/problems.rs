//! A large table, a hot partition, a slow query and a greedy client are planted in three nodes. Each is found by one command, and
//! on the web page.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;

use super::browser::Browser;
use super::page::{check_every_view, first_row, open_view};
use super::{Client, admin_json, admin_text, settings_file};
use crate::harness::{Cluster, admin, admin_ok, wait_until};

/// The key of the hot partition is also an attempt to inject markup.
const HOT_KEY: &str = "<img src=x onerror=document.title=1>";
const SLOW_STATEMENT: &str = "SELECT count(*) FROM shop.archive WHERE body = ? ALLOW FILTERING";

fn start_with_logins() -> Cluster {
    let mut cluster = Cluster::new("problems");
    let settings = settings_file(
        &cluster,
        "authenticator: PasswordAuthenticator\nauth_superuser_name: boss\nauth_superuser_password: secret\n\
         slow_query_log_timeout: 10m\n",
    );
    for _ in 0..3 {
        cluster.add(&["--config", &settings]);
    }
    cluster
}

fn plant_large_table(client: &Client) {
    client.run("CREATE TABLE shop.archive (year int, id int, body text, PRIMARY KEY (year, id))");
    for id in 0..300 {
        let year = if id < 200 { 2024 } else { 1900 + id % 50 };
        client
            .run(&format!("INSERT INTO shop.archive (year, id, body) VALUES ({year}, {id}, '{}')", "x".repeat(5_000)));
        client.run(&format!("INSERT INTO shop.orders (customer, id, note) VALUES ('customer {id}', 1, 'small')"));
    }
}

/// The threshold is lowered for this one query, so that the result does not depend on the machine's speed.
fn plant_slow_query(cluster: &Cluster, client: &Client) {
    let set = |value| {
        (0..3).for_each(|node| drop(admin_ok(cluster.address(node), &["set", "slow_query_log_timeout", value])))
    };
    set("1ms");
    wait_until("the query has been slow", || {
        client.run(&SLOW_STATEMENT.replace('?', "'a secret value'"));
        admin_json(cluster, "slowqueries shop.archive")["rows"][0].is_object()
    });
    set("10m");
}

/// Reads one partition as the role `greedy` until the flag is set.
fn plant_greedy_client(cluster: &Cluster, stop: Arc<AtomicBool>) -> std::thread::JoinHandle<()> {
    let greedy = Client::connect(cluster.address(0), Some(("greedy", "more")));
    std::thread::spawn(move || {
        while !stop.load(Ordering::Relaxed) {
            greedy.run(&format!("SELECT note FROM shop.orders WHERE customer = '{HOT_KEY}'"));
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
    })
}

fn find_by_commands(cluster: &Cluster) {
    let first = |line: &str| -> Value { admin_json(cluster, line)["rows"][0].take() };
    // On a busy machine, a node may answer too late, or need several refreshes.
    wait_until("the large table is first", || {
        let largest = first("tablestats --refresh");
        largest["table"] == "shop.archive" && largest["rows"] == 900 && largest["writes"] == 300
    });
    let partition = first("largepartitions");
    assert_eq!((&partition["partition_key"], &partition["rows"]), (&"2024".into(), &200.into()));
    wait_until("the hot partition is first", || {
        first("toppartitions")["partition_key"].as_str().is_some_and(|key| key.contains(HOT_KEY))
    });
    wait_until("the greedy client is first", || first("clientstats")["username"] == "greedy");
    wait_until("the greedy role is first", || first("rolestats")["role"] == "greedy");
    wait_until("the slow query is first", || first("slowqueries")["statement"] == SLOW_STATEMENT);
    for command in [
        "status",
        "tablestats",
        "largepartitions -t 3",
        "toppartitions -t 3",
        "slowqueries",
        "statements",
        "clientstats",
        "rolestats",
    ] {
        let printed = admin_text(cluster, command);
        println!("$ starling admin {command}\n{printed}");
        assert!(!printed.contains("secret"), "values are left out");
    }
}

fn find_on_the_page(cluster: &Cluster, browser: &Browser) {
    for (view, panel, expected) in [
        ("tables", "Tables", "shop.archive"),
        ("tables", "Largest partitions", "2024"),
        ("requests", "Hot partitions", HOT_KEY),
        ("requests", "Slow requests", SLOW_STATEMENT),
        ("clients", "Clients", "greedy"),
        ("clients", "Roles", "greedy"),
    ] {
        open_view(browser, cluster, view);
        wait_until(&format!("{panel} starts with {expected}"), || first_row(browser, panel).contains(expected));
        assert_eq!(browser.evaluate("return document.images.length", ""), 0, "a key stays text");
    }
}

fn point_at_the_start_of_a_chart(cluster: &Cluster, browser: &Browser) {
    open_view(browser, cluster, "overview");
    let point = "const chart = document.querySelector('.chart'); \
                 chart?.dispatchEvent(new PointerEvent('pointermove', { clientX: 0 })); \
                 const start = chart?.querySelector('text[text-anchor=start]').textContent; \
                 return Boolean(chart?.nextSibling.textContent.endsWith(`at ${start}`))";
    wait_until("the legend has the first values", || browser.evaluate(point, "") == true);
}

#[test]
fn planted_problems_are_found_by_one_command_and_on_the_page() {
    let mut cluster = start_with_logins();
    let client = Client::connect(cluster.address(0), Some(("boss", "secret")));
    client.create_shop(3);
    client.run("CREATE KEYSPACE scratch WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    client.run("CREATE ROLE greedy WITH LOGIN = true AND PASSWORD = 'more'");
    client.run("GRANT SELECT ON shop.orders TO greedy");
    plant_large_table(&client);
    plant_slow_query(&cluster, &client);
    let stop = Arc::new(AtomicBool::new(false));
    let greedy = plant_greedy_client(&cluster, stop.clone());
    find_by_commands(&cluster);

    let browser = Browser::start("problems-page", cluster.folder());
    if let Some(browser) = &browser {
        find_on_the_page(&cluster, browser);
        check_every_view(browser, &cluster, "healthy");
        point_at_the_start_of_a_chart(&cluster, browser);
        open_view(browser, &cluster, "table/shop/orders");
        browser.wait_for_text("This needs the login of a role");
    }
    stop.store(true, Ordering::Relaxed);
    greedy.join().unwrap();

    cluster.node(2).kill();
    let missing = format!("The figures of {} are missing: it is down.", cluster.address(2));
    wait_until("the command names the dead node", || {
        let output = admin(cluster.address(0), &["tablestats"]);
        String::from_utf8_lossy(&output.stderr).contains(&missing)
            && String::from_utf8_lossy(&output.stdout).contains("shop.archive")
    });
    if let Some(browser) = &browser {
        open_view(browser, &cluster, "overview");
        browser.wait_for_text("2 of 3 nodes up");
        browser.wait_for_text(&format!("Node {} is down. Start it again", cluster.address(2)));
        browser.wait_for_text("Keyspace scratch fails at every level");
        let text = browser.evaluate("return document.body.innerText", "").to_string();
        assert!(!text.contains("it is down") && text.contains("Its figures are from"), "{text}");
        assert!(!text.contains("Keyspace shop"), "{text}");
        open_view(browser, &cluster, "events");
        browser.wait_for_text(&format!("joined\tNode {}", cluster.address(2)));
        browser.wait_for_text(&format!("problem began\tNode {} is down", cluster.address(2)));
        check_every_view(browser, &cluster, "down");
    }
}
