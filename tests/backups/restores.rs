//! Restores: by name, with roles, of large rows, and after interruptions.

use std::fs;
use std::net::Ipv4Addr;

use starling_driver::{Credentials, QueryOptions, Session, SessionOptions};
use starling_ring::ConsistencyLevel::Quorum;

use super::{
    add_nodes, compact, create, files, insert, insert_large, keys, run, start_admin, text, wait_until_alive, with_store,
};
use crate::harness::balancer::Balancer;
use crate::harness::{Cluster, admin_ok, admin_refused, http_get, wait_until};
use crate::log::client::Client;

pub fn get(address: Ipv4Addr, path: &str) -> serde_json::Value {
    serde_json::from_str(&http_get(address, path).unwrap().1).unwrap()
}

#[test]
fn a_snapshot_is_restored_by_name_also_through_a_load_balancer() {
    let cluster = Cluster::of("restore-by-name", 3);
    let address = cluster.address(0);
    create(address, "ks", 1);
    insert(address, "ks.t", 0..100);
    insert_large(address, "ks.t", 100..140);
    let balancer = Balancer::start(&cluster, 9180);
    admin_ok(balancer.address, &["snapshot", "--name", "nightly"]);
    let listed = &get(address, "/v1/snapshots")["snapshots"][0];
    assert!(listed["bytes"].as_u64() > Some(4_000_000), "{listed}");
    assert!(admin_ok(address, &["snapshots"]).contains(" MiB"));
    assert!(admin_ok(balancer.address, &["verify-snapshot", "nightly"]).contains("in 3 checkpoints"));
    for _ in 0..3 {
        run(address, ["DROP TABLE ks.t"]);
        let said = admin_ok(balancer.address, &["restore", "nightly"]);
        assert!(said.contains("Restored 1 table, 140 partitions"), "{said}");
        assert_eq!(keys(address, "ks.t").len(), 140);
        // The success of the earlier restore must not be shown for this one.
        assert!(admin_refused(balancer.address, &["restore", "nightly"]).contains("already exists"));
    }
    assert!(admin_refused(address, &["restore", "weekly"]).contains("keeps no snapshot weekly"));
    assert_eq!(http_get(address, "/internal/snapshots/file?name=nightly&file=CURRENT").unwrap().0, 404);
}

#[test]
fn a_keyspace_without_tables_is_restored_with_its_types() {
    let cluster = Cluster::of("restore-empty-keyspace", 1);
    let address = cluster.address(0);
    create(address, "ks", 1);
    let create_empty = "CREATE KEYSPACE empty WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
    run(address, [create_empty, "CREATE TYPE empty.point (x int)"]);
    admin_ok(address, &["snapshot", "--name", "all"]);
    admin_ok(address, &["snapshot", "--name", "some", "ks"]);
    for (words, types) in [(&["all"][..], 1), (&["some"], 0), (&["all", "empty"], 1), (&["all", "--into", "ks"], 0)] {
        run(address, ["DROP KEYSPACE IF EXISTS ks", "DROP KEYSPACE IF EXISTS empty"]);
        admin_ok(address, &[&["restore"], words].concat());
        let query = "SELECT type_name FROM system_schema.types WHERE keyspace_name = 'empty'";
        assert_eq!(Client::connect(address).query(query, Quorum).unwrap().len(), types, "{words:?}");
    }
}

