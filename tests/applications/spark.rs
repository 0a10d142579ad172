//! Spark with the Cassandra connector. `spark/Revenue.java` is the job of the manual's page.

use std::ffi::OsStr;
use std::path::Path;

use super::{installed_for_soak, jvm, run_cql, source};
use crate::harness::namespace::within_network;
use crate::harness::{Cluster, process, wait_until};
use crate::operators::Client;

/// `spark-submit` opens these packages on Java 17. Spark refuses a heap below 450 MiB.
const JAVA_OPTIONS: &str = "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED --add-opens=java.base/java.nio=ALL-UNNAMED \
    --add-opens=java.base/java.lang.invoke=ALL-UNNAMED -Xmx1g -Dspark.master=local[2] -Dspark.ui.enabled=false";
const CUSTOMERS: i64 = 50;

/// The manual's example in a language.
fn example(language: &str) -> String {
    let page = std::fs::read_to_string(source("../../docs/manual/clients/spark.md")).unwrap();
    page.split_once(&format!("```{language}\n")).unwrap().1.split_once("```").unwrap().0.to_owned()
}

#[test]
fn spark_reads_a_table_and_a_view_and_writes_sums() {
    let Some(installation) = installed_for_soak("spark", "TEST_APPLICATIONS_SPARK") else {
        return;
    };
    let Some(java) = installed_for_soak("spark", "TEST_JAVA_17") else { return };
    let java = Path::new(&java).join("java");
    let job = std::fs::read_to_string(source("spark/Revenue.java")).unwrap();
    example("java").lines().for_each(|line| assert!(job.contains(line), "the job lacks the manual's line {line}"));
    within_network("applications::spark::spark_reads_a_table_and_a_view_and_writes_sums", || run(&installation, &java));
}

fn run(installation: &OsStr, java: &Path) {
    let cluster = Cluster::with_long_timeouts("spark").with_nodes(3);
    run_cql(&cluster, &example("sql"));
    let client = Client::of(&cluster);
    for (customer, id) in (0..CUSTOMERS).flat_map(|customer| (0..10).map(move |id| (customer, id))) {
        let status = if id < 3 { "open" } else { "paid" };
        let values = format!("'c{customer}', {id}, '{status}', {}", customer * id);
        client.run(&format!("INSERT INTO sales.orders (customer, id, status, cents) VALUES ({values})"));
    }
    wait_until("the view is built", || {
        client.runtime.block_on(client.session.cql("SELECT * FROM sales.orders_by_status", ()).run()).is_ok()
    });

    let mut command = jvm::java_at(java);
    command
        .args(JAVA_OPTIONS.split(' '))
        .arg(format!("-Djava.io.tmpdir={}", cluster.folder().display()))
        .arg(format!("-Dspark.cassandra.connection.host={}", cluster.address(0)))
        .args(["-cp", &format!("{0}/classes:{0}/lib/*", installation.display()), "Revenue"])
        .envs([("SPARK_LOCAL_IP", "127.0.0.1"), ("SPARK_LOCAL_HOSTNAME", "localhost")])
        .current_dir(cluster.folder());
    let ended = process::start(command, cluster.folder(), "spark").end();
    assert!(ended.success, "{}", ended.stderr);
    assert!(ended.stdout.contains(&format!("open orders: {}\n", 3 * CUSTOMERS)), "{}", ended.stdout);
    for customer in 0..CUSTOMERS {
        let found = client.lines(&format!("SELECT cents FROM sales.revenue WHERE customer = 'c{customer}'"));
        assert_eq!(found, [(45 * customer).to_string()]);
    }
}
