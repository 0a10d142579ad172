//! Checks that need a cluster with logins and encryption: statements about roles, and the routes for operators.

use std::fs;

use starling_driver::{Credentials, Session, SessionOptions};

use super::{http, lists, run, statements};
use crate::harness::{Cluster, admin_ok};

const SUPERUSER: &str = "admin";
const PASSWORD: &str = "compatible";

/// Four nodes, so that a majority is left while one node is leaving and another is paused.
fn closed_cluster() -> Cluster {
    let mut cluster = Cluster::new("compatibility-closed");
    let (settings, keys) = (cluster.folder().join("node.yaml"), cluster.folder().join("keys"));
    fs::write(&keys, "0a".repeat(32)).unwrap();
    let text = format!(
        "authenticator: PasswordAuthenticator\nauth_superuser_name: {SUPERUSER}\nauth_superuser_password: {PASSWORD}\n\
         storage_encryption_options: {{keys_file: {}}}\n",
        keys.display()
    );
    fs::write(&settings, text).unwrap();
    for _ in 0..4 {
        cluster.add(&["--config", settings.to_str().unwrap()]);
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_and_the_routes_of_operators_are_kept() {
    let mut cluster = closed_cluster();
    let first = cluster.address(0);
    let options = SessionOptions { credentials: Some(Credentials::new(SUPERUSER, PASSWORD)), ..Default::default() };
    let session = Session::connect(cluster.contact_points(), options).await.unwrap();
    let mut broken = statements::check("roles", &session).await;

    run(&session, "CREATE KEYSPACE kept WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}").await;
    run(&session, "CREATE TABLE kept.t (k int PRIMARY KEY)").await;
    run(&session, "INSERT INTO kept.t (k) VALUES (1)").await;
    admin_ok(first, &["snapshot", "--name", "encrypted"]);
    broken.extend(http::check_security(first));
    admin_ok(first, &["drop-snapshot", "encrypted"]);
    let backup = cluster.folder().join("backup").display().to_string();
    broken.extend(http::check_backups(first, cluster.nodes().len(), &backup));

    // A paused member cannot take over ranges, so the first node is still leaving when it is told to stay.
    cluster.node(3).pause();
    broken.extend(http::check_members(first));
    lists::assert_none(&broken);
}
