//! Follows the advice of a migration that cannot run.

use super::{Migration, SUPERUSER, node_with_logins};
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
