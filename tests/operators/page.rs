//! The web page in a real browser. With `STARLING_PICTURES=DIRECTORY`, a picture of each view is saved there.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use base64::Engine;
use serde_json::json;

use super::browser::Browser;
use super::console::post;
use super::{Client, settings_file};
use crate::harness::{Cluster, admin_ok, http, program, wait_until};

const VIEWS: [&str; 9] =
    ["overview", "tables", "requests", "clients", "streams", "maintenance", "settings", "events", "console"];

pub(super) fn open_view(browser: &Browser, cluster: &Cluster, view: &str) {
    browser.open(&format!("http://{}:9180/#{view}", cluster.address(0)));
    let is_loaded = "const tab = { node: 'overview', table: 'tables' }[arguments[0].split('/')[0]] ?? arguments[0]; \
                     return document.querySelector('[aria-current]')?.hash === '#' + tab && document.querySelector('#health h2') !== null \
                     && !document.body.innerText.includes('Loading…')";
    wait_until(&format!("{view} is loaded"), || browser.evaluate(is_loaded, view) == true);
}

/// The text of the first row of the table in a panel.
pub(super) fn first_row(browser: &Browser, panel: &str) -> String {
    let script = "const title = [...document.querySelectorAll('h2')].find((title) => title.textContent === arguments[0]); \
                  return title?.closest('section').querySelector('tbody tr')?.textContent ?? ''";
    browser.evaluate(script, panel).as_str().unwrap().to_owned()
}

/// Every view fits the window, wide and narrow, and raises no error.
pub(super) fn check_every_view(browser: &Browser, cluster: &Cluster, state: &str) {
    let node = format!("node/{}", super::admin_json(cluster, "status")["nodes"][0]["host_id"].as_str().unwrap());
    for view in [node.as_str(), "table/shop/orders"].into_iter().chain(VIEWS) {
        open_view(browser, cluster, view);
        let view = view.split('/').next().unwrap();
        for (width, is_dark) in [(1280, false), (1280, true), (390, false), (390, true)] {
            browser.emulate(width, is_dark);
            let used = browser.evaluate("return document.documentElement.scrollWidth", "");
            assert!(used.as_u64().unwrap() <= width.into(), "{view} needs {used} of {width} pixels");
            if let Some(directory) = std::env::var_os("STARLING_PICTURES").map(PathBuf::from) {
                let theme = if is_dark { "dark" } else { "light" };
                browser.save_picture(&directory.join(format!("{state}-{width}-{theme}-{view}.png")));
            }
        }
        let text = browser.evaluate("return document.body.innerText", "");
        assert!(
            !["undefined", "NaN", "[object"].iter().any(|mistake| text.as_str().unwrap().contains(mistake)),
            "{text}"
        );
    }
    assert_eq!(browser.errors(), json!([]));
}

pub(super) fn run_in_console(browser: &Browser, statement: &str) {
    wait_until("the console is idle", || {
        browser.evaluate("return document.querySelector('.primary').disabled", "") == false
    });
    let script =
        "document.querySelector('textarea').value = arguments[0]; document.querySelector('.controls button').click()";
    browser.evaluate(script, statement);
}

#[test]
fn the_console_runs_statements_and_200_tables_are_listed() {
    let cluster = Cluster::of("page", 1);
    let Some(browser) = Browser::start("page", cluster.folder()) else { return };
    let client = Client::of(&cluster);
    client.create_shop(1);
    client.run("INSERT INTO shop.orders (customer, id, note) VALUES ('ada', 1, '<b>bold</b>')");
    open_view(&browser, &cluster, "console");
    run_in_console(&browser, "SELECT note FROM shop.orders");
    browser.wait_for_text("<b>bold</b>");
    run_in_console(&browser, "SELECT nothing FROM shop.orders");
    browser.wait_for_text("Undefined column name nothing");
    for (statement, shown, marked) in [
        ("SELECT /* 漢😀 */ nte FROM shop.orders", "Did you mean note?", Some("nte")),
        ("SELECT * FROM shop.orders WHERE id = 1 OR id = 2", "CQL has no OR", Some("OR")),
        ("SELECT * FROM shop.orders WHERE note = 'a'", "CREATE INDEX ON shop.orders (note);", None),
        ("/**/ DESCRIBE shop.orders", "CREATE TABLE shop.orders (\n    customer text,", None),
        ("ALTER ROLE nobody WITH PASSWORD = 'secret' AND", "line 1:", None),
        ("SELECT count(*) FROM shop.orders", "1 row in ", None),
        ("TRACING ON", "TRACING is a command of starling shell", None),
        ("CONSISTENCY MOST", "The console has these consistency levels", None),
        ("# it's a comment\nconsistency quorum\nSELECT id FROM shop.orders", "The consistency level is QUORUM.", None),
    ] {
        run_in_console(&browser, statement);
        browser.wait_for_text(shown);
        assert_eq!(browser.evaluate("return document.querySelector('mark')?.textContent", "").as_str(), marked);
    }
    let recall = "const list = document.querySelector('[aria-label=History]'); list.selectedIndex = 5; list.onchange(); \
                  return document.querySelector('textarea').value";
    assert_eq!(browser.evaluate(recall, ""), "/**/ DESCRIBE shop.orders", "a statement with a password is not kept");

    admin_ok(cluster.address(0), &["snapshot", "--name", "nightly"]);
    client.run("DROP TABLE shop.orders");
    admin_ok(cluster.address(0), &["restore", "nightly"]);
    open_view(&browser, &cluster, "maintenance");
    wait_until("the restore is listed", || first_row(&browser, "Restores").contains("done1 of 1"));

    (1..200).for_each(|number| drop(client.run(&format!("CREATE TABLE shop.t{number} (k int PRIMARY KEY, v text)"))));
    browser.open("about:blank");
    open_view(&browser, &cluster, "tables");
    assert_eq!(browser.evaluate("return document.querySelector('tbody').rows.length", ""), 200);
    println!(
        "200 tables were shown {} ms after the navigation began.",
        browser.evaluate("return Math.round(performance.now())", "")
    );
    for first in ["shop.orders", "shop.t199"] {
        browser.evaluate("document.querySelector('th button').click()", "");
        assert!(first_row(&browser, "Tables").starts_with(first));
    }
    browser.evaluate("document.querySelector('tbody a').click()", "");
    browser.wait_for_text("CREATE TABLE shop.t199 (");
    assert_eq!(
        browser.evaluate("return document.querySelector('#version').textContent", ""),
        concat!("version ", env!("CARGO_PKG_VERSION"))
    );
}

