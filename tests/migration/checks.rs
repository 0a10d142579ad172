//! The checks around a copy: before it starts, and by `--verify`.

use std::process::Command;

use super::{Migration, SUPERUSER, node_with_logins};
use crate::harness::certificates::{Authority, For};
use crate::harness::{Cluster, program, wait_until};
use crate::operators::{Client, settings_file};

#[test]
fn a_dry_run_finds_all_that_would_stop_the_migration() {
    let mut source = Cluster::new("migration-obstacles-source");
    let settings = "authenticator: PasswordAuthenticator\nauth_superuser_password: cassandra\ndatacenter: old\n";
    source.add(&["--config", &settings_file(&source, settings)]);
    let migration =
        Migration::between(source.address(0), Client::connect(source.address(0), SUPERUSER), "migration-obstacles");
    let create = |keyspace: &str| {
        format!(
            "CREATE KEYSPACE {keyspace} WITH replication = {{'class': 'NetworkTopologyStrategy', 'replication_factor': 1}}"
        )
    };
    for statement in [
        &create("shop"),
        &create("crm"),
        "CREATE TABLE shop.t (k int PRIMARY KEY, v int)",
        "CREATE TABLE crm.t (k int, c int, v int, PRIMARY KEY (k, c))",
        "CREATE INDEX by_v ON crm.t (v)",
        "CREATE ROLE local WITH LOGIN = true AND PASSWORD = 'local secret' AND ACCESS TO DATACENTERS {'old'}",
        "GRANT SELECT ON shop.t TO local",
    ] {
        migration.source.run(statement);
    }
    migration.target.run(&create("crm"));
    migration.target.run("CREATE TABLE crm.t (k int, c int, v int STATIC, PRIMARY KEY (k, c))");
    migration.target.run("CREATE INDEX by_v ON crm.t (c)");
    let state_file = migration.cluster.folder().join("starling-migrate.resume");
    std::fs::write(&state_file, r#"["another migration", {}]"#).unwrap();
    for (flags, exit_code) in [(&["--dry-run"][..], 1), (&[], 2)] {
        let printed = migration.run(flags, exit_code);
        let obstacles: Vec<&str> =
            printed.split_once("cannot run:").unwrap().1.lines().filter(|line| line.starts_with("- ")).collect();
        let expected = [
            "- index crm.by_v: ",
            "- the table crm.t has other columns",
            "- starling-migrate.resume records",
            "- keyspace shop: ",
            "- role local: ",
        ];
        assert!(
            obstacles.len() == expected.len()
                && obstacles.iter().zip(expected).all(|(line, start)| line.starts_with(start)),
            "{printed}"
        );
    }
    std::fs::remove_file(state_file).unwrap();
    migration.target.run("DROP TABLE crm.t");
    migration.run(&["--dry-run", "--replication-factor", "1", "--no-roles"], 0);
    assert!(
        migration.target.lines("SELECT * FROM system_schema.tables WHERE keyspace_name IN ('shop', 'crm')").is_empty()
    );
    assert_eq!(migration.target.lines("LIST ROLES").len(), 1);
    migration.target.run("CREATE ROLE local");
    migration.run(&["--replication-factor", "1"], 0);
    migration.target.run("CREATE ROLE reader WITH LOGIN = true AND PASSWORD = 'cassandra'");
    let mut command = Command::new(program());
    // The last argument is the role on the target.
    command.args(migration.command(&[]).get_args().take(8)).args(["reader", "--dry-run", "--no-roles"]);
    let output =
        command.env("STARLING_FROM_PASSWORD", "cassandra").env("STARLING_PASSWORD", "cassandra").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("- the table shop.t cannot be written"), "{output:?}");
}

#[test]
fn verify_compares_the_lengths_of_ttls() {
    let source = node_with_logins("migration-ttl-source");
    let migration = Migration::from(source.address(0), "migration-ttl", 100);
    migration.run(&[], 0);
    let update = |ttl_s: u32| {
        format!("UPDATE shop.events USING TTL {ttl_s} SET body = 'event 1' WHERE device = 0 AND number = 1")
    };
    migration.target.run(&update(3_600));
    assert!(migration.run(&["--verify", "shop.events"], 1).contains("the partition device = 0 differs"));
    for client in [&migration.source, &migration.target] {
        client.run(&update(7_200));
    }
    assert!(migration.run(&["--verify", "shop.events"], 0).contains("1 row with equal values but other write times"));
}

#[test]
fn a_login_by_certificate_cannot_copy_masked_values_and_a_nameless_certificate_needs_a_flag() {
    let mut source = Cluster::new("migration-certificate-source");
    let directory = source.folder().to_owned();
    let file = |name: &str| directory.join(name);
    let [authority, _stranger] = ["ca.crt", "other.crt"].map(|name| Authority::new(&file(name)));
    authority.issue("a node", &[], For::Node, &file("node.crt"), &file("node.key"));
    authority.issue("app", &[], For::Client, &file("app.crt"), &file("app.key"));
    let settings = format!(
        "authenticator: MutualTlsWithPasswordFallbackAuthenticator\nauth_superuser_password: cassandra\nclient_encryption_options: \
         {{enabled: true, optional: true, certificate: {:?}, private_key: {:?}, authority: {:?}}}",
        file("node.crt"),
        file("node.key"),
        file("ca.crt"),
    );
    source.add(&["--config", &settings_file(&source, &settings)]);
    let migration = Migration::from(source.address(0), "migration-certificate", 0);
    migration.source.run("ADD IDENTITY 'CN=app' TO ROLE 'Shop App'");
    let run = |flags: &str| {
        let mut command = Command::new(program());
        command.args([
            "migrate",
            "--from",
            &source.address(0).to_string(),
            "--to",
            &migration.cluster.address(0).to_string(),
        ]);
        command
            .args("-u cassandra --no-roles --from-tls-certificate app.crt --from-tls-private-key app.key".split(' '));
        let output = command
            .args(flags.split(' '))
            .env("STARLING_PASSWORD", "cassandra")
            .current_dir(&directory)
            .output()
            .unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    let trusting = "--from-tls-authority ca.crt --from-tls-any-name";
    for (flags, expected) in [
        ("--from-tls-authority ca.crt", "--from-tls-any-name for certificates without a subjectAltName"),
        ("--from-tls-authority other.crt --from-tls-any-name", "UnknownIssuer"),
        (trusting, "needs the UNMASK permission"),
    ] {
        let (code, printed) = run(flags);
        assert!(code == Some(2) && printed.contains(expected), "{flags}: {printed}");
    }
    migration.source.run("GRANT UNMASK ON KEYSPACE shop TO readers");
    assert_eq!(run(trusting), (Some(0), String::new()));
    assert!(migration.target.lines("SELECT card FROM shop.everything").contains(&"1234567812345678".to_owned()));
}

#[test]
fn a_row_with_not_null_columns_outlives_its_values_as_on_the_source() {
    let source = node_with_logins("migration-required-source");
    let migration = Migration::from(source.address(0), "migration-required", 0);
    migration
        .source
        .run("CREATE TABLE shop.t (k int, c int, s int STATIC NOT NULL, v int NOT NULL, PRIMARY KEY (k, c))");
    migration.source.run("INSERT INTO shop.t (k, c, s, v) VALUES (1, 1, 1, 1)");
    migration.run(&["shop.t"], 0);
    migration.target.run("UPDATE shop.t USING TTL 1 SET v = 2 WHERE k = 1 AND c = 1");
    wait_until("the value has expired", || migration.target.lines("SELECT c, v FROM shop.t") == ["1 | null"]);
}