#[test]
fn a_row_larger_than_a_mutation_is_restored_and_a_failed_table_does_not_stop_the_others() {
    // Until a cluster is fully upgraded, a restore sends writes.
    let mut cluster = Cluster::new("restore-large-row");
    add_nodes(&mut cluster, 1, &[("STARLING_FORMAT_VERSION_MAX", "7")]);
    let address = cluster.address(0);
    create(address, "ks", 1);
    insert(address, "ks.t", 0..10);
    run(address, ["CREATE TABLE ks.a (k int PRIMARY KEY, v text)"]);
    insert_large(address, "ks.a", 0..1);
    run(
        address,
        ["CREATE TABLE ks.b (k int, c int, s list<text> static, l list<text>, m list<text>, PRIMARY KEY (k, c))"],
    );
    let element = |number: usize| format!("'{number}{}'", "x".repeat(20_000));
    let append = |column: &str, first: usize| {
        let elements: Vec<String> = (first..first + 50).map(element).collect();
        format!("UPDATE ks.b SET {column} = {column} + [{}] WHERE k = 1", elements.join(", "))
    };
    // The row has 18 MB. A result may have only 16 MiB, so the row is read one column at a time.
    let appends = (0..18).map(|number| append(["l", "m"][number % 2], number * 50) + " AND c = 1");
    run(address, appends.chain([append("s", 0)]));
    let read = |keyspace: &str| {
        let select = |column: &str| format!("SELECT {column} FROM {keyspace}.b");
        ["s", "l", "m"].map(|column| Client::connect(address).query(&select(column), Quorum).unwrap())
    };
    admin_ok(address, &["snapshot", "--name", "nightly"]);
    let checkpoint = cluster.nodes()[0].data_dir.join("snapshots/nightly");
    let said = admin_ok(address, &["restore", text(&checkpoint), "--into", "copy"]);
    assert!(said.contains("Restored 3 tables, 12 partitions"), "{said}");
    assert!(read("copy") == read("ks"));

    // No split helps the single cell of 100 kB in table `a`.
    cluster.node(0).set_environment("STARLING_MAX_MUTATION_SIZE", "90KiB");
    cluster.node(0).kill_and_restart();
    let restore = ["restore", "nightly", "--into", "small"];
    let said = admin_refused(address, &restore);
    assert!(said.contains("2 of 3 tables are restored") && said.contains("small.a: Mutation of"), "{said}");
    assert_eq!(keys(address, "small.t").len(), 10);
    assert!(read("small") == read("ks"));

    cluster.node(0).remove_environment("STARLING_MAX_MUTATION_SIZE");
    cluster.node(0).remove_environment("STARLING_FORMAT_VERSION_MAX");
    cluster.node(0).kill_and_restart();
    assert!(admin_ok(address, &restore).contains("Restored 3 tables, 12 partitions"));
    assert_eq!(keys(address, "small.a").len(), 1);
    wait_until("the row is ingested", || {
        run(address, ["DROP KEYSPACE copy"]);
        !admin_ok(address, &["restore", "nightly", "--into", "copy"]).contains("by writes")
    });
    assert!(read("copy") == read("ks"));
}

#[test]
fn an_interrupted_restore_is_resumed_through_any_node() {
    let (mut cluster, store) = with_store("restore-resumed", 1, &[]);
    let all = [0, 1].map(|index| cluster.address(index));
    create(all[0], "ks", 1);
    insert_large(all[0], "ks.t", 0..200);
    compact(cluster.node(0));
    admin_ok(all[0], &["snapshot", "--name", "nightly", "--to", "s3://bucket/backup"]);
    run(all[0], ["DROP KEYSPACE ks"]);
    add_nodes(
        &mut cluster,
        1,
        &Vec::from_iter(store.environment().iter().map(|(name, value)| (*name, value.as_str()))),
    );
    let restore = ["restore", "s3://bucket/backup/nightly", "--into", "copy"];
    // The survey reads 20 MB, and so does the merge.
    store.objects().outage_after_bytes = Some(35_000_000);
    let command = start_admin(&cluster, all[0], &restore);
    wait_until("the outage has begun", || store.objects().unanswered > 0);
    wait_until("some rows are restored", || get(all[0], "/v1/restore")["partitions"].as_u64() > Some(0));
    // The progress is recorded every two seconds.
    std::thread::sleep(std::time::Duration::from_millis(2_200));
    cluster.node(0).kill();
    drop(command);
    store.objects().outage_after_bytes = None;
    cluster.node(0).start();
    wait_until_alive(&all);
    let said = admin_ok(all[1], &restore);
    assert!(said.contains("Resuming") && said.contains("Restored 1 table, 200 partitions"), "{said}");
    assert_eq!(keys(all[0], "copy.t").len(), 200);
    assert!(admin_refused(all[1], &restore).contains("already exists"));
}

#[test]
fn a_download_outlasts_an_outage_and_a_restart() {
    let (mut cluster, store) = with_store("restore-outage", 1, &[]);
    let address = cluster.address(0);
    create(address, "ks", 1);
    insert_large(address, "ks.t", 0..100);
    admin_ok(address, &["snapshot", "--name", "nightly", "--to", "s3://bucket/backup"]);
    let begin = |cluster: &Cluster, into: &str| {
        let mut objects = store.objects();
        (objects.downloaded_bytes, objects.unanswered, objects.outage_after_bytes) = (0, 0, Some(8_000_000));
        drop(objects);
        start_admin(cluster, address, &["restore", "s3://bucket/backup/nightly", "ks", "--into", into])
    };
    let command = begin(&cluster, "first");
    // The object store's client gives up after 11 attempts.
    wait_until("the client has given up once", || {
        store.objects().unanswered > 11 || get(address, "/v1/restore")["state"] == "failed"
    });
    store.objects().outage_after_bytes = None;
    let ended = command.end();
    assert!(ended.success, "{}", ended.stderr);
    assert_eq!(keys(address, "first.t").len(), 100);

    let command = begin(&cluster, "second");
    wait_until("the outage has begun", || store.objects().unanswered > 0);
    cluster.node(0).kill_and_restart();
    assert!(!command.end().success);
    store.objects().outage_after_bytes = None;
    admin_ok(address, &["restore", "s3://bucket/backup/nightly", "--into", "second"]);
    assert_eq!(keys(address, "second.t").len(), 100);
    assert!(store.objects().downloaded_bytes < 11_000_000, "the download began again");
    assert!(!cluster.nodes()[0].data_dir.join("restoring").exists());
}

