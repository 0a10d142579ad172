//! Responses that are larger than a connection's share of the memory for responses.

use starling_assembly::NodeConfig;
use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::protocol::request::{BoundValue, QueryParameters, Request};
use starling_ring::ConsistencyLevel;

use super::fixture::{Client, TestNode, serve, until};

/// Writes values with these sizes in MiB, each to a column of a row in `ks.large`.
async fn with_values(values: &[(i32, &str, usize)]) -> (TestNode, Client) {
    let served = serve(NodeConfig::default()).await;
    let mut client = served.client().await;
    client.query("CREATE TABLE ks.large (k int, c int, x blob, y blob, z blob, PRIMARY KEY (k, c))").await;
    for (c, column, mib) in values {
        let (query, value) = (format!("UPDATE ks.large SET {column} = ? WHERE k = 1 AND c = {c}"), vec![7; mib << 20]);
        let values = vec![BoundValue::Bytes(&value)];
        let parameters = QueryParameters { values, ..QueryParameters::new(ConsistencyLevel::One) };
        assert_eq!(client.ask(&Request::Query { query: &query, parameters }).await, Response::Void);
    }
    (served, client)
}

fn paged(query: &str) -> Request<'_> {
    let parameters = QueryParameters { page_size: Some(100), ..QueryParameters::new(ConsistencyLevel::One) };
    Request::Query { query, parameters }
}

/// The size of the first page in MiB, once the node has written the responses before it.
async fn page_mib(served: &TestNode, client: &mut Client, query: &str) -> Result<usize, CqlError> {
    until("all responses are written", || served.server.budget.unread_bytes() == 0).await;
    match client.ask(&paged(query)).await {
        Response::Rows(rows) => Ok(rows.rows.iter().flatten().flatten().map(|cell| cell.len()).sum::<usize>() >> 20),
        Response::Error(error) => Err(error),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_large_row_is_returned_or_gets_a_final_error() {
    let (served, mut client) = with_values(&[(1, "x", 15), (1, "y", 15), (1, "z", 15)]).await;
    for _ in 0..2 {
        assert_eq!(page_mib(&served, &mut client, "SELECT x, y FROM ks.large").await, Ok(30));
    }
    let refused = page_mib(&served, &mut client, "SELECT * FROM ks.large").await;
    let names_limit =
        |text: &str| text.contains("41943040") && text.contains("native_transport_max_request_data_in_flight");
    assert!(matches!(&refused, Err(CqlError::Invalid(text)) if names_limit(text)), "{refused:?}");
}

#[tokio::test]
async fn a_page_may_end_with_a_large_row() {
    let (served, mut client) = with_values(&[(1, "x", 3), (2, "x", 15)]).await;
    assert_eq!(page_mib(&served, &mut client, "SELECT x FROM ks.large").await, Ok(18));
}

#[tokio::test]
async fn an_unread_large_row_delays_only_other_large_rows() {
    let (served, mut client) = with_values(&[(1, "x", 15), (1, "y", 15), (1, "z", 2)]).await;
    let (mut stalled, all) = (served.client().await, "SELECT * FROM ks.large");
    stalled.send(&paged(all)).await;
    until("the response waits", || served.server.budget.unread_bytes() > 32 << 20).await;
    assert!(matches!(client.ask(&paged("SELECT z FROM ks.large")).await, Response::Rows(_)));
    assert!(matches!(client.ask(&paged(all)).await, Response::Error(CqlError::Overloaded(_))));
    drop(stalled);
    assert_eq!(page_mib(&served, &mut client, all).await, Ok(32));
}
