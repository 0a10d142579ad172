//! One command changes a setting on all nodes, for good.

use std::net::Ipv4Addr;

use super::{Client, admin_json, admin_text, settings_file};
use crate::harness::{Cluster, admin_ok, admin_refused, wait_until};

/// The value and the source of a setting, from the text of `starling admin settings`.
fn shown(address: Ipv4Addr, key: &str) -> String {
    let text = admin_ok(address, &["settings"]);
    let (before, after) = text.split_once(&format!("\n{key}: ")).unwrap();
    let source = before.rsplit_once("# source: ").unwrap().1;
    format!("{} {}", after.lines().next().unwrap(), source.lines().next().unwrap())
}

#[test]
fn a_setting_reaches_nodes_that_were_down_or_join_and_survives_restarts() {
    const KEY: &str = "compaction_throughput";
    let mut cluster = Cluster::of("cluster-settings", 3);
    let on_all = |cluster: &Cluster| Vec::from_iter(cluster.nodes().iter().map(|node| shown(node.address, KEY)));
    admin_text(&cluster, "set compaction_throughput 10MiB");
    assert_eq!(on_all(&cluster), ["10MiB node", "50MiB default", "50MiB default"]);
    cluster.node(2).stop();
    let printed = admin_text(&cluster, "set --cluster compaction_throughput 20480KiB");
    assert!(printed.contains("is 20MiB") && printed.contains(&cluster.address(2).to_string()), "{printed}");
    assert!(admin_text(&cluster, "log").contains("compaction_throughput is 20MiB"));

    // Without a majority, a node still starts with the value, and an operator can still change that node.
    cluster.node(1).stop();
    cluster.node(0).kill_and_restart();
    assert_eq!(admin_json(&cluster, "compactionstats")["limit_bytes_per_second"], 20 << 20);
    admin_text(&cluster, "set compaction_throughput 30MiB");
    assert!(admin_text(&cluster, "reset compaction_throughput").contains("20MiB on this node (source: cluster)"));

    (1..3).for_each(|node| cluster.node(node).start());
    let settings = settings_file(&cluster, "compaction_throughput: 40MiB\n");
    cluster.add(&["--config", &settings]);
    wait_until("all nodes have the value", || on_all(&cluster) == ["20MiB cluster"; 4]);
    admin_text(&cluster, "reset --cluster compaction_throughput");
    wait_until("all nodes are reset", || {
        on_all(&cluster) == ["50MiB default", "50MiB default", "50MiB default", "40MiB file"]
    });
}

#[test]
fn schedules_and_thresholds_take_effect_at_once() {
    let cluster = Cluster::with_long_timeouts("cluster-settings-effect").with_nodes(2);
    let client = Client::of(&cluster);
    client.create_shop(2);
    admin_text(&cluster, "set --cluster tombstone_warn_threshold 1");
    client.run("DELETE FROM shop.orders WHERE customer = 'a' AND id IN (1, 2, 3)");
    assert!(
        client
            .run("SELECT * FROM shop.orders WHERE customer = 'a'")
            .warnings()
            .concat()
            .contains("tombstone_warn_threshold")
    );

    let sessions = || -> u64 {
        let status = |node| admin_json(&cluster, &format!("repair status --node {}", cluster.address(node)));
        (0..2).map(|node| status(node)["comparisons"]["ended"].as_u64().unwrap()).sum()
    };
    let before = sessions();
    admin_text(&cluster, "set --cluster anti_entropy_interval 1s");
    admin_text(&cluster, "set --cluster snapshot_interval 1d");
    wait_until("repair follows the new interval", || sessions() >= before + 5);
    wait_until("a snapshot is taken", || admin_text(&cluster, "listsnapshots").contains("scheduled-"));

    assert_eq!(client.lines("SELECT value FROM system_views.settings WHERE name = 'snapshot_interval'"), ["1d"]);
}

#[test]
fn a_bad_value_does_not_reach_the_log() {
    let mut cluster = Cluster::new("cluster-settings-wrong");
    let settings = settings_file(&cluster, "format_version_max: 7\n");
    let address = cluster.add(&["--config", &settings]).address;
    for (line, expected) in [
        ("set --cluster write_request_timeout 1ms", "from 10ms to 10m"),
        ("set --cluster write_request_timeout 5", "a number and a unit"),
        ("set --cluster write_requests_timeout 5s", "did you mean write_request_timeout?"),
        ("set --cluster listen_address 127.0.0.1", "cannot be changed while the node runs"),
        ("set --cluster compaction_throughput 1B", "at least 1MiB"),
        ("set --cluster snapshot_location backups", "absolute path"),
        ("set --cluster read_consistency_levels_disallowed MOST", "unknown consistency level"),
        ("reset --cluster nothing", "is not a setting"),
        ("set write_request_timeout 5s", "add --cluster"),
        ("set --cluster write_request_timeout 5s", "Upgrade all nodes first"),
    ] {
        let complaint = admin_refused(address, &Vec::from_iter(line.split(' ')));
        assert!(complaint.contains(expected), "{line}: {complaint}");
    }
    assert_eq!(shown(address, "write_request_timeout"), "2s default");
}
