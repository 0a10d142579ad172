//! The number of series has a limit that keeps the busy tables.

use std::collections::BTreeSet;

use starling_driver::QueryOptions;

use super::{connect, first, make_table};
use crate::harness::{Cluster, Exposition, admin_ok};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_busiest_tables_have_series_beyond_the_limit() {
    let cluster = Cluster::of("metrics-tables", 1);
    let session = connect(&cluster).await;
    let run = async |statement: &str| _ = session.query(statement, &[], &QueryOptions::default()).await.unwrap();
    let keyspaces = ["idle", "busy", "calm", "rare"];
    for (keyspace, writes) in keyspaces.into_iter().zip([0, 9, 5, 1]) {
        make_table(&session, keyspace, 1).await;
        for key in 0..writes {
            run(&format!("INSERT INTO {keyspace}.t (k, v) VALUES ({key}, 1)")).await;
        }
    }
    let shown = || {
        let page = Exposition::of(first(&cluster));
        let series = Vec::from_iter(page.series("node").map(|(series, _)| series));
        let has_series = |keyspace: &&str| series.iter().any(|series| series.contains(&format!("\"{keyspace}\"")));
        (BTreeSet::from_iter(keyspaces.into_iter().filter(has_series)), page.value("starling_metrics_tables_omitted"))
    };
    assert_eq!(shown(), (keyspaces.into(), Some(0.0)));
    admin_ok(first(&cluster), &["set", "metrics_tables_max", "2"]);
    assert_eq!(shown(), (["busy", "calm"].into(), Some(2.0)));
}
