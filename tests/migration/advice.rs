//! Follows the advice of a migration that cannot run.

use super::{Migration, SUPERUSER, node_with_logins};
use crate::harness::wait_until;
use crate::operators::Client;

#[test]
fn a_migration_runs_after_its_advice_and_the_target_loses_no_index() {
    let source = node_with_logins("migration-advice-source");
    let migration =
        Migration::between(source.address(0), Client::connect(source.address(0), SUPERUSER), "migration-advice");
    for (client, table) in [(&migration.source, "copied"), (&migration.target, "present")] {
        client.run("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
        client.run(&format!("CREATE TABLE shop.{table} (k int PRIMARY KEY, v int)"));
        client.run(&format!("CREATE INDEX by_v ON shop.{table} (v)"));
        client.run(&format!("INSERT INTO shop.{table} (k, v) VALUES (1, 2)"));
    }
    let identity = "ADD IDENTITY 'spiffe://shop/app' TO ROLE app";
    migration.source.run("CREATE ROLE app WITH LOGIN = true");
    migration.source.run(identity);

    assert!(migration.run(&[], 2).contains("Drop that index, and create it again under another name"));
    migration.target.run("DROP INDEX shop.by_v");
    migration.target.run("CREATE INDEX another ON shop.present (v)");
    assert!(migration.run(&[], 0).contains("identities of app: use ADD IDENTITY"));
    migration.target.run(identity);
    assert_eq!(migration.target.lines("SELECT role FROM system_auth.identity_to_role"), ["app"]);
    for table in ["copied", "present"] {
        assert_eq!(migration.target.lines(&format!("SELECT k FROM shop.{table} WHERE v = 2")), ["1"]);
    }
}

#[test]
fn a_migration_runs_once_the_refused_objects_are_created_by_hand() {
    let source = node_with_logins("migration-by-hand-source");
    let migration =
        Migration::between(source.address(0), Client::connect(source.address(0), SUPERUSER), "migration-by-hand");
    let objects = [
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TYPE shop.size (cm int)",
        "CREATE TABLE shop.t (k int PRIMARY KEY, v int, s size)",
        "CREATE INDEX by_v ON shop.t (v)",
        "CREATE MATERIALIZED VIEW shop.copy AS SELECT * FROM shop.t WHERE k IS NOT NULL PRIMARY KEY (k)",
    ];
    objects.into_iter().for_each(|statement| _ = migration.source.run(statement));
    migration.source.run("INSERT INTO shop.t (k, v, s) VALUES (1, 2, {cm: 3})");
    migration.target.run("CREATE ROLE owner WITH LOGIN = true AND SUPERUSER = true AND PASSWORD = 'owner-password'");
    let owner = Client::connect(migration.cluster.address(0), Some(("owner", "owner-password")));
    owner.run("ALTER ROLE cassandra WITH SUPERUSER = false");
    owner.run("GRANT SELECT, MODIFY ON ALL KEYSPACES TO cassandra");

    for (statement, noun) in objects.into_iter().zip(["keyspace", "type", "table", "index", "view"]) {
        assert!(migration.run(&["--no-roles"], 2).contains(&format!("the {noun} yourself")));
        owner.run(statement);
    }
    migration.run(&["--no-roles"], 0);
    assert_eq!(owner.lines("SELECT s.cm FROM shop.t WHERE v = 2"), ["3"]);
    wait_until("the view has the row", || {
        owner
            .runtime
            .block_on(owner.session.cql("SELECT k FROM shop.copy", ()).run())
            .is_ok_and(|found| found.rows().len() == 1)
    });
}

#[test]
fn a_transactional_table_gets_its_mode_after_the_copy() {
    let source = node_with_logins("migration-mode-source");
    let migration =
        Migration::between(source.address(0), Client::connect(source.address(0), SUPERUSER), "migration-mode");
    for client in [&migration.source, &migration.target] {
        client.run("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
        client.run("CREATE TABLE shop.t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'");
    }
    migration.source.run("INSERT INTO shop.t (k, v) VALUES (1, 2)");
    assert!(migration.run(&[], 2).contains("Create it without that option"));
    migration.target.run("DROP TABLE shop.t");
    assert!(migration.run(&[], 0).contains("set it with ALTER TABLE after the last copy"));
    migration.target.run("ALTER TABLE shop.t WITH transactional_mode = 'full'");
    assert_eq!(migration.target.lines("SELECT v FROM shop.t WHERE k = 1"), ["2"]);
}
