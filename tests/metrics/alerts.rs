//! Each alert that is shipped is told when its fault is really made, and no other one is. Those of faults that other tests
//! make are checked there.

use std::fs;
use std::process::{Command, Stdio};

use starling_driver::{ConsistencyLevel, Credentials, Session, SessionOptions};

use super::page::BOUNDED;
use super::{at, connect, first, make_table};
use crate::harness::certificates::{Authority, For};
use crate::harness::clock::WrongClock;
use crate::harness::{Cluster, Exposition, Recording, admin_refused, http_get, program, wait_until};

/// A recording of a cluster that is well.
fn well(cluster: &Cluster, minutes_between: usize) -> Recording {
    let mut recording = Recording::new(minutes_between);
    recording.scrape(cluster.nodes(), 3, || ());
    recording.expect(&[]);
    recording
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_members() {
    let mut cluster = Cluster::of("alerts-members", 3);
    let session = connect(&cluster).await;
    make_table(&session, "ks", 3).await;
    let mut recording = well(&cluster, 1);
    for (dead, alive) in [(2, 2.0), (1, 1.0)] {
        cluster.node(dead).kill();
        let address = first(&cluster);
        wait_until("it is seen", || Exposition::of(address).value("starling_members_alive") == Some(alive));
        if dead == 2 {
            recording.scrape(cluster.nodes(), 7, || ());
            recording.expect(&["StarlingMemberDown"]);
        }
    }
    for _ in 0..12 {
        let read = session.query("SELECT k FROM ks.t WHERE k = 1", &[], &at(ConsistencyLevel::Quorum)).await;
        assert!(read.is_err(), "{read:?}");
        recording.scrape(cluster.nodes(), 1, || ());
    }
    recording.expect(&["StarlingMajorityLost", "StarlingMemberDown", "StarlingRequestsFail"]);
    recording.check("alerts::dead_members");
}

#[test]
fn the_whole_cluster_is_gone() {
    let mut cluster = Cluster::of("alerts-gone", 1);
    let mut recording = well(&cluster, 1);
    cluster.node(0).kill();
    recording.scrape(cluster.nodes(), 9, || ());
    recording.expect(&["StarlingClusterDown"]);
    recording.check("alerts::the_whole_cluster_is_gone");
}

/// Has promtool check which alerts fire after so many steps. Series are written in promtool's notation.
fn check_rules(name: &str, minutes_per_step: usize, series: &[(String, &str)], expected: &[(usize, &[&str])]) {
    let mut recording = Recording::new(minutes_per_step);
    series.iter().for_each(|(series, values)| recording.add_series(series, values));
    expected.iter().for_each(|(step, alerts)| recording.expect_at(*step, alerts));
    recording.check(name);
}

fn of_node(metric: &str, node: usize) -> String {
    format!("{metric}{{job=\"starling\",instance=\"node-{node}\"}}")
}

#[test]
fn one_node_that_is_cut_off_has_not_lost_the_majority() {
    // Node 0 is cut off after 10 minutes. After 20 minutes the others split into two pairs.
    let mut series = Vec::new();
    for node in 0..5 {
        let alive = if node == 0 { "5+0x9 1+0x19" } else { "5+0x9 4+0x9 2+0x9" };
        series.extend(["starling_deciders", "starling_members"].map(|all| (of_node(all, node), "5+0x29")));
        series.extend(["starling_deciders_alive", "starling_members_alive"].map(|seen| (of_node(seen, node), alive)));
    }
    let expected: [(usize, &[&str]); 3] =
        [(9, &[]), (19, &["StarlingMemberDown"]), (29, &["StarlingMajorityLost", "StarlingMemberDown"])];
    check_rules("alerts::one_node_that_is_cut_off_has_not_lost_the_majority", 1, &series, &expected);
}

#[test]
fn a_cluster_is_down_only_if_no_node_serves() {
    let name = "alerts::a_cluster_is_down_only_if_no_node_serves";
    let ready = [(of_node("starling_ready", 0), "1 stale"), (of_node("starling_ready", 1), "1+0x9 0+0x4 1+0x4")];
    check_rules(name, 1, &ready, &[(9, &[]), (14, &["StarlingClusterDown"]), (19, &[])]);
    // Failing scrapes keep the alert firing after the last sample has become too old, but not those of other jobs.
    check_rules(name, 60, &[(of_node("up", 0), "0+0x72")], &[(72, &["StarlingClusterDown"])]);
    check_rules(name, 60, &[("up{job=\"starling-shop\"}".to_owned(), "0+0x3")], &[(3, &[])]);
}

/// `tests/unkind` checks that the faults set these metrics.
#[test]
fn a_faulty_disk_and_a_process_at_its_limits() {
    let call =
        |kind: &str| format!("starling_disk_call_seconds{{job=\"starling\",instance=\"node-0\",call=\"{kind}\"}}");
    let series = [
        (call("sync"), "2+0x4 30 0+0x24"),
        (call("descriptor"), "0+0x6 30 0+0x22"),
        (of_node("starling_process_out_of_fds", 0), "0+0x6 1 0+0x22"),
        (of_node("starling_process_out_of_threads", 0), "0+0x8 1 0+0x20"),
        (of_node("starling_disk_call_failures_total", 0), "0+0x11 1+0x18"),
    ];
    let (disk, process): (&[&str], &[&str]) = (&["StarlingDiskFaulty"], &["StarlingProcessAtLimit"]);
    let expected = [(4, &[][..]), (5, disk), (7, process), (9, process), (10, &[]), (13, disk), (29, &[])];
    check_rules("alerts::a_faulty_disk_and_a_process_at_its_limits", 1, &series, &expected);
}

#[test]
fn a_backup_that_has_failed() {
    let failures = [(of_node("starling_backup_failures_total", 0), "0+0x9 1+0x79")];
    let expected: [(usize, &[&str]); 3] = [(9, &[]), (11, &["StarlingBackupFailed"]), (80, &[])];
    check_rules("alerts::a_backup_that_has_failed", 1, &failures, &expected);
}

#[test]
fn a_backup_that_is_overdue() {
    let name = "alerts::a_backup_that_is_overdue";
    let last = |node| of_node("starling_backup_last_success_timestamp_seconds", node);
    // A step is an hour. Node 0 uploads after 1, 25, 49 and 73 hours, and node 1 misses the third backup. Node 2 is new.
    let series = [
        (last(0), "0 3600+0x23 90000+0x23 176400+0x23 262800+0x3"),
        (last(1), "0 3600+0x23 90000+0x47 262800+0x3"),
        (last(2), "0+0x76"),
    ];
    check_rules(name, 60, &series, &[(48, &[]), (60, &[]), (62, &["StarlingBackupOverdue"]), (74, &[])]);
}

#[test]
fn a_stream_that_stalls_and_a_group_that_falls_behind() {
    let name = "alerts::a_stream_that_stalls_and_a_group_that_falls_behind";
    let of_table = |metric: &str| of_node(metric, 0).replace('}', ",keyspace=\"ks\",table=\"t\"}");
    let stalling = [
        (of_table("starling_stream_lag_seconds"), "3+0x4 3+60x20"),
        (of_table("starling_stream_outbox_usage_percent"), "0+0x4 0+3x20"),
    ];
    let expected: [(usize, &[&str]); 3] =
        [(7, &[]), (13, &["StarlingStreamStalled"]), (24, &["StarlingStreamOutboxFilling", "StarlingStreamStalled"])];
    check_rules(name, 1, &stalling, &expected);
    let of_group = of_table("starling_stream_group_lag_seconds").replace('}', ",group=\"search\"}");
    let behind = [(of_table("starling_stream_retention_seconds"), "1200+0x15"), (of_group, "0+60x15")];
    check_rules(name, 1, &behind, &[(9, &[]), (12, &["StarlingStreamGroupBehind"])]);
}

#[test]
fn a_node_that_waits_for_its_cluster() {
    let mut cluster = Cluster::new("alerts-waiting");
    let mut node = cluster.prepare(&["--seed", "127.0.0.198"]);
    node.begin();
    wait_until("the admin API answers", || http_get(node.address, "/livez").is_some());
    cluster.add_begun(node);
    let mut recording = well(&cluster, 1);
    recording.scrape(cluster.nodes(), 10, || ());
    recording.expect(&["StarlingNotReady"]);
    recording.check("alerts::a_node_that_waits_for_its_cluster");
}

#[test]
fn a_replica_that_is_away_for_days() {
    let mut cluster = Cluster::of("alerts-away", 2);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async { make_table(&connect(&cluster).await, "ks", 2).await });
    let in_sync = || {
        let page = Exposition::of(first(&cluster));
        page.sum("starling_anti_entropy_table_last_in_sync_seconds", &[("keyspace", "ks")]) > 0.0
    };
    crate::harness::admin_ok(first(&cluster), &["repair", "ks"]);
    wait_until("the replicas have been equal", in_sync);
    let mut recording = well(&cluster, 720);
    cluster.node(1).kill();
    let address = first(&cluster);
    wait_until("it is seen", || Exposition::of(address).value("starling_members_alive") == Some(1.0));
    recording.scrape(cluster.nodes(), 5, || ());
    recording.expect(&["StarlingMajorityLost", "StarlingMemberDown", "StarlingNotInSync"]);
    recording.check("alerts::a_replica_that_is_away_for_days");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nearly_as_many_connections_as_allowed() {
    let mut cluster = Cluster::new("alerts-limit");
    let mut node = cluster.prepare(&[]);
    node.set_environment("STARLING_NATIVE_TRANSPORT_MAX_CONCURRENT_CONNECTIONS", "20");
    cluster.add_prepared(node);
    let mut recording = well(&cluster, 1);
    let address = first(&cluster);
    let connections: Vec<_> = (0..17).map(|_| std::net::TcpStream::connect((address, 9042)).unwrap()).collect();
    wait_until("they are open", || Exposition::of(address).value("starling_native_connections") == Some(17.0));
    recording.scrape(cluster.nodes(), 7, || ());
    recording.expect(&["StarlingNearLimit"]);
    drop(connections);
    recording.check("alerts::nearly_as_many_connections_as_allowed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_passwords() {
    let mut cluster = Cluster::new("alerts-passwords");
    for _ in 0..3 {
        let mut node = cluster.prepare(&[]);
        node.set_environment("STARLING_AUTHENTICATOR", "PasswordAuthenticator");
        cluster.add_prepared(node);
    }
    let mut recording = well(&cluster, 1);
    for _ in 0..4 {
        for address in cluster.contact_points() {
            let credentials = Some(Credentials::new("cassandra", "cassandra"));
            let refused = Session::connect([address], SessionOptions { credentials, ..Default::default() }).await;
            assert!(refused.is_err());
        }
        recording.scrape(cluster.nodes(), 1, || ());
    }
    recording.expect(&["StarlingPasswordsGuessed"]);
    recording.check("alerts::wrong_passwords");
}

#[test]
fn a_certificate_that_expires_soon() {
    let mut cluster = Cluster::new("alerts-certificate");
    let file = |name: &str| cluster.folder().join(name);
    let authority = Authority::new(&file("ca.crt"));
    let (certificate, private_key, settings) = (file("node.crt"), file("node.key"), file("settings.yaml"));
    let mut node = cluster.prepare(&["--config", settings.to_str().unwrap()]);
    let address = node.address;
    let issue = |whom: For| authority.issue("node", &[address.to_string()], whom, &certificate, &private_key);
    issue(For::Node);
    let encryption = format!(
        "client_encryption_options:\n  enabled: true\n  certificate: {}\n  private_key: {}\n",
        certificate.display(),
        private_key.display()
    );
    fs::write(&settings, encryption).unwrap();
    node.start();
    let expiry = || Exposition::of(address).sum("starling_certificate_expiry_seconds", &[("of", "clients")]);
    issue(For::AgeingNode);
    cluster.add_begun(node);
    let before = expiry();
    let mut recording = well(&cluster, 1);
    wait_until("the new one is in use", || expiry() != before);
    recording.scrape(cluster.nodes(), 1, || ());
    recording.expect(&["StarlingCertificateExpires"]);
    recording.check("alerts::a_certificate_that_expires_soon");
}

#[test]
fn a_snapshot_that_cannot_be_stored() {
    let cluster = Cluster::of("alerts-snapshot", 1);
    let mut recording = well(&cluster, 1);
    // Nobody can make a directory there.
    let nowhere = "/proc/starling-backup";
    let mut storing = Command::new(program());
    storing.args(["admin", "--host", &first(&cluster).to_string(), "snapshot", "--to", nowhere]);
    let mut storing = storing.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let failures = || Exposition::of(first(&cluster)).value("starling_snapshot_store_failures_total");
    wait_until("it has failed", || failures() > Some(0.0));
    recording.scrape(cluster.nodes(), 1, || ());
    recording.expect(&["StarlingBackupFailed", "StarlingSnapshotNotStored"]);
    storing.kill().unwrap();
    storing.wait().unwrap();
    recording.check("alerts::a_snapshot_that_cannot_be_stored");
}

#[test]
fn files_that_cannot_be_written() {
    let cluster = Cluster::of("alerts-files", 1);
    let mut recording = well(&cluster, 1);
    // Directories are where the next files would be.
    let data = &cluster.nodes()[0].data_dir;
    (0..1_000).for_each(|number| _ = fs::create_dir(data.join(format!("{number:06}.sst"))));
    admin_refused(first(&cluster), &["drain"]);
    recording.scrape(cluster.nodes(), 1, || ());
    recording.expect(&["StarlingEngineErrors"]);
    recording.check("alerts::files_that_cannot_be_written");
}

#[test]
fn a_clock_that_is_set_wrong() {
    let mut cluster = Cluster::of("alerts-clock", 2);
    let clock = WrongClock::new(&cluster);
    let wrong = clock.add_node(&mut cluster).address;
    wait_until("both others' clocks are known", || {
        Exposition::of(wrong).value("starling_clocks_compared") == Some(2.0)
    });
    let mut recording = well(&cluster, 1);
    clock.set_ahead();
    wait_until("it is noticed", || Exposition::of(wrong).value("starling_clock_trusted") == Some(0.0));
    recording.scrape(cluster.nodes(), 3, || ());
    recording.expect(&["StarlingClockWrong"]);
    recording.check("alerts::a_clock_that_is_set_wrong");
}

/// The alert for limits names everything that has one, except what refuses nothing when it is full, such as a cache.
#[test]
fn every_limit_is_watched() {
    let rules = include_str!("../../deploy/kubernetes/starling/files/alerts.yaml");
    let names = rules.split("starling_(").nth(1).and_then(|rest| rest.split(')').next()).unwrap();
    let watched: Vec<&str> = names.split('|').collect();
    let others: Vec<&str> = BOUNDED.iter().filter(|name| !watched.contains(*name)).copied().collect();
    let may_be_full = [
        "anti_entropy_journal_cache_bytes",
        "dead_runs_bytes",
        "disk_read_threads_busy",
        "engine_block_cache_bytes",
        "engine_row_cache_bytes",
        "engine_tombstone_runs",
        "engine_trash_bytes",
        "native_large_requests",
        "prepared_statements",
        "prepared_statements_bytes",
        "reclaim_queue",
        "read_threads_busy",
        "search_threads_busy",
        "searches_paused",
        "statement_fingerprints",
        "view_hints_waiting_bytes",
        "view_stale_entries_waiting",
    ];
    assert_eq!(others, may_be_full);
}

/// Every alert is expected by a test.
#[test]
fn every_alert_has_its_fault() {
    let rules = include_str!("../../deploy/kubernetes/starling/files/alerts.yaml");
    let tests =
        [include_str!("alerts.rs"), include_str!("../repair/altered.rs"), include_str!("../faults/full_disk.rs")];
    let alerts: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() > 10, "{alerts:?}");
    let untested: Vec<_> =
        alerts.iter().filter(|alert| !tests.iter().any(|test| test.contains(&format!("\"{alert}\"")))).collect();
    assert!(untested.is_empty(), "{untested:?}");
}
