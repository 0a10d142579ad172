//! The node tells the driver whether a transaction's condition held.

use starling_driver::{Compression, ProtocolVersion, QueryOptions, RequestId, Session, TransactionOutcome};

use super::run;
use crate::harness::Cluster;

const SCHEMA: &str = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE TABLE ks.t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'";

/// Inserts the row `written` unless the row `tested` exists.
fn claim(tested: i32, written: i32, select: &str) -> String {
    format!(
        "BEGIN TRANSACTION LET a = (SELECT v FROM ks.t WHERE k = {tested}); {select}
         IF a IS NULL THEN INSERT INTO ks.t (k, v) VALUES ({written}, 1); INSERT INTO ks.t (k) VALUES ({tested}); END IF
         COMMIT TRANSACTION"
    )
}

/// Whether the transaction was applied, and the numbers of its result's columns and rows.
fn summary(outcome: TransactionOutcome) -> (bool, usize, usize) {
    match outcome {
        TransactionOutcome::Applied(result) => (true, result.columns().len(), result.rows().len()),
        TransactionOutcome::NotApplied(result) => (false, result.columns().len(), result.rows().len()),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn every_shape_of_result_has_an_outcome_and_a_retry_gets_the_first() {
    let cluster = Cluster::with_long_timeouts("driver-outcomes").with_nodes(1);
    let builder = Session::builder(cluster.contact_points());
    let v5 = builder.clone().connect().await.unwrap();
    let v4 =
        builder.clone().protocol_version(ProtocolVersion::V4).compression(Compression::Lz4).connect().await.unwrap();
    run(&v5, SCHEMA).await;
    let shapes = [("", 0, 0), ("SELECT a.v;", 1, 1), ("SELECT k, v FROM ks.t WHERE k = -1;", 2, 0)];
    let mut key = 0;
    for session in [v5.with_tracing(), v5.clone(), v4] {
        for ((select, columns, rows), distance) in shapes.into_iter().flat_map(|shape| [(shape, 0), (shape, 1)]) {
            key += 2;
            let (cql, first, second) = (claim(key, key + distance, select), RequestId::random(), RequestId::random());
            for (id, is_applied) in [(first, true), (second, false), (first, true), (second, false)] {
                let outcome = session.with_request_id(id).cql(&cql, ()).transaction().await.unwrap();
                assert_eq!(summary(outcome), (is_applied, columns, rows), "{cql}");
            }
        }
    }

    let read = "BEGIN TRANSACTION SELECT v FROM ks.t WHERE k = 2; COMMIT TRANSACTION";
    assert_eq!(summary(v5.cql(read, ()).transaction().await.unwrap()), (true, 1, 1));
    let mut node = builder.connect_to_node().await.unwrap();
    for is_applied in [true, false] {
        let answer = node.query(&claim(-2, -3, ""), &QueryOptions::default()).await;
        assert_eq!(summary(TransactionOutcome::of(answer).unwrap()), (is_applied, 0, 0));
    }
}
