//! nodetool's verbs and flags, and the virtual tables and warnings that go with them.

use std::fs::File;
use std::process::{Command, Stdio};

use super::{Client, admin_json, admin_text, settings_file};
use crate::harness::{Cluster, admin_ok, admin_refused, program, wait_until};

#[test]
fn the_everyday_verbs_of_nodetool_work() {
    let cluster = Cluster::of("verbs", 2);
    let (client, first) = (Client::of(&cluster), cluster.address(0));
    client.create_shop(1);
    (0..50).for_each(|id| drop(client.run(&format!("INSERT INTO shop.orders (customer, id) VALUES ('c{id}', 1)"))));
    for (line, expected) in [
        ("info", "Native Transport active : true"),
        ("version", "ReleaseVersion: 5."),
        ("describecluster", &format!("datacenter1: [{first}, {}]", cluster.address(1))),
        ("status shop", "Load"),
        ("tablehistograms shop orders", "shop.orders"),
        (&format!("tablehistograms --node {0}", cluster.address(1)), &format!("shop.orders  {}", cluster.address(1))),
        ("cfstats -H shop.orders", "shop.orders"),
        ("tpstats", "native_connections"),
        ("hints", "0 over the size limit"),
        ("flush shop orders", "flushed"),
        ("compact shop", "Compacted 1 table."),
        ("compactionstats", "Compactions running"),
        ("refreshsizeestimates", "Measured 1 table."),
        ("repair -pr -full shop orders", "found them equal"),
        ("repair -j 2 -dc datacenter1 -st -100 -et 100 shop", "found them equal"),
        ("compact -s shop", "Compacted 1 table."),
        ("ring shop", "Token"),
        ("netstats -H", "Nothing is copied"),
        ("setcompactionthroughput 16", "compaction_throughput is 16MiB"),
        ("getcompactionthroughput", "16MiB per second"),
        ("setstreamthroughput -m 24", "anti_entropy_throttle is 24MiB"),
        ("sethintedhandoffthrottlekb 2048", "hinted_handoff_throttle is 2MiB"),
        ("upgradesstables -a", "upgradesstables is not needed: "),
    ] {
        // On a busy machine, the other node may answer too late.
        wait_until(&format!("{line} prints {expected}"), || admin_text(&cluster, line).contains(expected));
    }
    assert_eq!(admin_json(&cluster, "compactionstats")["limit_bytes_per_second"], 16 << 20);
    let shares = |line, field: &str| -> f64 {
        admin_json(&cluster, line)["nodes"].as_array().unwrap().iter().map(|node| node[field].as_f64().unwrap()).sum()
    };
    assert!((shares("status shop", "keyspace_share") - 1.0).abs() < 1e-6);
    assert!(shares("status", "load_bytes") > 0.0);

    let token: String = client.lines("SELECT token(customer) FROM shop.orders WHERE customer = 'c7'").remove(0);
    let replicas = admin_json(&cluster, "getendpoints shop orders c7");
    assert_eq!((&replicas["token"], replicas["endpoints"].as_array().unwrap().len()), (&token.into(), 1));

    for (words, expected) in [
        (&["scrub"][..], "there is no scrub: use `starling admin repair --verify`"),
        (&["tablestats", "shop.nothing"], "shop.nothing is neither a table nor a keyspace"),
        (&["ring", "nowhere"], "nowhere"),
        (&["snapshot", "--table", "orders", "shop", "other"], "exactly one keyspace"),
        (&["flush", "nowhere"], "there is no keyspace nowhere"),
        (&["set", "num_tokens", "4"], "cannot be changed while the node runs"),
        (&["set", "streaming_cpu_percent", "0"], "streaming_cpu_percent"),
        (&["setlogginglevel", "loud"], "loud is not a level"),
    ] {
        let complaint = admin_refused(first, words);
        assert!(complaint.contains(expected), "{words:?}: {complaint}");
    }
    for flag in ["--host", "-h"] {
        let output = Command::new(program()).args(["admin", "version", flag, &first.to_string()]).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).starts_with("ReleaseVersion"), "{output:?}");
    }
}

#[test]
fn snapshots_take_the_flags_of_nodetool() {
    let cluster = Cluster::of("verbs-snapshots", 1);
    Client::of(&cluster).create_shop(1);
    assert!(admin_text(&cluster, "snapshot -t listed -sf -kt shop.orders").contains("listed of shop.orders is kept"));
    assert!(
        admin_text(&cluster, "snapshot -t one --table orders --ttl 1d shop").contains("one of shop.orders is kept")
    );
    assert!(admin_text(&cluster, "listsnapshots").contains("(on the nodes until 20"));
    let names = || -> Vec<String> {
        let listed = admin_json(&cluster, "listsnapshots");
        listed["snapshots"].as_array().unwrap().iter().map(|one| one["name"].as_str().unwrap().to_owned()).collect()
    };
    // The snapshot may expire before the command has checked it.
    Command::new(program())
        .args(["admin", "snapshot", "-t", "brief", "--ttl", "3s", "--host"])
        .arg(cluster.address(0).to_string())
        .output()
        .unwrap();
    assert!(admin_text(&cluster, "log").contains("brief"));
    wait_until("the snapshot has expired", || names() == ["listed", "one"]);
    admin_text(&cluster, "clearsnapshot --all");
    assert!(names().is_empty());
}

