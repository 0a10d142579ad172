//! Runs the programs of `driver/examples` twice, as a reader would.

#![allow(dead_code, reason = "whoever runs an example begins in its `main`")]

#[path = "../../driver/examples/changes.rs"]
mod changes;
#[path = "../../driver/examples/search.rs"]
mod search;
#[path = "../../driver/examples/transfer.rs"]
mod transfer;

use starling_driver::{RequestId, Session};
use transfer::{Transfer, open_accounts, transfer};

use crate::harness::Cluster;

#[tokio::test]
async fn the_transfer_pays_once_for_each_id() {
    let cluster = Cluster::with_long_timeouts("driver-transfer").with_nodes(3);
    let session = Session::builder(cluster.contact_points()).connect().await.unwrap();
    for _ in 0..2 {
        open_accounts(&session).await.unwrap();
        let pay =
            async |id, payee| transfer(&session, id, &Transfer { payer: "ada", payee, amount: 70 }).await.unwrap();
        assert_eq!(pay(RequestId::random(), "nobody").await, "not paid: the balances are [(Some(100), None)]");
        let (first, second) = (RequestId::random(), RequestId::random());
        for _ in 0..2 {
            assert_eq!(pay(first, "bob").await, "paid 70");
            assert_eq!(pay(second, "bob").await, "not paid: the balances are [(Some(30), Some(70))]");
        }
    }
}

#[tokio::test]
async fn the_consumer_sees_a_write_and_a_deletion() {
    let cluster = Cluster::with_long_timeouts("driver-changes").with_nodes(3);
    for _ in 0..2 {
        let seen = changes::follow(&cluster.address(0).to_string()).await.unwrap();
        assert_eq!(seen, ["tea costs 350 cents", "tea is gone"]);
    }
}

#[tokio::test]
async fn the_search_finds_by_words_and_by_vectors() {
    let cluster = Cluster::with_long_timeouts("driver-search").with_nodes(3);
    let found = [
        "with all words: Brewing",
        "ranked by words: Brewing, Pots",
        "nearest vectors: Espresso, Pots",
        "words and vector: Pots, Brewing",
    ];
    for _ in 0..2 {
        assert_eq!(search::search(&cluster.address(0).to_string()).await.unwrap(), found);
    }
}
