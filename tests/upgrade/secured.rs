//! The extra contents of data sets from format version 5 on: encrypted files, roles, masks, an audit log and a snapshot.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use starling_driver::{ConsistencyLevel, Credentials, QueryOptions, Session, SessionOptions};

use super::data;
use crate::harness::{Cluster, Node, admin_ok};

/// The key of the data set's files. It protects nothing.
const KEY: &str = "5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a";
const SNAPSHOT: &str = "released";

const BEFORE_SNAPSHOT: &[&str] = &[
    "CREATE KEYSPACE secured WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE secured.cards (k int PRIMARY KEY, number text MASKED WITH mask_inner(0, 4), pin int MASKED WITH \
     DEFAULT) WITH gc_grace_seconds = 2000000000 AND speculative_retry = '20ms'",
    "INSERT INTO secured.cards (k, number, pin) VALUES (1, '1234567890', 4711)",
    "INSERT INTO secured.cards (k, number, pin) VALUES (2, 'deleted later', 1)",
    "CREATE ROLE readers",
    "CREATE ROLE clerk WITH LOGIN = true AND PASSWORD = 'clerk-password' AND ACCESS TO DATACENTERS {'datacenter1'}",
    "CREATE ROLE remote WITH LOGIN = true AND PASSWORD = 'remote-password' AND ACCESS FROM CIDRS {'office'}",
    "CREATE ROLE dropped",
    "DROP ROLE dropped",
    "GRANT SELECT ON KEYSPACE secured TO readers",
    "GRANT readers TO clerk",
    "GRANT UNMASK ON secured.cards TO clerk",
    "REVOKE UNMASK ON secured.cards FROM clerk",
    "ADD IDENTITY 'CN=clerk' TO ROLE 'clerk'",
];

const AFTER_SNAPSHOT: &[&str] =
    &["DELETE FROM secured.cards WHERE k = 2", "INSERT INTO secured.cards (k, number) VALUES (3, 'written later')"];

/// Queries that must return the same results as on the release.
pub const QUERIES: &[&str] = &[
    "SELECT * FROM secured.cards WHERE k IN (1, 2, 3)",
    "SELECT speculative_retry FROM system_schema.tables WHERE keyspace_name = 'secured'",
    "SELECT column_name, function_name, function_argument_values FROM system_schema.column_masks WHERE keyspace_name \
     = 'secured'",
    "LIST ROLES",
    "LIST ALL PERMISSIONS OF clerk",
    "SELECT * FROM system_auth.identity_to_role",
];

/// The superuser's name and password.
pub fn superuser() -> Credentials {
    Credentials::new("cassandra", "released-password")
}

/// Turns on logins and encryption. The settings and the key are written into `directory`.
pub fn configure(node: &mut Node, directory: &Path) {
    let (settings, keys) = (directory.join("node.yaml"), directory.join("keys"));
    if !settings.exists() {
        fs::write(&keys, KEY).unwrap();
        let text = format!(
            "authenticator: PasswordAuthenticator\nauth_superuser_password: {}\n\
             storage_encryption_options: {{keys_file: {}}}\n",
            superuser().password,
            keys.display()
        );
        fs::write(&settings, text).unwrap();
    }
    node.add_arguments(&["--config", settings.to_str().unwrap()]);
}

/// Writes this part of the data set.
pub async fn write(cluster: &Cluster, session: &Session) {
    admin_ok(cluster.address(0), &["set-cidr-group", "office", "10.0.0.0/8"]);
    data::run(session, BEFORE_SNAPSHOT, ConsistencyLevel::All).await;
    admin_ok(cluster.address(0), &["snapshot", "--name", SNAPSHOT]);
    data::run(session, AFTER_SNAPSHOT, ConsistencyLevel::All).await;
}

/// Checks that passwords, permissions and masks have their effect on a node, and that its files are still encrypted.
pub async fn check_node(address: Ipv4Addr) {
    let log_in = async |role: &str, password: &str| {
        let options = SessionOptions { credentials: Some(Credentials::new(role, password)), ..Default::default() };
        Session::connect([address.to_string()], options).await
    };
    let clerk = log_in("clerk", "clerk-password").await.unwrap();
    let query = "SELECT number, pin FROM secured.cards WHERE k = 1";
    assert_eq!(data::contents(&clerk, &[query], ConsistencyLevel::One).await, format!("{query}\n  '******7890' | 0\n"));
    let refused = clerk.query("SELECT * FROM released.types", &[], &QueryOptions::default()).await.unwrap_err();
    assert_eq!(refused.server().map(|error| error.code()), Some(0x2100), "{refused}");
    assert!(log_in("remote", "remote-password").await.is_err(), "the role may log in only from the office");

    let keys = admin_ok(address, &["encryption"]);
    assert!(keys.contains("new files") && !keys.contains("not encrypted"), "{keys}");
    admin_ok(address, &["audit", "verify"]);
}

/// Restores the release's snapshot, and checks that it has the rows of that moment.
pub async fn check_snapshot(cluster: &Cluster, session: &Session) {
    assert!(admin_ok(cluster.address(0), &["snapshots"]).contains(SNAPSHOT));
    let backup = cluster.folder().join("backup");
    fs::create_dir(&backup).unwrap();
    for node in cluster.nodes() {
        let (from, to) = (node.data_dir.join("snapshots").join(SNAPSHOT), backup.join(node.address.to_string()));
        assert!(Command::new("cp").arg("-R").arg(from).arg(to).status().unwrap().success());
    }
    admin_ok(cluster.address(0), &["restore", backup.to_str().unwrap(), "secured", "--into", "restored"]);
    let query = "SELECT * FROM restored.cards WHERE k IN (1, 2, 3)";
    let expected = format!("{query}\n  1 | '1234567890' | 4711\n  2 | 'deleted later' | 1\n");
    assert_eq!(data::contents(session, &[query], ConsistencyLevel::Quorum).await, expected);
}
