//! Materialized views and change streams on the web page, while one of four nodes is down and after its return.

use super::browser::Browser;
use super::page::{check_every_view, first_row, open_view};
use super::{Client, admin_text};
use crate::harness::{Cluster, wait_until};

fn check_order_and_colours(browser: &Browser, cluster: &Cluster) {
    open_view(browser, cluster, "overview");
    let listed = browser.evaluate("return document.querySelector('tbody').innerText", "").to_string();
    for text in [listed, admin_text(cluster, "status")] {
        assert!((0..4).map(|node| text.find(&cluster.address(node).to_string()).unwrap()).is_sorted(), "{text}");
    }
    let colours = "return import('./page/charts.js').then(({ ring }) => { \
                   const nodes = Array.from({ length: 30 }, (_, index) => ({ state: 'UN', tokens: [index] })); \
                   const arcs = [...ring(nodes).querySelectorAll('circle')]; \
                   return new Set(arcs.map((arc) => arc.style.color)).size; })";
    assert_eq!(browser.evaluate(colours, ""), 30);
}

fn wait_for_jobs(client: &Client, is_expected: impl Fn(&str) -> bool) {
    for job in ["hints", "views", "streams"] {
        let select = format!("SELECT state, progress FROM system_views.jobs WHERE name = '{job}'");
        wait_until(&format!("the job {job} has the expected state"), || is_expected(&client.lines(&select)[0]));
    }
}

#[test]
fn a_new_view_and_a_new_stream_name_the_node_that_they_wait_for() {
    let mut cluster = Cluster::of("page-derived", 4);
    let Some(browser) = Browser::start("page-derived", cluster.folder()) else { return };
    let client = Client::of(&cluster);
    client.create_shop(4);
    check_order_and_colours(&browser, &cluster);

    let down = format!("{} is down", cluster.address(3));
    cluster.node(3).kill();
    browser.wait_for_text(&down);
    let insert = client.session.cql("INSERT INTO shop.orders (customer, id, note) VALUES ('ada', 1, 'new')", ());
    client.runtime.block_on(insert.consistency(starling_driver::ConsistencyLevel::Quorum).run()).unwrap();
    client.run("ALTER TABLE shop.orders WITH cdc = true");
    client.run(
        "CREATE MATERIALIZED VIEW shop.by_note AS SELECT * FROM shop.orders WHERE note IS NOT NULL \
         AND customer IS NOT NULL AND id IS NOT NULL PRIMARY KEY (note, customer, id) WITH comment = '<b>x</b>'",
    );
    wait_for_jobs(&client, |job| job.starts_with("waiting") && job.contains(&down));
    browser.wait_for_text(&format!("The view shop.by_note is waiting. Its build needs every replica, but {down}"));
    browser.wait_for_text("The change stream of shop.orders is waiting");
    let waiting = format!("Waiting: {down}");
    for (view, texts) in [
        ("tables", &["shop.by_note (view)", waiting.as_str()][..]),
        ("streams", &[waiting.as_str()]),
        ("table/shop/orders", &["Table shop.orders", "shop.by_note (Waiting", "on (cdc = true)"]),
        ("table/shop/by_note", &["Materialized view shop.by_note", "VIEW shop.by_note AS", "<b>x</b>"]),
    ] {
        open_view(&browser, &cluster, view);
        texts.iter().for_each(|text| browser.wait_for_text(text));
    }
    check_every_view(&browser, &cluster, "waiting");

    cluster.node(3).start();
    wait_for_jobs(&client, |job| job.starts_with("idle"));
    for (view, panel, state) in [("tables", "Materialized views", "Built"), ("streams", "Change streams", "Started")] {
        open_view(&browser, &cluster, view);
        wait_until(&format!("{panel} shows {state}"), || first_row(&browser, panel).contains(state));
    }
    client.run("ALTER MATERIALIZED VIEW shop.by_note WITH comment = ''");
    client.run("DROP MATERIALIZED VIEW shop.by_note");
    open_view(&browser, &cluster, "events");
    for verb in ["CREATE", "ALTER", "DROP"] {
        browser.wait_for_text(&format!("{verb} MATERIALIZED VIEW shop.by_note"));
    }
}