#[test]
fn the_log_is_json_and_its_level_changes_without_a_restart() {
    let mut cluster = Cluster::new("verbs-log");
    let settings = settings_file(&cluster, "log_format: json\n");
    let address = cluster.add(&["--config", &settings]).address;
    // Each change of a setting is logged at the level info.
    let is_logged = |cluster: &mut Cluster, value: &str| {
        admin_ok(address, &["set", "compaction_throughput", value]);
        cluster.node(0).log_tail().contains(&format!("compaction_throughput is {value}"))
    };
    assert!(admin_ok(address, &["setlogginglevel", "root", "WARN"]).contains("ROOT: warn"));
    assert!(!is_logged(&mut cluster, "11MiB"));
    admin_ok(address, &["setlogginglevel"]);
    assert!(is_logged(&mut cluster, "12MiB"));
    let log = std::fs::read_to_string(cluster.folder().join(format!("{address}.err"))).unwrap();
    log.lines().for_each(|line| {
        assert!(serde_json::from_str::<serde_json::Value>(line).unwrap()["level"].is_string(), "{line}")
    });
}

#[test]
fn size_estimates_are_filled_and_wasteful_reads_warn_the_client() {
    let mut cluster = Cluster::new("verbs-estimates");
    let settings = settings_file(&cluster, "tombstone_warn_threshold: 20\npartition_size_warn_threshold: 1MiB\n");
    cluster.add(&["--config", &settings]);
    let client = Client::of(&cluster);
    client.create_shop(1);
    for id in 0..100 {
        client.run(&format!("INSERT INTO shop.orders (customer, id, note) VALUES ('c{id}', 1, 'small')"));
        client.run(&format!(
            "INSERT INTO shop.orders (customer, id, note) VALUES ('large', {id}, '{}')",
            "x".repeat(20_000)
        ));
        client.run(&format!("DELETE FROM shop.orders WHERE customer = 'c0' AND id = {}", id + 2));
    }
    client.run("UPDATE shop.orders SET note = null WHERE customer = 'c1' AND id = 1");
    wait_until("the table is measured", || {
        admin_text(&cluster, "refreshsizeestimates");
        client.lines("SELECT rows, tombstones, deleted_cells FROM system_views.table_stats") == ["200 | 100 | 1"]
    });
    for table in ["size_estimates WHERE", "table_estimates WHERE range_type = 'primary' AND"] {
        let query = format!(
            "SELECT sum(partitions_count) FROM system.{table} keyspace_name = 'shop' AND table_name = 'orders'"
        );
        let partitions: i64 = client.lines(&query)[0].parse().unwrap();
        assert!((90..=115).contains(&partitions), "{table}: {partitions}");
    }
    let warnings = |customer: &str| {
        client.run(&format!("SELECT id FROM shop.orders WHERE customer = '{customer}'")).warnings().join(" ")
    };
    assert!(warnings("c0").contains("Read 1 live rows and 100 tombstones of shop.orders"), "{}", warnings("c0"));
    assert!(warnings("large").contains("partition_size_warn_threshold"), "{}", warnings("large"));
    assert_eq!(warnings("c1"), "");
}

#[test]
fn commands_do_not_panic_if_their_output_cannot_be_written() {
    let cluster = Cluster::of("verbs-output", 1);
    let address = cluster.address(0).to_string();
    let admin = ["admin", "--host", &address, "status"];
    let bench = ["bench", "--host", &address, "--keys", "1000", "--warmup", "0", "--duration", "1"];
    for (arguments, code_for_closed_pipe) in [(&admin[..], 141), (&bench[..], 0)] {
        let run = |stdout: Stdio| {
            let ended = Command::new(program()).args(arguments).stdout(stdout).output().unwrap();
            (ended.status.code(), String::from_utf8(ended.stderr).unwrap())
        };
        let (_, closed_pipe) = std::io::pipe().unwrap();
        let (code, errors) = run(closed_pipe.into());
        assert_eq!(code, Some(code_for_closed_pipe), "{arguments:?}: {errors}");
        let (code, errors) = run(File::create("/dev/full").unwrap().into());
        assert!(code == Some(1) && errors.contains("cannot write the output"), "{arguments:?}: {code:?} {errors}");
    }
}