#[test]
fn a_restore_of_one_table_does_not_download_all_files() {
    let (mut cluster, store) = with_store("restore-one-table", 1, &[]);
    let address = cluster.address(0);
    create(address, "large", 1);
    create(address, "small", 1);
    insert_large(address, "large.t", 0..40);
    compact(cluster.node(0));
    insert_large(address, "small.t", 0..1);
    admin_ok(address, &["snapshot", "--name", "nightly", "--to", "s3://bucket/backup"]);
    admin_ok(address, &["restore", "s3://bucket/backup/nightly", "small.t", "--into", "small_copy"]);
    assert!(store.objects().downloaded_bytes < 1_000_000, "{}", store.objects().downloaded_bytes);
    admin_ok(address, &["restore", "s3://bucket/backup/nightly", "large.t", "--into", "large_copy"]);
    assert_eq!([keys(address, "small_copy.t").len(), keys(address, "large_copy.t").len()], [1, 40]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_are_restored_on_request_and_are_not_in_a_snapshot_of_one_table() {
    let start = |name: &str, password: &str| {
        let mut cluster = Cluster::new(name);
        let login =
            [("STARLING_AUTHENTICATOR", "PasswordAuthenticator"), ("STARLING_AUTH_SUPERUSER_PASSWORD", password)];
        add_nodes(&mut cluster, 1, &login);
        cluster
    };
    let log_in = async |cluster: &Cluster, role: &str, password: &str| {
        let options = SessionOptions { credentials: Some(Credentials::new(role, password)), ..Default::default() };
        Session::connect(cluster.contact_points(), options).await
    };
    let query =
        async |session: &Session, cql: &str| session.query(cql, &[], &QueryOptions::default()).await.map(|_| ());
    let source = start("restore-roles", "old-password");
    let session = log_in(&source, "cassandra", "old-password").await.unwrap();
    for statement in [
        "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE ks.t (k int PRIMARY KEY)",
        "CREATE ROLE readers",
        "CREATE ROLE clerk WITH LOGIN = true AND PASSWORD = 'clerk-password'",
        "GRANT SELECT ON ks.t TO readers",
        "GRANT readers TO clerk",
        "CREATE SERVICE LEVEL batch",
        "ATTACH SERVICE LEVEL batch TO clerk",
        "ATTACH SERVICE LEVEL batch TO cassandra",
    ] {
        query(&session, statement).await.unwrap();
    }
    let location = source.folder().join("location");
    admin_ok(source.address(0), &["snapshot", "--name", "all", "--to", text(&location)]);
    admin_ok(source.address(0), &["snapshot", "--name", "one", "--to", text(&location), "ks.t"]);
    let has_hashes = |name: &str| {
        let mut contents = files(&location.join(name)).into_iter().map(|file| fs::read(file).unwrap());
        contents.any(|content| content.windows(7).any(|bytes| bytes == b"$argon2"))
    };
    assert_eq!([has_hashes("all"), has_hashes("one")], [true, false]);

    let target = start("restore-roles-target", "new-password");
    let (address, all) = (target.address(0), location.join("all"));
    let said = admin_ok(address, &["restore", text(&all), "--into", "plain"]);
    assert!(said.contains("3 roles and their grants are left out"), "{said}");
    assert!(log_in(&target, "clerk", "clerk-password").await.is_err());
    assert!(admin_refused(address, &["restore", text(&location.join("one")), "--roles"]).contains("has no roles"));
    let said = admin_ok(address, &["restore", text(&all), "--into", "copy", "--roles"]);
    assert!(said.contains("Created 2 roles") && said.contains("cassandra"), "{said}");
    let clerk = log_in(&target, "clerk", "clerk-password").await.unwrap();
    query(&clerk, "SELECT * FROM copy.t").await.unwrap();
    assert!(query(&clerk, "SELECT * FROM plain.t").await.is_err());
    let operator = log_in(&target, "cassandra", "new-password").await.unwrap();
    let attached = operator.cql("LIST ALL ATTACHED SERVICE LEVELS", ()).run().await.unwrap();
    assert_eq!(Vec::from_iter(attached.rows().iter().map(|row| row.values()[0].to_display())), ["clerk"]);

    // The advice for replacing a table keeps its grants.
    let words = ["restore", text(&all), "--into", "copy"];
    let refusal = admin_refused(address, &words);
    let advised = Vec::from_iter(refusal.split('`').skip(1).step_by(2));
    query(&operator, advised[1]).await.unwrap();
    admin_ok(address, &words);
    for grant in advised[2].split_terminator(';') {
        query(&operator, grant).await.unwrap();
    }
    query(&clerk, "SELECT * FROM copy.t").await.unwrap();
}
