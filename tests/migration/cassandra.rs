//! Migrations from real nodes of Cassandra 5.0 and 4.1, in `make soak`.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use super::{Migration, SUPERUSER};
use crate::applications::installed_for_soak;
use crate::harness::{Cluster, installed, process};
use crate::operators::Client;

/// Runs a node at the first address of `place`, until the result is dropped. `settings` is a JSON object.
fn start_cassandra(place: &Cluster, jars: &str, settings: &str) -> Option<impl Sized + use<>> {
    let (jars, python) = (installed_for_soak("migration", jars)?, installed("migration", "TEST_CLIENTS_PYTHON")?);
    let mut command = Command::new(python);
    command.args(["-B", "cassandra_node.py"]).arg(jars).args([&place.address(0).to_string(), settings]);
    command
        .current_dir(std::env::var("CARGO_MANIFEST_DIR").unwrap() + "/tests/differential")
        .env("TMPDIR", place.folder());
    let mut cassandra = process::start(command, place.folder(), "cassandra");
    cassandra.wait_until_printed("ready");
    Some(cassandra)
}

/// Cassandra describes these names without their quotes, and keeps spellings that Starling does not.
fn add_awkward_tables(migration: &Migration) {
    for statement in [
        r#"CREATE TYPE shop."text" ("false" int)"#,
        r#"CREATE TABLE shop.odd ("true" int, c decimal, open "text", closed frozen<"text">, v text, PRIMARY KEY ("true", c))"#,
        r#"INSERT INTO shop.odd ("true", c, open, closed) VALUES (1, 12.50, {"false": 1}, {"false": 2})"#,
        "CREATE CUSTOM INDEX words ON shop.odd (v) USING 'org.apache.cassandra.index.sasi.SASIIndex' \
         WITH OPTIONS = {'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.StandardAnalyzer', \
         'tokenization_locale': 'ja', 'tokenization_enable_stemming': 'true'}",
    ] {
        migration.source.run(statement);
    }
}

#[test]
fn a_million_rows_come_over_from_cassandra_although_the_tool_is_killed() {
    const EVENTS: i32 = 1_000_000;
    let place = Cluster::new("migration-cassandra");
    let Some(_cassandra) = start_cassandra(&place, "TEST_CASSANDRA", "{}") else { return };
    let migration = Migration::from(place.address(0), "migration-million", EVENTS);
    migration.source.run("CREATE TABLE shop.custom (k int PRIMARY KEY, v 'DynamicCompositeType(a => UTF8Type)')");
    assert!(migration.run(&["--dry-run"], 0).contains("- table shop.custom: the column v has the custom type"));
    assert!(migration.run(&[], 2).contains("these tables cannot be copied: shop.custom"));
    assert!(migration.run(&["--verify"], 2).contains("these tables cannot be compared: shop.custom"));
    migration.source.run("DROP TABLE shop.custom");
    add_awkward_tables(&migration);
    migration.source.run(r#"CREATE TABLE shop.vectors (k int PRIMARY KEY, v vector<"text", 2>)"#);
    let plan = migration.run(&["--dry-run"], 0);
    assert!(plan.contains("- index shop.words: ") && plan.contains("StandardAnalyzer"), "{plan}");
    migration.interrupt(&[]);
    assert!(migration.run(&[], 0).contains("Continuing after "));
    migration.check_details();
    migration.check_that_one_changed_row_is_found(EVENTS);
}

/// Makes a key store with keytool's defaults, and writes its certificate to `node.pem`.
fn run_keytool(java_directory: &OsStr, directory: &Path) {
    for words in ["-genkeypair -keyalg RSA -dname CN=node", "-exportcert -rfc -file node.pem"] {
        let mut keytool = Command::new(Path::new(java_directory).join("keytool"));
        keytool.args(words.split(' ')).args(["-keystore", "keystore", "-storepass", "cassandra"]);
        assert!(keytool.current_dir(directory).status().unwrap().success());
    }
}

#[test]
fn cassandra_4_is_copied_over_tls_with_a_certificate_of_keytool() {
    let Some(java) = installed_for_soak("migration", "TEST_JAVA_11") else { return };
    let place = Cluster::new("migration-cassandra-4");
    run_keytool(&java, place.folder());
    let tls = serde_json::json!({"client_encryption_options": {
        "enabled": true, "optional": true, "keystore": place.folder().join("keystore"), "keystore_password": "cassandra",
    }});
    let Some(_cassandra) = start_cassandra(&place, "TEST_CASSANDRA_4", &tls.to_string()) else { return };
    let migration =
        Migration::between(place.address(0), Client::connect(place.address(0), SUPERUSER), "migration-from-4");
    for statement in [
        "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}",
        "CREATE TABLE shop.bags (k int PRIMARY KEY, v text, l list<int>, s set<text>, m map<int, int>)",
        "INSERT INTO shop.bags (k, v, l, s, m) VALUES (1, 'a', [2, 1, 2], {'x'}, {1: 2}) USING TIMESTAMP 5000 AND TTL 9000",
        "CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'app secret'",
        "GRANT SELECT ON shop.bags TO app",
    ] {
        migration.source.run(statement);
    }
    add_awkward_tables(&migration);
    let certificate = place.folder().join("node.pem");
    let tls = ["--from-tls-authority", certificate.to_str().unwrap(), "--from-tls-any-name"];
    assert!(migration.run(&tls[..2], 2).contains("--from-tls-any-name"));
    let run = |flags: &[&str], exit_code: i32| migration.run(&[&tls, flags].concat(), exit_code);
    let flag = "--allow-collections-without-times";
    assert!(run(&["--dry-run"], 0).contains(flag));
    for element in 0..4 {
        migration.source.run(&format!("UPDATE shop.bags SET l = l + [{element}] WHERE k = 1"));
        assert!(
            run(&[flag], 0).contains("the write times and TTLs in the collections and user-defined types of shop.bags")
        );
    }
    run(&[flag, "--verify"], 0);
    let application = Client::connect(migration.cluster.address(0), Some(("app", "app secret")));
    let query = "SELECT k, v, writetime(v), l, s, m FROM shop.bags";
    assert_eq!(application.lines(query), migration.source.lines(query));
    migration.target.run("UPDATE shop.bags SET s = s + {'y'} WHERE k = 1");
    run(&[flag, "--verify"], 1);
}
