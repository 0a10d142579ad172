//! Differential testing: generated statements must get the same answers from Starling as from Apache Cassandra 5.0.
//! Generated tables must also come back the same from COPY, migrate, restore and DESCRIBE. README.md beside this file describes the generator and its options.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::applications::installed_for_soak;
use crate::harness::{Cluster, installed, process, program, skip};

fn python_in_directory(python: &OsStr) -> Command {
    let directory = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("tests/differential");
    let mut command = Command::new(python);
    command.args(["-B", "-W", "ignore"]).current_dir(directory);
    command
}

/// One node whose superuser has the name and password that Cassandra starts with.
fn node_with_logins(name: &str) -> Cluster {
    let mut cluster = Cluster::with_long_timeouts(name);
    let settings = cluster.folder().join("logins.yaml");
    std::fs::write(&settings, "authenticator: PasswordAuthenticator\nauth_superuser_password: cassandra\n").unwrap();
    cluster.add(&["--config", settings.to_str().unwrap()]);
    cluster
}

/// A second Starling stands in for Cassandra.
#[test]
fn a_planted_difference_is_found_and_the_rules_agree_with_the_manual() {
    let Some(python) = installed("differential-tool", "TEST_CLIENTS_PYTHON") else {
        return;
    };
    let clusters = ["differential-ours", "differential-theirs"].map(node_with_logins);
    let mut command = python_in_directory(&python);
    command
        .args(["-m", "unittest", "-v", "test_rules", "test_search"])
        .env("TEST_CONTACT_POINTS", format!("{},{}", clusters[0].address(0), clusters[1].address(0)));
    let ended = process::run(command, clusters[0].folder(), "differential");
    assert!(ended.success, "{}", ended.stderr);
}

#[test]
fn generated_statements_get_the_answers_of_cassandra() {
    let name = "differential";
    if std::env::var_os("STARLING_FULL_TESTS").is_none() {
        return skip(name, "`make soak` installs and runs it");
    }
    let (Some(python), Some(jars)) = (installed(name, "TEST_CLIENTS_PYTHON"), installed(name, "TEST_CASSANDRA")) else {
        return;
    };
    let cluster = node_with_logins(name);
    for scenarios in [&[][..], &["--kind", "views", "--statements", "50000"]] {
        let mut command = python_in_directory(&python);
        command.args(["compare.py", "--starling", &cluster.address(0).to_string()]).args(scenarios);
        command.args(["--cassandra", &cluster.address(1).to_string(), "--start-cassandra"]).arg(Path::new(&jars));
        assert!(command.status().unwrap().success(), "the answers differ; the report is above");
    }
}

#[test]
fn generated_transactions_get_the_answers_of_cassandra_6() {
    let name = "differential-transactions";
    let (Some(python), Some(jars)) =
        (installed(name, "TEST_CLIENTS_PYTHON"), installed_for_soak(name, "TEST_CASSANDRA_6"))
    else {
        return;
    };
    let cluster = node_with_logins(name);
    let mut command = python_in_directory(&python);
    command.args(["transactions.py", "--starling", &cluster.address(0).to_string()]);
    command.args(["--cassandra", &cluster.address(1).to_string(), "--start-cassandra"]).arg(Path::new(&jars));
    assert!(command.status().unwrap().success(), "the answers differ; the report is above");
}

/// Runs `round_trip.py` between two new nodes, or from Cassandra if its jars are given.
fn make_round_trips(name: &str, schemas: u32, jars: Option<&OsStr>) {
    let Some(python) = installed(name, "TEST_GENERATOR_PYTHON") else { return };
    let mut clusters = ["source", "target"].map(|side| Cluster::with_long_timeouts(&format!("{name}-{side}")));
    for cluster in &mut clusters[usize::from(jars.is_some())..] {
        let mut node = cluster.prepare(&[]);
        node.set_environment("STARLING_AUTO_SNAPSHOT", "false");
        cluster.add_prepared(node);
    }
    let [source, target] = [0, 1].map(|side| clusters[side].address(0).to_string());
    let mut command = python_in_directory(&python);
    command.args(["round_trip.py", "--source", &source, "--target", &target, "--schemas", &schemas.to_string()]);
    command.arg("--binary").arg(program()).env("TMPDIR", clusters[0].folder());
    if let Some(jars) = jars {
        command.args(["--from-cassandra", "--start-cassandra"]).arg(jars);
    }
    assert!(command.status().unwrap().success(), "a tool has changed data without saying so; the report is above");
}

#[test]
fn round_trips_bring_generated_tables_back() {
    make_round_trips("trips", if std::env::var_os("STARLING_FULL_TESTS").is_some() { 2_000 } else { 30 }, None);
}

#[test]
fn generated_tables_are_migrated_from_cassandra() {
    let Some(jars) = installed_for_soak("trips-cassandra", "TEST_CASSANDRA") else { return };
    make_round_trips("trips-cassandra", 2_000, Some(&jars));
}
