//! Uploads of snapshots: what they send, and what the command reports when they fail.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use super::{
    add_nodes, change, compact, create, files, flip_middle, insert, insert_large, keys, largest, metric, run,
    start_admin, text, wait_until_alive, with_store,
};
use crate::harness::{Cluster, admin_ok, admin_refused, http_get, wait_at_most, wait_until};
use crate::operators::settings_file;

const LOCATION: &str = "s3://bucket/backup";
const LAST_SUCCESS: &str = "starling_backup_last_success_timestamp_seconds";

#[test]
fn a_backup_that_a_restore_would_refuse_fails_and_is_not_dropped() {
    let mut cluster = Cluster::of("backup-node-down", 3);
    let (all, location) = ([0, 1, 2].map(|index| cluster.address(index)), cluster.folder().join("location"));
    for (keyspace, replicas) in [("two", 2), ("three", 3)] {
        create(all[0], keyspace, replicas);
        insert(all[0], &format!("{keyspace}.t"), 0..50);
    }
    cluster.node(2).kill();
    wait_until_alive(&all[..2]);
    let said = admin_refused(all[0], &["snapshot", "--name", "all", "--to", text(&location), "--drop"]);
    assert!(said.contains(&all[2].to_string()) && said.contains("writes to two "), "{said}");
    assert!(admin_ok(all[0], &["snapshots"]).contains("(2 nodes)"));
    assert!(metric(all[0], "starling_backup_failures_total") > 0.0);
    // Two of three replicas are enough.
    admin_ok(all[0], &["snapshot", "--name", "three", "--to", text(&location), "--drop", "three"]);
    wait_until("the dropped snapshot's backup counts", || {
        all[..2].iter().all(|node| metric(*node, LAST_SUCCESS) > 1e9)
    });

    cluster.node(2).start();
    wait_until("the third node has uploaded too", || admin_ok(all[0], &["snapshots"]).contains("(3 nodes)"));
    wait_until_alive(&all);
    admin_ok(all[0], &["restore", text(&location.join("all")), "two", "--into", "two_copy"]);
    admin_ok(all[0], &["restore", text(&location.join("three")), "--into", "three_copy"]);
    assert_eq!([keys(all[0], "two_copy.t").len(), keys(all[0], "three_copy.t").len()], [50, 50]);
}

#[test]
fn a_scheduled_backup_counts_only_if_it_could_be_restored() {
    let mut cluster = Cluster::new("backup-scheduled");
    let location = cluster.folder().join("location");
    let settings = settings_file(&cluster, &format!("snapshot_interval: 1d\nsnapshot_location: {}\n", text(&location)));
    (0..3).for_each(|_| _ = cluster.add(&["--config", &settings]));
    let alive = [0, 1].map(|index| cluster.address(index));
    cluster.node(2).kill();
    wait_until_alive(&alive);
    create(alive[0], "two", 2);
    wait_until("a failure is counted", || {
        alive.iter().any(|node| metric(*node, "starling_backup_failures_total") > 0.0)
    });
    assert_eq!(alive.map(|node| metric(node, LAST_SUCCESS)), [0.0; 2]);

    cluster.node(1).kill_and_restart();
    cluster.node(2).start();
    wait_until("the backup counts", || (0..3).all(|index| metric(cluster.address(index), LAST_SUCCESS) > 1e9));
}

#[test]
fn the_command_fails_if_another_nodes_upload_keeps_failing() {
    let (mut cluster, store) = with_store("backup-upload-fails", 2, &[]);
    let (first, second) = (cluster.address(0), cluster.address(1));
    create(first, "ks", 1);
    store.objects().refused_path = Some(cluster.nodes()[1].ready("host_id"));
    let said = admin_refused(first, &["snapshot", "--name", "nightly", "--to", LOCATION, "--drop", "--patience", "2"]);
    assert!(said.contains(&format!("node {second} has made no progress")) && said.contains("403"), "{said}");
    assert!(metric(second, "starling_backup_failures_total") > 0.0);
    assert_eq!([first, second].map(|node| metric(node, LAST_SUCCESS)), [0.0; 2]);

    store.objects().refused_path = None;
    wait_until("the upload is retried", || metric(second, LAST_SUCCESS) > 1e9);
    wait_until("the upload is recorded", || admin_ok(first, &["snapshots"]).contains("(2 nodes)"));
    let uploaded_at = metric(second, LAST_SUCCESS);
    cluster.node(1).kill_and_restart();
    assert_eq!(metric(second, LAST_SUCCESS), uploaded_at);
}

#[test]
fn the_command_follows_a_node_that_comes_back_under_another_address() {
    let (mut cluster, store) = with_store("backup-new-address", 3, &[]);
    let (first, new_address) = (cluster.address(0), cluster.address(5));
    create(first, "ks", 1);
    store.objects().refused_path = Some(cluster.nodes()[2].ready("host_id"));
    let command = start_admin(&cluster, first, &["snapshot", "--name", "nightly", "--to", LOCATION]);
    wait_until("two nodes have uploaded", || admin_ok(first, &["snapshots"]).contains("(2 nodes)"));
    wait_until("the command waits for the uploads", || {
        fs::read_to_string(cluster.folder().join("admin.out")).unwrap().contains("is kept by")
    });
    let moved = cluster.node(2);
    moved.kill();
    store.objects().refused_path = None;
    moved.address = new_address;
    moved.start();
    let ended = command.end();
    assert!(ended.success, "{}", ended.stderr);
    admin_ok(first, &["verify-snapshot", "s3://bucket/backup/nightly"]);
}

