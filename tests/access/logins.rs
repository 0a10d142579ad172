//! The pause after wrong passwords.

use std::time::{Duration, Instant};

use starling_driver::{Credentials, Session, SessionOptions};

use super::{PASSWORD, node_with_logins};
use crate::harness::{Cluster, HANG_GUARD};

async fn log_in(host: String, password: &str) -> bool {
    let credentials = Some(Credentials::new("cassandra", password));
    let options =
        SessionOptions { credentials, connect_timeout_ms: HANG_GUARD.as_millis() as u64, ..Default::default() };
    Session::connect([host], options).await.is_ok()
}

#[tokio::test]
async fn a_right_password_waits_like_a_wrong_one_and_then_all_clients_get_in() {
    let mut cluster = Cluster::new("throttle");
    let host = cluster.add_prepared(node_with_logins(&cluster)).address.to_string();
    assert!(log_in(host.clone(), PASSWORD).await, "from now on the node has the password in its cache");
    for _ in 0..4 {
        assert!(!log_in(host.clone(), "a guess").await);
    }
    let before_last_guess = Instant::now();
    assert!(!log_in(host.clone(), "a guess").await);
    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..40 {
        let host = host.clone();
        clients.spawn(async move { (log_in(host, PASSWORD).await, before_last_guess.elapsed()) });
    }
    for (is_in, waited) in clients.join_all().await {
        assert!(is_in);
        // The pause after the fifth failure.
        assert!(waited >= Duration::from_millis(1_590), "accepted after {waited:?}");
    }
}
