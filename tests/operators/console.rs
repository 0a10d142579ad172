//! The web page as a console: scripts, completion, a table's rows, the counts of one copy, and the nodes' resources.

use serde_json::{Value, json};

use super::Client;
use super::browser::Browser;
use super::page::{first_row, open_view, run_in_console};
use crate::harness::{Cluster, http, wait_until};

const SCRIPT: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3};
USE shop; -- a comment; with a semicolon
CREATE TABLE orders (customer text, id int, note text, PRIMARY KEY (customer, id));
BEGIN BATCH
  INSERT INTO orders (customer, id, note) VALUES ('ada', 1, 'one; two');
  INSERT INTO orders (customer, id, note) VALUES ('bob', 2, '<b>bold</b>');
APPLY BATCH;
SELECT note FROM orders WHERE customer = 'ada';
SELECT nte FROM orders;
INSERT INTO orders (customer, id) VALUES ('never', 3)";

/// Sends JSON with further headers, and returns the status and the answer.
pub(super) fn post(cluster: &Cluster, path: &str, headers: &str, body: &Value) -> (u16, Value) {
    let body = body.to_string();
    // The helper ends the headers with an empty line, which then follows the body.
    let headers =
        format!("{headers}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len() + 2);
    let (status, answer) = http(cluster.address(0), "POST", path, &headers).unwrap();
    (status, serde_json::from_str(&answer).unwrap())
}

#[test]
fn completion_knows_keywords_and_the_schema() {
    let cluster = Cluster::of("console-completion", 1);
    let client = Client::of(&cluster);
    client.create_shop(1);
    client.run("CREATE TABLE shop.offers (\"Größe\" int PRIMARY KEY) WITH cdc = true");
    for (text, typed, words) in [
        ("sel|", "sel", &["select "][..]),
        ("USE shop; SELECT * |", "", &["FROM "]),
        ("# it's\nCONSISTENCY QUORUM #why\nSELECT * FROM sh|", "sh", &["shop."]),
        ("CONSISTENCY ONE\nsel|", "sel", &["select "]),
        ("SELECT * FROM sh|", "sh", &["shop."]),
        ("SELECT * FROM system.loc|", "loc", &["local"]),
        ("SELECT * FROM shop.o|", "o", &["offers", "offers_changes", "orders"]),
        ("INSERT INTO o|", "o", &["offers", "orders"]),
        ("/* 😀 */ SELECT cus| FROM orders", "cus", &["customer"]),
        ("SELECT * FROM offers WHERE \"Grö|", "\"Grö", &["\"Größe\""]),
        ("SELECT * FROM orders WHERE note = 'cus|", "", &[]),
    ] {
        let (before, after) = text.split_once('|').unwrap();
        let typing = json!({ "before": before, "after": after, "keyspace": "shop" });
        let expected = json!({ "typed": typed, "words": words });
        assert_eq!(post(&cluster, "/v1/console/complete", "", &typing), (200, expected), "{text}");
    }
    let wrong_page = json!({ "statement": "SELECT * FROM shop.orders", "consistency": "ONE", "paging_state": "?" });
    assert_eq!(post(&cluster, "/v1/console", "", &wrong_page).0, 400);
}

#[test]
fn a_script_can_have_hash_comments_and_consistency_commands() {
    let cluster = Cluster::of("console-split", 1);
    let batch = "BEGIN BATCH INSERT 1; INSERT 2; APPLY BATCH";
    let select = "SELECT '# a',\nconsistency\nFROM t";
    let script = format!("# it's; é\nCONSISTENCY QUORUM #b\n{batch}; #c\nconsistency one;\n{select};\n# d");
    let expected = [("CONSISTENCY QUORUM", 2), (batch, 3), ("consistency one", 4), (select, 5)]
        .map(|(text, line)| json!({ "text": text, "line": line }));
    let answer = post(&cluster, "/v1/console/split", "", &json!({ "script": script }));
    assert_eq!(answer, (200, json!({ "statements": expected })));
}

fn run_a_script(browser: &Browser, client: &Client) {
    run_in_console(browser, SCRIPT);
    browser.wait_for_text("The statement on line 9 failed. The statement after it did not run.");
    let entries =
        browser.evaluate("return [...document.querySelectorAll('.entry')].map((entry) => entry.innerText)", "");
    let expected = ["Done in", "Done in", "Done in", "Done in", "one; two\n", "Did you mean note?"];
    assert_eq!(entries.as_array().unwrap().len(), expected.len(), "{entries}");
    for (entry, expected) in entries.as_array().unwrap().iter().zip(expected) {
        assert!(entry.as_str().unwrap().contains(expected), "{entry}");
    }
    assert_eq!(client.lines("SELECT count(*) FROM shop.orders"), ["2"]);
    wait_until("the schema has the table", || {
        browser.evaluate("return document.querySelector('.schema').innerText.includes('orders')", "") == true
    });
}

fn complete_a_name(browser: &Browser) {
    browser.evaluate("const input = document.querySelector('textarea'); input.value = ''; input.focus()", "");
    browser.type_keys("SELECT * FROM ord");
    let offered = "return document.querySelector('[role=listbox]').checkVisibility() && document.querySelector('[role=option]').textContent";
    wait_until("the table is offered", || browser.evaluate(offered, "") == "orders");
    browser.type_keys("\u{E004};");
    assert_eq!(browser.evaluate("return document.querySelector('textarea').value", ""), "SELECT * FROM orders;");
}

fn page_through_rows(browser: &Browser, cluster: &Cluster) {
    open_view(browser, cluster, "table/shop/orders");
    browser.wait_for_text("Rows 1 to 10,");
    let rows = "return [...document.querySelectorAll('.result tbody tr')].map((row) => row.textContent)";
    let mut seen = browser.evaluate(rows, "").as_array().unwrap().clone();
    browser.evaluate(
        "[...document.querySelectorAll('button')].find((button) => button.textContent === 'Next').click()",
        "",
    );
    browser.wait_for_text("Rows 11 to 13,");
    seen.extend(browser.evaluate(rows, "").as_array().unwrap().iter().cloned());
    assert_eq!(seen.iter().map(Value::to_string).collect::<std::collections::BTreeSet<_>>().len(), 13);
    assert!(seen.contains(&json!("bob2<b>bold</b>")), "{seen:?}");
}

/// The first node's answers are changed as if the last node ran a release without `/v1/resources`.
fn show_an_earlier_release(browser: &Browser, cluster: &Cluster) {
    let intercept = "const send = fetch; window.fetch = async (url, options) => { const response = await send(url, options); \
                     if (!url.pathname.endsWith('/resources')) return response; const { nodes } = await response.json(); \
                     nodes[2] = { ...nodes[2], answer: undefined, error: 'the other node answered 404 Not Found' }; \
                     return Response.json({ nodes }); }";
    browser.evaluate(intercept, "");
    open_view(browser, cluster, "overview");
    browser.wait_for_text(&format!("{} runs an earlier release", cluster.address(2)));
    wait_until("the first node has its CPU and memory", || first_row(browser, "Nodes").matches('%').count() == 2);
    let round_trips = first_row(browser, "Latency between nodes");
    assert_eq!(round_trips.matches("µs").count() + round_trips.matches("ms").count(), 2, "{round_trips}");
}

#[test]
fn a_script_fills_a_table_whose_rows_are_shown_and_counted_once() {
    let cluster = Cluster::of("console-script", 3);
    let Some(browser) = Browser::start("console-script", cluster.folder()) else { return };
    let client = Client::of(&cluster);
    open_view(&browser, &cluster, "console");
    run_a_script(&browser, &client);
    complete_a_name(&browser);

    open_view(&browser, &cluster, "tables");
    let cells = "return [...document.querySelector('tbody tr').cells].map((cell) => cell.textContent)";
    wait_until("two rows are counted", || browser.evaluate(cells, "")[1] == "2");
    assert_eq!(browser.evaluate(cells, "")[5], "in commit log");
    (0..11).for_each(|id| drop(client.run(&format!("INSERT INTO shop.orders (customer, id) VALUES ('c{id}', 1)"))));
    wait_until("every node has measured the new rows", || {
        let path = "/v1/cluster/reports/table_stats?refresh=small";
        let answer: Value = serde_json::from_str(&http(cluster.address(0), "GET", path, "").unwrap().1).unwrap();
        (0..3).all(|node| answer["nodes"][node]["answer"]["rows"][0]["rows"] == 13)
    });
    page_through_rows(&browser, &cluster);
    browser.wait_for_text("Rows in one copy: 13");
    show_an_earlier_release(&browser, &cluster);
}

fn check_counts_of_one_copy(browser: &Browser) {
    let count = "return import('./page/views/copies.js').then(({ oneCopy }) => { \
                 const nodes = JSON.parse(arguments[0]).map(([rows, share, replicas, flag]) => ({ rows, share, replicas, at: 1, [flag]: true })); \
                 const copy = oneCopy(nodes); return `${copy.is_estimate ? '≈' : ''}${copy.rows}`; })";
    for (case, nodes, expected) in [
        ("old measurements", json!([[5000, 1, 3], [0, 1, 3, "lags"], [0, 1, 3, "lags"]]), "5000"),
        ("a node is down", json!([[3, 1, 3], [3, 1, 3]]), "3"),
        ("a node catches up", json!([[1, 1, 3], [3, 1, 3], [3, 1, 3]]), "3"),
        ("rows were deleted while a node was down", json!([[9, 1, 3, "isStale"], [3, 1, 3], [3, 1, 3]]), "3"),
        ("more nodes than replicas", json!([[70, 0.7, 2], [55, 0.6, 2], [75, 0.7, 2]]), "100"),
        ("one was measured before the import", json!([[70, 0.7, 2], [60, 0.6, 2], [0, 0.7, 2, "lags"]]), "≈100"),
        ("one of them is down", json!([[70, 0.7, 2], [60, 0.6, 2]]), "≈100"),
        ("the rows may be on that node", json!([[0, 0.3, 1], [0, 0.3, 1]]), "≈null"),
        ("an empty table", json!([[0, 0.5, 1], [0, 0.5, 1]]), "0"),
    ] {
        assert_eq!(browser.evaluate(count, &nodes.to_string()), expected, "{case}");
    }
}

fn check_the_missing_past(browser: &Browser) {
    let until = "return import('./page/history.js').then(({ missingPast }) => { \
                 const [starts, failures] = JSON.parse(arguments[0]); \
                 const steps = starts.map((time, hostId) => ({ time, hostId })); \
                 const events = failures.map((at) => ({ at, host_id: 1, summary: 'Node b is down', localTime: (time) => time })); \
                 return missingPast([{ hostId: 0 }, { hostId: 1 }], steps, events)?.until ?? null; })";
    for (case, samples_and_failures, expected) in [
        ("both have run", json!([[0, 10_000], []]), Value::Null),
        ("the page remembers the dead node", json!([[0, 0], [60_000]]), Value::Null),
        ("the page has never seen it", json!([[0], [60_000]]), json!(60_000)),
        ("it is back", json!([[0, 90_000], [60_000]]), json!(60_000)),
        ("it has restarted unnoticed", json!([[0, 90_000], []]), json!(90_000)),
    ] {
        assert_eq!(browser.evaluate(until, &samples_and_failures.to_string()), expected, "{case}");
    }
}

#[test]
fn the_examples_run_and_incomplete_figures_are_marked() {
    let cluster = Cluster::of("console-examples", 1);
    let Some(browser) = Browser::start("console-examples", cluster.folder()) else { return };
    open_view(&browser, &cluster, "console");
    let results = ["\t12.50", "ada\t70", "Brewing\tGreen tea", "orange\t[", "rack1"];
    assert_eq!(
        browser.evaluate("return document.querySelector('[aria-label=Examples]').length", ""),
        results.len() + 1
    );
    for (number, expected) in (1..).zip(results) {
        let choose = "const menu = document.querySelector('[aria-label=Examples]'); document.querySelector('textarea').value = ''; \
                      menu.selectedIndex = arguments[0]; menu.onchange()";
        browser.evaluate(choose, &format!("{number}"));
        wait_until("the example is in the editor", || {
            browser.evaluate("return document.querySelector('textarea').value", "") != ""
        });
        browser.evaluate("document.querySelector('.primary').click()", "");
        wait_until("the example has run", || {
            browser.evaluate("return document.querySelector('.primary').disabled", "") == false
        });
        let text = browser.evaluate("return document.querySelector('section').innerText", "");
        assert!(["Ran ", expected].iter().all(|part| text.as_str().unwrap().contains(part)), "{text}");
    }
    check_counts_of_one_copy(&browser);
    check_the_missing_past(&browser);

    open_view(&browser, &cluster, "settings");
    let filter = "const filter = document.querySelector('[type=search]'); filter.value = arguments[0]; filter.oninput(); \
                  return [...document.querySelectorAll('tbody tr:not([hidden]) small')].map((part) => part.textContent.length > 20)";
    assert_eq!(browser.evaluate(filter, "slow_query_log_timeout"), json!([true]), "one setting, with its description");
    assert!(
        !browser.evaluate(filter, "").as_array().unwrap().contains(&json!(false)),
        "every setting has a description"
    );
}