#[test]
fn a_hanging_store_fails_the_command_and_holds_up_no_other_backup() {
    let (cluster, store) = with_store("backup-hanging", 1, &[]);
    let (address, directory) = (cluster.address(0), cluster.folder().join("location"));
    create(address, "ks", 1);
    store.objects().freezes_at = Some("PUT");
    let refusal = |name| admin_refused(address, &["snapshot", "--name", name, "--to", LOCATION, "--patience", "3"]);
    let said = refusal("during");
    assert!(said.contains(&format!("for 3 s: the backup location {LOCATION} does not respond")), "{said}");
    admin_ok(address, &["snapshot", "--name", "local", "--to", text(&directory)]);
    assert_eq!(metric(address, "starling_snapshot_store_failures_total"), 0.0, "the first upload still hangs");
    let said = refusal("before");
    assert!(said.contains("does not respond within 3 s"), "{said}");
    let (status, said) = http_get(address, "/v1/snapshots/check?name=during&patience=3").unwrap();
    assert!(status == 409 && said.contains("does not respond"), "{said}");
    assert_eq!(http_get(address, "/v1/snapshots/check?name=during&patience=long").unwrap().0, 400);

    store.objects().is_frozen = false;
    let logged = |line| fs::read_to_string(&cluster.nodes()[0].stderr_path).unwrap().matches(line).count();
    wait_until("both backups are complete", || logged("backup is complete") == 2);
    assert_eq!(logged("backup has begun"), 2);
    admin_ok(address, &["verify-snapshot", "s3://bucket/backup/during"]);
}

#[test]
fn a_hanging_directory_gets_no_further_calls_and_does_not_keep_the_node_from_exiting() {
    let mut cluster = Cluster::of("backup-hanging-directory", 1);
    let (address, location) = (cluster.address(0), cluster.folder().join("location"));
    create(address, "ks", 1);
    admin_ok(address, &["snapshot", "--name", "nightly", "--to", text(&location)]);
    // Opening a named pipe blocks, as a call to a hanging network disk does.
    let probe = location.join("nightly/probe");
    fs::create_dir(&probe).unwrap();
    assert!(Command::new("mkfifo").arg(probe.join("part.json")).status().unwrap().success());
    let hangs = || http_get(address, "/v1/snapshots/check?name=nightly&patience=3").unwrap().1.contains("not respond");
    assert!(hangs());
    fs::remove_dir_all(probe).unwrap();
    assert!(hangs(), "a new call would succeed, but the first calls still hang");
    assert!(cluster.node(0).stop().success());
}

#[test]
fn dropping_a_snapshot_ends_its_hanging_upload() {
    let (cluster, store) = with_store("backup-dropped", 1, &[]);
    let address = cluster.address(0);
    create(address, "ks", 1);
    store.objects().freezes_at = Some("PUT");
    admin_refused(address, &["snapshot", "--name", "stuck", "--to", LOCATION, "--patience", "3"]);
    admin_ok(address, &["clearsnapshot", "-t", "stuck"]);
    // The limit is below the time after which the node gives a silent location up.
    wait_at_most(std::time::Duration::from_secs(15), "the upload has ended", || {
        fs::read_to_string(&cluster.nodes()[0].stderr_path).unwrap().contains("because the snapshot was dropped")
    });
    store.objects().is_frozen = false;
    admin_ok(address, &["snapshot", "--name", "next", "--to", LOCATION]);
}

#[test]
fn dropping_a_snapshot_aborts_its_multipart_upload() {
    let (mut cluster, store) = with_store("backup-aborted", 1, &[]);
    let address = cluster.address(0);
    create(address, "ks", 1);
    insert_large(address, "ks.t", 0..120);
    compact(cluster.node(0));
    store.objects().received_bytes_per_s = Some(30_000);
    let _command = start_admin(&cluster, address, &["snapshot", "--name", "nightly", "--to", LOCATION]);
    wait_until("a chunk is in flight", || metric(address, "starling_snapshot_stored_bytes_total") > 8e6);
    admin_ok(address, &["clearsnapshot", "-t", "nightly"]);
    wait_until("the upload is aborted", || store.objects().aborted == 1);
}

/// One chunk takes longer than the 30 s that the object store's client allows a request by default.
#[test]
fn an_upload_over_a_slow_link_finishes() {
    let (cluster, store) = with_store("backup-slow", 1, &[]);
    let address = cluster.address(0);
    create(address, "ks", 1);
    insert_large(address, "ks.t", 0..10);
    store.objects().received_bytes_per_s = Some(30_000);
    let command =
        start_admin(&cluster, address, &["snapshot", "--name", "nightly", "--to", LOCATION, "--patience", "10"]);
    wait_until("the manifest is uploaded", || {
        assert_eq!(metric(address, "starling_snapshot_store_failures_total"), 0.0);
        std::thread::sleep(std::time::Duration::from_millis(500));
        store.keys().iter().any(|key| key.ends_with("part.json"))
    });
    assert!(command.end().success);
}

