//! Runs the examples of the driver's rustdoc. They need a node, so rustdoc only compiles them. The examples
//! for racks and for TLS run in [`super::racks`] and [`super::tls`].

#[path = "../../driver/examples/documented/batch.rs"]
mod batch;
#[path = "../../driver/examples/documented/builder.rs"]
mod builder;
#[path = "../../driver/examples/documented/changes.rs"]
mod changes;
#[path = "../../driver/examples/documented/conditional.rs"]
mod conditional;
#[path = "../../driver/examples/documented/from_row.rs"]
mod from_row;
#[path = "../../driver/examples/documented/metrics.rs"]
mod metrics;
#[path = "../../driver/examples/documented/query.rs"]
mod query;
#[path = "../../driver/examples/documented/row_stream.rs"]
mod row_stream;
#[path = "../../driver/examples/documented/saved_page.rs"]
mod saved_page;
#[path = "../../driver/examples/documented/table_metadata.rs"]
mod table_metadata;
#[path = "../../driver/examples/documented/unset.rs"]
mod unset;
#[path = "../../driver/examples/documented/values.rs"]
mod values;

use starling_driver::Session;

use super::{Server, run};
use crate::harness::Cluster;
use crate::harness::manual;
use crate::operators::settings_file;

const SCHEMA: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1};
    CREATE TABLE shop.users (id bigint PRIMARY KEY, name text, email text, roles list<text>);
    CREATE TABLE shop.seats (number int PRIMARY KEY, holder text)";

#[tokio::test]
async fn the_examples_in_rustdoc_run() {
    let mut cluster = Cluster::new("driver-rustdoc");
    let logins = "authenticator: PasswordAuthenticator\nauth_superuser_name: app\nauth_superuser_password: secret\n";
    let settings = settings_file(&cluster, logins);
    let node = cluster.add(&["--config", &settings]).address.to_string();
    run(&Session::builder([node.as_str()]).credentials("app", "secret").connect().await.unwrap(), SCHEMA).await;

    let session = builder::connect(&[&node], "secret").await.unwrap();
    assert_eq!(query::write_and_read(&session).await.unwrap(), Some(("Ada".to_owned(),)));
    values::add_users(&session).await.unwrap();
    assert_eq!(from_row::describe(&session, 2).await.unwrap(), "Grace None [], one of 3");
    unset::edit(&session, 2, None, Some("g@example.org")).await.unwrap();
    assert_eq!(from_row::describe(&session, 2).await.unwrap(), "Grace Some(\"g@example.org\") [], one of 3");
    assert_eq!(row_stream::longest_name(&session).await.unwrap(), "Grace".len());
    assert_eq!(conditional::reserve(&session, "ada").await.unwrap(), "reserved");
    assert_eq!(conditional::reserve(&session, "bob").await.unwrap(), "taken by Some(\"ada\")");
    let error = changes::follow_products(&session).await.unwrap_err();
    assert_eq!(error.to_string(), "the table shop.products does not exist");
    assert!(metrics::summary(&session).contains(" requests, p99 Some("), "{}", metrics::summary(&session));
}

const CARTS: &str = "CREATE TABLE carts (customer text, product text, amount int, PRIMARY KEY (customer, product))";

#[tokio::test]
async fn another_session_resumes_a_saved_page_of_the_rows_of_a_batch() {
    let server = Server::start("driver-saved-page").await;
    let session = server.connect(CARTS).await;
    let products: Vec<String> = (0..45).map(|number| format!("product {number:02}")).collect();
    let items: Vec<(&str, i32)> = products.iter().map(|product| (product.as_str(), 1)).collect();
    batch::add_to_cart(&session, "ada", &items).await.unwrap();

    let (mut pages, mut cursor) = (Vec::new(), None::<String>);
    for _ in 0..3 {
        let session = server.builder.clone().connect().await.unwrap();
        let page = saved_page::cart_page(&session, "ada", cursor.as_deref()).await.unwrap();
        pages.push(page.products);
        cursor = page.next_cursor;
    }
    assert_eq!(pages, [&products[..20], &products[20..40], &products[40..]]);
    assert_eq!(cursor, None);
}

#[tokio::test]
async fn a_damaged_cursor_or_the_cursor_of_another_partition_is_refused() {
    let cluster = Cluster::of("driver-bad-cursor", 1);
    let session = Session::builder(cluster.contact_points()).connect().await.unwrap();
    run(&session, &format!("{SCHEMA}; USE shop; {CARTS}")).await;
    let products: Vec<String> = (0..21).map(|number| format!("product {number:02}")).collect();
    let items: Vec<(&str, i32)> = products.iter().map(|product| (product.as_str(), 1)).collect();
    batch::add_to_cart(&session, "ada", &items).await.unwrap();

    let cursor = saved_page::cart_page(&session, "ada", None).await.unwrap().next_cursor.unwrap();
    for (customer, cursor) in [("bob", cursor.as_str()), ("ada", &cursor[4..])] {
        let error = saved_page::cart_page(&session, customer, Some(cursor)).await.map(drop).unwrap_err();
        assert!(error.to_string().contains("paging state"), "{error}");
    }
    assert_eq!(saved_page::cart_page(&session, "ada", Some(&cursor)).await.unwrap().products, ["product 20"]);
}

#[tokio::test]
async fn the_metadata_example_lists_the_columns_of_a_table() {
    let server = Server::start("driver-columns").await;
    let session = server.connect(CARTS).await;
    let columns = table_metadata::columns(&session, "driver_columns", "carts").await.unwrap();
    assert_eq!(columns, ["customer text (PartitionKey)", "product text (Clustering)", "amount int (Regular)"]);
}

#[test]
fn the_program_in_the_readme_is_an_example_that_a_test_runs() {
    let blocks = manual::blocks(include_str!("../../driver/README.md"));
    let programs: Vec<_> =
        blocks.iter().filter(|block| block.language.starts_with("rust")).map(|block| block.code).collect();
    assert_eq!(programs, [include_str!("../../driver/examples/orders.rs").split_once("\n\n").unwrap().1]);
}
