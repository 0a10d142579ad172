//! Advice about roles, members and stalled streams.

use starling_driver::ConsistencyLevel;

use super::{assert_says, between};
use crate::harness::{Cluster, admin_ok, admin_refused, http_get, wait_until};
use crate::operators::{Client, settings_file};
use crate::shell::Shell;

#[test]
fn advice_about_roles_locks_nobody_out() {
    let mut cluster = Cluster::new("advice-roles");
    let settings =
        settings_file(&cluster, "authenticator: PasswordAuthenticator\nauth_superuser_password: cassandra\n");
    let address = cluster.add(&["--config", &settings]).address;
    let first = Client::connect(address, Some(("cassandra", "cassandra")));

    let costly = format!("CREATE ROLE ada WITH LOGIN = true AND HASHED PASSWORD = '$2a$20${}'", ".".repeat(53));
    assert_says(&first.run(&costly).warnings().concat(), "Set a new password");
    first.run("ALTER ROLE ada WITH PASSWORD = 'a long password'");

    admin_ok(address, &["set-cidr-group", "office", "10.0.0.0/8"]);
    first.run("ALTER ROLE ada WITH ACCESS FROM CIDRS {'office'}");
    assert_says(&admin_refused(address, &["drop-cidr-group", "office"]), "alter it first");
    first.run("ALTER ROLE ada WITH ACCESS FROM ALL CIDRS");
    admin_ok(address, &["drop-cidr-group", "office"]);

    let retire = "ALTER ROLE cassandra WITH LOGIN = false";
    let refusal = first.runtime.block_on(first.session.cql(retire, ()).run()).unwrap_err();
    assert_says(&refusal.to_string(), "create another one first");
    first.run("ALTER ROLE ada WITH SUPERUSER = true");
    first.run(retire);
    Client::connect(address, Some(("ada", "a long password"))).run("DROP ROLE cassandra");
}

#[test]
fn a_member_leaves_with_all_rows_kept_after_the_replication_factor_is_lowered() {
    let replicas = |count| {
        format!("ALTER KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {count}}};")
    };
    let rows: String = (0..40).map(|key| format!("INSERT INTO t (k) VALUES ({key});")).collect();
    let cluster = Cluster::with_long_timeouts("advice-leaving").with_nodes(2);
    let shell =
        Shell::on(cluster, &format!("{} CREATE TABLE t (k int PRIMARY KEY); CONSISTENCY ALL; {rows}", replicas(2)));
    let leaver = shell.cluster.address(1);
    assert_says(&admin_refused(leaver, &["decommission"]), "lower its replication factor");
    wait_until("the ranges have stopped moving", || shell.run(&replicas(1)).code == Some(0));
    admin_ok(leaver, &["decommission"]);
    assert_eq!(shell.rows("SELECT * FROM t").len(), 40);
}

#[test]
fn a_table_with_a_full_outbox_takes_writes_and_keeps_its_rows_after_capture_is_ended() {
    let mut cluster = Cluster::new("advice-outbox");
    let settings = settings_file(&cluster, "cdc_outbox_size: 1MiB\n");
    (0..3).for_each(|_| _ = cluster.add(&["--config", &settings]));
    let (address, client) = (cluster.address(0), Client::of(&cluster));
    // With more replicas than nodes, a quorum needs all three nodes.
    client.run("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 4}");
    client.run("CREATE TABLE ks.t (k int PRIMARY KEY, v text) WITH cdc = {'shards': 1}");
    cluster.node(2).stop();
    let (value, mut rows, mut health) = ("x".repeat(100_000), 0, String::new());
    let insert = |key: i32| {
        let insert = client.session.cql("INSERT INTO ks.t (k, v) VALUES (?, ?)", (key, &value));
        client.runtime.block_on(insert.consistency(ConsistencyLevel::Two).run()).is_ok()
    };
    wait_until("the outbox is full", || {
        rows += i32::from(insert(rows));
        health = http_get(address, "/v1/health").unwrap().1;
        health.contains("Writes to ks.t are refused")
    });
    client.run(&format!("ALTER TABLE ks.t WITH {}", between(&health, ", or set ", ".")));
    wait_until("a write is accepted", || insert(rows));
    let keys = client.session.cql("SELECT k FROM ks.t", ()).consistency(ConsistencyLevel::Two);
    let keys: Vec<(i32,)> = client.runtime.block_on(keys.all()).unwrap();
    assert_eq!(keys.len(), rows as usize + 1);
}

#[test]
fn replicas_move_between_datacenters_in_two_steps_in_an_older_format() {
    let mut cluster = Cluster::with_long_timeouts("advice-datacenters");
    for datacenter in ["east", "west"] {
        let mut node = cluster.prepare(&[]);
        node.set_environment("STARLING_DATACENTER", datacenter);
        node.set_environment("STARLING_FORMAT_VERSION_MAX", "6");
        cluster.add_prepared(node);
    }
    let client = Client::of(&cluster);
    let run =
        |text: &str| client.runtime.block_on(client.session.cql(text, ()).consistency(ConsistencyLevel::All).run());
    let keyspace = |east, west| {
        format!("KEYSPACE ks WITH replication = {{'class': 'NetworkTopologyStrategy', 'east': {east}, 'west': {west}}}")
    };
    client.run(&format!("CREATE {}", keyspace(1, 0)));
    client.run("CREATE TABLE ks.t (k int PRIMARY KEY)");
    (0..40).for_each(|key| _ = run(&format!("INSERT INTO ks.t (k) VALUES ({key})")).unwrap());
    let wanted = format!("ALTER {}", keyspace(0, 1));
    assert_says(&run(&wanted).unwrap_err().to_string(), "Raise the replication factors first");
    client.run(&format!("ALTER {}", keyspace(1, 1)));
    wait_until("the ranges have moved", || run(&wanted).is_ok());
    admin_ok(cluster.address(0), &["decommission"]);
    assert_eq!(Client::connect(cluster.address(1), None).lines("SELECT k FROM ks.t").len(), 40);
}
