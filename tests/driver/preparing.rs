//! Nodes that do not know a statement yet prepare it once, and count no error.

use std::process::Command;

use starling_driver::Session;

use super::run;
use crate::harness::{Cluster, Exposition, process, program};
use crate::operators::settings_file;

const SCHEMA: &str = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
    CREATE TABLE ks.t (k int, c int, v int, PRIMARY KEY (k, c))";

#[tokio::test]
async fn copy_into_a_new_table_prepares_once_on_each_node_and_the_role_has_no_errors() {
    let mut cluster = Cluster::with_long_timeouts("driver-preparing");
    let logins = "authenticator: PasswordAuthenticator\nauth_superuser_name: app\nauth_superuser_password: secret\n";
    let settings = settings_file(&cluster, logins);
    (0..3).for_each(|_| _ = cluster.add(&["--config", &settings]));
    let to = |index| Session::builder([cluster.address(index).to_string()]).credentials("app", "secret");
    let session = to(0).connect().await.unwrap();
    run(&session, SCHEMA).await;
    let requests = |label| -> f64 {
        (0..3).map(|index| Exposition::of(cluster.address(index)).sum("starling_requests_total", &[label])).sum()
    };

    let rows: String = (0..5_000).map(|row| format!("{},{row},1\n", row / 50)).collect();
    std::fs::write(cluster.folder().join("t.csv"), rows).unwrap();
    let mut shell = Command::new(program());
    shell.args(["shell", &cluster.address(0).to_string(), "-u", "app", "-e", "COPY ks.t FROM 't.csv'"]);
    shell.env("STARLING_PASSWORD", "secret").current_dir(cluster.folder());
    let ended = process::run(shell, cluster.folder(), "copy");
    assert!(ended.success, "{}", ended.stderr);
    let (unprepared, prepares) = (requests(("outcome", "unprepared")), requests(("operation", "prepare")));
    // COPY also prepares some statements that it runs on one node, or never.
    assert!(unprepared >= 2.0 && (3.0..=12.0).contains(&prepares), "{unprepared} UNPREPARED, {prepares} PREPAREs");

    session.cql("SELECT * FROM ks.missing", ()).run().await.unwrap_err();
    let mut errors = 0;
    for index in 0..3 {
        let select = "SELECT errors FROM system_views.role_stats WHERE role = 'app'";
        let result = to(index).connect_to_node().await.unwrap().query(select, &Default::default()).await.unwrap();
        errors += result.first().unwrap().get::<i64>("errors").unwrap();
    }
    assert_eq!(errors, 1);
}
