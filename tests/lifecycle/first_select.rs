//! A node that is its own only seed answers drivers before it has created its cluster. The test prints how soon, and fails
//! only if the node hangs.

use std::time::{Duration, Instant};

use starling_driver::{QueryOptions, Session, SessionOptions};

use crate::harness::{Cluster, HANG_GUARD};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_answers_its_first_select() {
    let cluster = Cluster::new("first-select");
    let mut node = cluster.prepare(&[]);
    let contact_points = vec![node.address.to_string()];
    let started = Instant::now();
    node.begin();
    let session = loop {
        match Session::connect(contact_points.clone(), SessionOptions::default()).await {
            Ok(session) => break session,
            Err(error) => assert!(started.elapsed() < HANG_GUARD, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    };
    let answer = session.query("SELECT key FROM system.local", &[], &QueryOptions::default()).await.unwrap();
    println!("the first SELECT was answered {:?} after the process was started", started.elapsed());
    assert_eq!(answer.first().unwrap().get::<String>("key").unwrap(), "local");
}
