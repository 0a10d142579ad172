//! Every client logs in: with a role's password, and with a certificate that belongs to a role.

use std::fs;
use std::path::Path;
use std::process::Command;

use starling_driver::{Credentials, QueryOptions, Session, SessionOptions, TlsOptions};

use super::encrypted::EncryptedCluster;
use super::run::{Client, Way, in_way, steps};
use super::{gocql, java, nodejs, python, rust};
use crate::harness::process;
use crate::harness::{installed, program};

/// With these settings, clients may have a certificate; without one they log in with a password.
const SETTINGS: &str = "  optional: true\nauthenticator: MutualTlsWithPasswordFallbackAuthenticator\nauth_superuser_password: of a superuser\n";
const USER: &str = "application";
const PASSWORD: &str = "p:ss \u{e9}'\"";
/// What is tried after the login.
const STEPS: &str = "schema/";

fn start(name: &str) -> EncryptedCluster {
    let encrypted = EncryptedCluster::start_with(name, SETTINGS);
    run_as_superuser(
        &encrypted,
        &format!(
            "CREATE ROLE {USER} WITH PASSWORD = '{}' AND LOGIN = true; GRANT ALL ON ALL KEYSPACES TO {USER}; \
             ADD IDENTITY 'CN=a client' TO ROLE '{USER}';",
            PASSWORD.replace('\'', "''")
        ),
    );
    encrypted
}

/// Runs statements with Starling's own shell.
fn run_as_superuser(encrypted: &EncryptedCluster, statements: &str) {
    let mut shell = Command::new(program());
    shell
        .args(["shell", &encrypted.cluster.contact_points()[0], "-u", "cassandra", "-e", statements, "--tls-authority"])
        .arg(&encrypted.authority)
        .env("STARLING_PASSWORD", "of a superuser");
    let ended = process::run(shell, encrypted.cluster.folder(), "shell");
    assert!(ended.success, "{}{}", ended.stdout, ended.stderr);
}

/// The steps after a login with a password, and, if the client's runner `has_tls`, after one with a certificate.
fn logs_in(client: &Client, way: Way, has_tls: bool) {
    let name = format!("{}-login", client.name);
    let Some(value) = installed(&name, client.variable) else {
        return;
    };
    let encrypted = start(&name);
    let cluster = &encrypted.cluster;
    let mut command = (client.command)(&value);
    command.env("TEST_USERNAME", USER).env("TEST_PASSWORD", PASSWORD);
    if has_tls {
        encrypted.encrypt(&mut command);
    }
    steps(client, command, cluster, way, STEPS);
    if has_tls {
        run_as_superuser(
            &encrypted,
            &format!("DROP KEYSPACE v{0}_{1}; DROP KEYSPACE v{0}_{1}_one; DROP KEYSPACE v{0}_{1}_two", way.0, way.1),
        );
        let mut command = (client.command)(&value);
        encrypted.identify(&mut command);
        steps(client, command, cluster, way, STEPS);
    }
}

#[test]
fn the_python_driver_logs_in() {
    logs_in(&python::CASSANDRA, (5, "none"), true);
}

#[test]
fn the_java_driver_logs_in() {
    logs_in(&java::JAVA, (5, "none"), true);
}

#[test]
fn the_nodejs_driver_logs_in() {
    logs_in(&nodejs::NODEJS, (4, "none"), true);
}

#[test]
fn the_go_driver_logs_in() {
    logs_in(&gocql::GOCQL, (5, "none"), true);
}

#[test]
fn the_scylla_driver_logs_in() {
    logs_in(&rust::SCYLLA, (4, "none"), false);
}

#[test]
fn the_cdrs_driver_logs_in() {
    logs_in(&rust::CDRS, (5, "none"), false);
}

/// Its runner only logs in there, and prints the roles that it sees.
#[test]
fn the_cdrs_driver_logs_in_over_tls() {
    let name = "cdrs-tokio-tls";
    let Some(program) = installed(name, rust::CDRS.variable) else {
        return;
    };
    let encrypted = start(name);
    let print_roles = |settle: &dyn Fn(&mut Command)| {
        let mut command = in_way(&rust::CDRS, (rust::CDRS.command)(&program), &encrypted.cluster, (4, "none"), "");
        settle(&mut command);
        process::run(command, encrypted.cluster.folder(), "roles")
    };
    let with_password = print_roles(&|command| {
        encrypted.encrypt(command);
        command.env("TEST_USERNAME", USER).env("TEST_PASSWORD", PASSWORD);
    });
    let with_certificate = print_roles(&|command| encrypted.identify(command));
    for ended in [with_password, with_certificate] {
        assert_eq!(ended.stdout.trim(), USER, "{}", ended.stderr);
    }
}