#[test]
fn a_repeated_backup_sends_only_new_files_and_never_reuses_a_damaged_file() {
    repeat_backup("blob", &[]);
    repeat_backup("sst", &[("STARLING_FORMAT_VERSION_MAX", "7")]);
}

/// `extension` is that of the file with the rows.
fn repeat_backup(extension: &str, environment: &[(&str, &str)]) {
    let (mut cluster, store) = with_store(&format!("backup-repeated-{extension}"), 1, environment);
    let (address, directory) = (cluster.address(0), cluster.folder().join("location"));
    create(address, "ks", 1);
    insert_large(address, "ks.t", 0..20);
    compact(cluster.node(0));
    let sent_bytes = |name: &str, to: &str| {
        let before = metric(address, "starling_snapshot_stored_bytes_total");
        admin_ok(address, &["snapshot", "--name", name, "--to", to, "--drop"]);
        metric(address, "starling_snapshot_stored_bytes_total") - before
    };
    for to in [LOCATION, text(&directory)] {
        assert!(sent_bytes("first", to) > 2e6);
        insert(address, "ks.t", 20..21);
        assert!(sent_bytes("second", to) < 0.5e6);
    }
    assert!(store.objects().uploaded_bytes < 3_000_000);
    assert_eq!(largest(&directory.join("second"), extension).metadata().unwrap().nlink(), 2);

    // Each backup is complete by itself.
    store.objects().whole.retain(|key, _| !key.contains("/first/"));
    fs::remove_dir_all(directory.join("first")).unwrap();
    for to in [LOCATION, text(&directory)] {
        admin_ok(address, &["verify-snapshot", &format!("{to}/second")]);
    }

    flip_middle(store.objects().whole.values_mut().max_by_key(|content| content.len()).unwrap());
    change(&largest(&directory, extension), |content| flip_middle(content));
    for (to, into) in [(LOCATION, "from_store"), (text(&directory), "from_directory")] {
        assert!(
            admin_refused(address, &["verify-snapshot", &format!("{to}/second")])
                .contains(&format!(".{extension} is damaged"))
        );
        assert!(sent_bytes("third", to) > 2e6);
        admin_ok(address, &["restore", &format!("{to}/third"), "ks", "--into", into]);
        assert_eq!(keys(address, &format!("{into}.t")).len(), 21);
        run(address, [format!("DROP KEYSPACE {into}")]);
    }
}

#[test]
fn a_backup_of_one_table_has_no_rows_or_hints_of_other_tables() {
    let mut cluster = Cluster::new("backup-one-table");
    add_nodes(&mut cluster, 3, &[]);
    let (all, location) = ([0, 1, 2].map(|index| cluster.address(index)), cluster.folder().join("location"));
    create(all[0], "shop", 3);
    // The tables before and after the wanted one share its files.
    let tables = ["wanted", "later"].map(|name| format!("CREATE TABLE shop.{name} (k text PRIMARY KEY, v text)"));
    run(all[0], tables);
    // Texts without repetition stay readable in compressed blocks.
    let write = |key: u32, secrets: [&str; 2]| {
        let statements = [
            format!("INSERT INTO shop.t (k, v) VALUES ({key}, '{}')", secrets[0]),
            format!("INSERT INTO shop.wanted (k) VALUES ('{key}')"),
            format!("INSERT INTO shop.later (k) VALUES ('{}')", secrets[1]),
        ];
        run(all[0], statements);
    };
    let secrets = ["QzWxEcRvTb1", "YnUmIkOlPa2", "SdFgHjZqXw3", "CeVrBtNyMu4"];
    write(0, [secrets[0], secrets[1]]);
    cluster.node(0).kill_and_restart();
    wait_until_alive(&all);
    cluster.node(2).kill();
    wait_until_alive(&all[..2]);
    write(1, [secrets[2], secrets[3]]);
    let found = |name: &str| -> Vec<&str> {
        let contents: Vec<Vec<u8>> = files(&location.join(name)).iter().map(|file| fs::read(file).unwrap()).collect();
        let has =
            |secret: &&str| contents.iter().any(|all| all.windows(secret.len()).any(|one| one == secret.as_bytes()));
        secrets.into_iter().filter(has).collect()
    };
    admin_ok(all[0], &["snapshot", "--name", "whole", "--to", text(&location)]);
    assert_eq!(found("whole"), secrets, "the search does not work");
    admin_ok(all[0], &["snapshot", "--name", "one", "--to", text(&location), "shop.wanted"]);
    assert_eq!(found("one"), [""; 0]);
    let said = admin_ok(all[0], &["restore", text(&location.join("one")), "--into", "copy"]);
    assert!(said.contains("Restored 1 table, 2 partitions"), "{said}");
}