#[test]
fn the_partitions_where_transactions_wait_are_listed() {
    let cluster = Cluster::of("page-contention", 1);
    let Some(browser) = Browser::start("page-contention", cluster.folder()) else { return };
    open_view(&browser, &cluster, "requests");
    browser.wait_for_text("No transaction has waited");
    let mut bench = Command::new(program());
    bench.args(["bench", "--workload", "transfers", "--keys", "4", "--warmup", "0", "--duration", "1", "--host"]);
    assert!(bench.arg(cluster.address(0).to_string()).output().unwrap().status.success());
    wait_until("an account is listed", || first_row(&browser, "Contended partitions").contains("accounts"));
    if let Some(directory) = std::env::var_os("STARLING_PICTURES").map(PathBuf::from) {
        browser.save_picture(&directory.join("contention.png"));
    }
}

#[test]
fn other_sites_cannot_act_through_the_page() {
    let cluster = Cluster::of("page-origin", 1);
    let status = |method, path, headers: &str| http(cluster.address(0), method, path, headers).unwrap().0;
    let foreign = "Origin: https://example.org\r\n";
    for path in [
        "/v1/flush",
        "/v1/compact",
        "/v1/settings?name=compaction_throughput&value=1MiB",
        "/v1/settings/cluster?name=scrub_interval&value=1d",
        "/v1/logging?level=trace",
    ] {
        assert_eq!(status("POST", path, foreign), 403, "{path}");
    }
    let statement = r#"{"statement": "SELECT * FROM system.local", "consistency": "ONE"}"#;
    // The helper ends the headers with an empty line, which then follows the body.
    let post = |headers: &str| {
        status("POST", "/v1/console", &format!("{headers}Content-Length: {}\r\n\r\n{statement}", statement.len() + 2))
    };
    assert_eq!(post("Content-Type: application/json\r\n"), 200);
    assert_eq!(post(&format!("{foreign}Content-Type: application/json\r\n")), 403);
    assert_eq!(post("Content-Type: text/plain\r\n"), 415, "a form can send this type");
    // A site whose owner has pointed its name to this node. Browsers use HTTP/1.1.
    let (mut stream, mut response) = (TcpStream::connect((cluster.address(0), 9180)).unwrap(), String::new());
    stream
        .write_all(b"GET /v1/reports/clients HTTP/1.1\r\nHost: example.org:9180\r\nConnection: close\r\n\r\n")
        .unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 403"), "{response}");
}

#[test]
fn the_page_and_the_reports_need_a_login_and_permissions() {
    let mut cluster = Cluster::new("page-login");
    let logins = "authenticator: PasswordAuthenticator\nauth_superuser_password: secret\nadmin_trust_loopback: false\n";
    let settings = settings_file(&cluster, logins);
    let address = cluster.add(&["--config", &settings]).address;
    let superuser = Client::connect(address, Some(("cassandra", "secret")));
    superuser.create_shop(1);
    for role in ["watcher", "nobody"] {
        superuser.run(&format!("CREATE ROLE {role} WITH LOGIN = true AND PASSWORD = 'secret'"));
    }
    superuser.run("GRANT SELECT ON ALL MBEANS TO watcher");
    let login = |role| {
        format!("Authorization: Basic {}\r\n", base64::prelude::BASE64_STANDARD.encode(format!("{role}:secret")))
    };
    for path in ["/", "/v1/cluster/reports/hot_partitions", "/v1/schema/names", "/v1/resources"] {
        let statuses = [String::new(), login("nobody"), login("watcher")]
            .map(|headers| http(address, "GET", path, &headers).unwrap().0);
        assert_eq!(statuses, [401, 403, 200], "{path}");
    }
    for (path, body) in
        [("/v1/console/complete", json!({ "before": "USE " })), ("/v1/console/split", json!({ "script": "" }))]
    {
        let statuses =
            [String::new(), login("nobody"), login("watcher")].map(|headers| post(&cluster, path, &headers, &body).0);
        assert_eq!(statuses, [401, 403, 200], "{path}");
    }
    let body = r#"{"statement": "SELECT * FROM shop.orders", "consistency": "ONE"}"#;
    let headers = format!(
        "{}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        login("watcher"),
        body.len() + 2
    );
    let (_, answer) = http(address, "POST", "/v1/console", &headers).unwrap();
    assert!(answer.contains("no SELECT permission on <table shop.orders>"), "{answer}");
    let nobody = Client::connect(address, Some(("nobody", "secret")));
    for statement in ["SELECT * FROM system_views.hot_partitions", "EXPLAIN SELECT * FROM shop.orders"] {
        let error = nobody.runtime.block_on(nobody.session.cql(statement, ()).run()).unwrap_err();
        assert!(error.to_string().contains("no SELECT permission"), "{statement}: {error}");
    }
}