/// Starling's own driver.
#[tokio::test]
async fn the_starling_driver_logs_in() {
    let encrypted = start("starling-login");
    let trust = TlsOptions::new(&encrypted.authority).unwrap();
    let identity =
        TlsOptions::with_certificate(&encrypted.authority, &encrypted.certificate, &encrypted.private_key).unwrap();
    let credentials = Some(Credentials::new(USER, PASSWORD));
    for (tls, credentials) in [(trust, credentials), (identity, None)] {
        let options = SessionOptions { tls: Some(tls), credentials, ..SessionOptions::default() };
        let session = Session::connect(encrypted.cluster.contact_points(), options).await.unwrap();
        let roles = session.query("LIST ROLES", &[], &QueryOptions::default()).await.unwrap();
        assert_eq!(roles.first().unwrap().get::<String>("role").unwrap(), USER);
    }
}

#[test]
fn cqlsh_logs_in() {
    let name = "cqlsh-login";
    let Some(cqlsh) = installed(name, "TEST_CLIENTS_CQLSH") else {
        return;
    };
    let encrypted = start(name);
    let folder = encrypted.cluster.folder();
    let run = |settings: &str, arguments: &[&str]| {
        let cqlshrc = folder.join("cqlshrc");
        let authority = encrypted.authority.display();
        fs::write(&cqlshrc, format!("[ssl]\ncertfile = {authority}\nvalidate = true\n{settings}")).unwrap();
        ask_who(&cqlsh, folder, &encrypted.cluster.contact_points()[0], arguments)
    };
    let ended = run("", &["-u", USER, "-p", PASSWORD]);
    assert!(ended.stdout.contains(USER), "{}{}", ended.stdout, ended.stderr);
    let ended = run("", &["-u", USER, "-p", "wrong"]);
    assert!(!ended.success && ended.stderr.contains("incorrect"), "{}", ended.stderr);
    let (certificate, key) = (encrypted.certificate.display(), encrypted.private_key.display());
    let ended = run(&format!("usercert = {certificate}\nuserkey = {key}\n"), &[]);
    assert!(ended.stdout.contains(USER), "{}{}", ended.stdout, ended.stderr);
}

fn ask_who(cqlsh: &std::ffi::OsStr, folder: &Path, node: &str, arguments: &[&str]) -> process::Ended {
    let mut command = Command::new(cqlsh);
    command.arg(node).args(["--ssl", "--no-color", "-e", "LIST ROLES"]).arg("--cqlshrc").arg(folder.join("cqlshrc"));
    command.args(arguments).env("HOME", folder).env("PYTHONWARNINGS", "ignore");
    process::run(command, folder, "cqlsh")
}

#[test]
fn an_exporter_with_a_certificate_needs_to_see_masked_keys() {
    let encrypted = start("logins-masked");
    run_as_superuser(
        &encrypted,
        &format!(
            "CREATE KEYSPACE k WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 3}}; \
         CREATE TABLE k.t (k int MASKED WITH mask_default() PRIMARY KEY) WITH cdc = {{'shards': 1}}; \
         CONSISTENCY ALL; INSERT INTO k.t (k) VALUES (7); REVOKE UNMASK ON ALL KEYSPACES FROM {USER};"
        ),
    );
    let export = || {
        let mut exporter = Command::new(program());
        exporter.args(["stream", "k.t", &encrypted.cluster.contact_points()[0], "--until", "now"]);
        exporter.arg("--tls-authority").arg(&encrypted.authority).arg("--tls-certificate").arg(&encrypted.certificate);
        exporter.arg("--tls-private-key").arg(&encrypted.private_key);
        process::run(exporter, encrypted.cluster.folder(), "exporter")
    };
    let refused = export();
    assert!(!refused.success && refused.stderr.contains("needs the permission UNMASK"), "{}", refused.stderr);
    run_as_superuser(&encrypted, &format!("GRANT UNMASK ON k.t TO {USER};"));
    assert!(export().stdout.contains(r#""after":{"k":7}"#));
}
