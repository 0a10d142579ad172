//! `starling migrate`, from another Starling cluster and, in `make soak`, from real Cassandra nodes.

mod advice;
mod cassandra;
mod checks;

use std::net::Ipv4Addr;
use std::process::{Command, Output};

use starling_driver::{Batch, BatchKind, QueryOptions, Value};

use crate::harness::{Cluster, STREAMING_GUARD, process, program, wait_at_most};
use crate::operators::{Client, settings_file};

/// The role and password that Cassandra starts with.
const SUPERUSER: Option<(&str, &str)> = Some(("cassandra", "cassandra"));
const ROWS_PER_DEVICE: i32 = 100;
const FIRST_ROW: &str = "id = 1 AND \"Part\" = 'é' AND position = 50554d6e-29bb-11e5-b345-feff819cdc9f";

fn node_with_logins(name: &str) -> Cluster {
    let mut cluster = Cluster::with_long_timeouts(name);
    let settings =
        settings_file(&cluster, "authenticator: PasswordAuthenticator\nauth_superuser_password: cassandra\n");
    cluster.add(&["--config", &settings]);
    cluster
}

struct Migration {
    source_address: Ipv4Addr,
    source: Client,
    cluster: Cluster,
    target: Client,
}

impl Migration {
    /// Fills the source with `schema.cql` and this many rows of events, and starts an empty target.
    fn from(source_address: Ipv4Addr, name: &str, events: i32) -> Migration {
        let source = Client::connect(source_address, SUPERUSER);
        include_str!("schema.cql").split_terminator(";\n").for_each(|statement| drop(source.run(statement)));
        source.runtime.block_on(async {
            let insert = "INSERT INTO shop.events (device, number, body, tags) VALUES (?, ?, ?, ?) USING TTL ?";
            let insert = source.session.prepare(insert).await.unwrap();
            for device in 0..events / ROWS_PER_DEVICE {
                let mut batch = Batch::new(BatchKind::Unlogged);
                for number in 0..ROWS_PER_DEVICE {
                    let (body, tags) =
                        (Value::Text(format!("event {number}")), Value::Set(vec![Value::Int(number % 7)]));
                    let ttl = Value::Int(number % 2 * 86_400);
                    batch.push_prepared(&insert, &[Value::Int(device), Value::Int(number), body, tags, ttl]);
                }
                source.session.batch(&batch, &QueryOptions::default()).await.unwrap();
            }
        });
        Migration::between(source_address, source, name)
    }

    /// Starts an empty target for a source.
    fn between(source_address: Ipv4Addr, source: Client, name: &str) -> Migration {
        let cluster = node_with_logins(name);
        Migration { source_address, source, target: Client::connect(cluster.address(0), SUPERUSER), cluster }
    }

    fn command(&self, flags: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.args([
            "migrate",
            "--from",
            &self.source_address.to_string(),
            "--to",
            &self.cluster.address(0).to_string(),
        ]);
        command.args(["--from-username", "cassandra", "--username", "cassandra"]).args(flags);
        command
            .env("STARLING_FROM_PASSWORD", "cassandra")
            .env("STARLING_PASSWORD", "cassandra")
            .current_dir(self.cluster.folder());
        command
    }

    /// Returns what the command has printed.
    fn run(&self, flags: &[&str], exit_code: i32) -> String {
        let Output { status, stdout, stderr } = self.command(flags).output().unwrap();
        let printed = String::from_utf8([stdout, stderr].concat()).unwrap();
        println!("$ starling migrate {}\n{printed}", flags.join(" "));
        assert_eq!(status.code(), Some(exit_code), "{printed}");
        printed
    }

    /// Starts the copy, and kills it when it has recorded some events.
    fn interrupt(&self, flags: &[&str]) {
        let _killed_at_the_end = process::start(self.command(flags), self.cluster.folder(), "interrupted");
        wait_at_most(STREAMING_GUARD, "some events are recorded as copied", || {
            let recorded =
                std::fs::read_to_string(self.cluster.folder().join("starling-migrate.resume")).unwrap_or_default();
            serde_json::from_str(&recorded)
                .is_ok_and(|state: serde_json::Value| state[1]["shop.events"]["rows"].as_u64() > Some(0))
        });
    }

    /// Compares the write times, the TTLs, the schema and the roles.
    fn check_details(&self) {
        let times = "writetime(an_int), writetime(a_text), writetime(a_list), writetime(a_set), writetime(a_map), writetime(home)";
        for query in [
            &format!("SELECT a_list, home, card, {times} FROM shop.everything WHERE {FIRST_ROW}"),
            "SELECT * FROM shop.visits",
            "SELECT id FROM shop.everything WHERE an_int = 7",
            "SELECT comment FROM system_schema.tables WHERE keyspace_name = 'shop'",
            "SELECT dcs FROM system_auth.network_permissions WHERE role = 'roles/Shop App'",
            "LIST ALL PERMISSIONS OF 'Shop App'",
        ] {
            assert_eq!(self.target.lines(query), self.source.lines(query), "{query}");
        }
        let ttl: i32 = self.target.lines(&format!("SELECT ttl(a_text) FROM shop.everything WHERE {FIRST_ROW}"))[0]
            .parse()
            .unwrap();
        assert!((90_000..=100_000).contains(&ttl), "{ttl}");
        let application = Client::connect(self.cluster.address(0), Some(("Shop App", "app secret")));
        assert_eq!(
            application.lines(&format!("SELECT card FROM shop.everything WHERE {FIRST_ROW}")),
            ["************5678"]
        );
    }

    fn check_that_one_changed_row_is_found(&self, events: i32) {
        assert!(self.run(&["--verify"], 0).contains(&format!("shop.events: {events} rows on the source, equal")));
        self.target.run("UPDATE shop.events SET body = 'changed' WHERE device = 3 AND number = 50");
        let printed = self.run(&["--verify"], 1);
        assert!(printed.contains("shop.events: the partition device = 3 differs"), "{printed}");
        assert!(printed.ends_with("The clusters differ in 1 partition.\n"), "{printed}");
    }
}

#[test]
fn another_starling_is_copied_and_copied_again_beside_an_application() {
    let source = node_with_logins("migration-source");
    let migration = Migration::from(source.address(0), "migration-target", 2_000);
    let plan = migration.run(&["--dry-run"], 0);
    assert!(plan.starts_with("To copy: 1 keyspace, 4 tables, 1 type, 2 indexes and 2 roles."), "{plan}");
    assert!(migration.target.lines("SELECT * FROM system_schema.tables WHERE keyspace_name = 'shop'").is_empty());
    assert!(migration.run(&["shops"], 2).contains("the source has no keyspace or table shops"));

    // The application writes to both clusters before the data is copied.
    migration.run(&["--schema-only"], 0);
    let write_to_both = |statement: &str| [&migration.source, &migration.target].map(|client| client.run(statement));
    write_to_both(&format!(
        "UPDATE shop.everything USING TIMESTAMP 3000000 SET a_list = a_list + [5] WHERE {FIRST_ROW}"
    ));
    write_to_both("UPDATE shop.visits SET hits = hits + 1 WHERE page = 'home' AND day = 1");
    migration.run(&[], 0);
    migration.check_details();

    // Writes that have reached only the target are newer than the copy, and stay.
    migration.target.run("DELETE FROM shop.members WHERE club = 'chess' AND name = 'ada'");
    migration.target.run("INSERT INTO shop.members (club, name) VALUES ('go', 'bob')");
    migration.run(&[], 0);
    migration.check_details();
    let printed = migration.run(&["--verify", "shop.members"], 1);
    assert!(
        printed.contains("club = 'chess' is missing on the target")
            && printed.contains("club = 'go' is only on the target")
    );
    write_to_both("TRUNCATE shop.members");
    migration.check_that_one_changed_row_is_found(2_000);
}

#[test]
fn awkward_tables_keep_their_bytes_and_a_refused_row_is_named() {
    let source = node_with_logins("migration-awkward-source");
    let migration = Migration::from(source.address(0), "migration-awkward", 0);
    for statement in [
        "CREATE TABLE shop.compact (k int PRIMARY KEY, v int) WITH COMPACT STORAGE",
        "INSERT INTO shop.compact (k, v) VALUES (1, 2)",
        "CREATE TABLE shop.pairs (k frozen<tuple<int, int>>, c decimal, v blob, d decimal, PRIMARY KEY (k, c))",
        "INSERT INTO shop.pairs (k, c, d) VALUES ((1), 12.50, 12.50)",
        "INSERT INTO shop.pairs (k, c) VALUES ((1, null), 1)",
        "CREATE TYPE shop.\"date\" (day int)",
        "CREATE TABLE shop.dated (k date PRIMARY KEY, open \"date\", closed list<frozen<\"date\">>)",
        "INSERT INTO shop.dated (k, open, closed) VALUES ('2024-02-01', {day: 1}, [{day: 2}])",
        "CREATE TABLE shop.limited (k int, c text, v int, PRIMARY KEY (k, c))",
        "INSERT INTO shop.limited (k, c, v) VALUES (1, 'large', 500)",
        "INSERT INTO shop.limited (k, c, v) VALUES (1, 'small', 5)",
    ] {
        migration.source.run(statement);
    }
    for row in 0..17 {
        let insert = format!("INSERT INTO shop.pairs (k, c, v) VALUES ((2, 2), {row}, ?)");
        let large = [Value::from(vec![7; 1 << 20])];
        let (source, options) = (&migration.source, QueryOptions::default());
        source.runtime.block_on(source.session.query(&insert, &large, &options)).unwrap();
    }
    migration.run(&["--schema-only"], 0);
    migration.target.run("ALTER TABLE shop.limited ALTER v CHECK v < 100");
    assert!(migration.run(&[], 1).contains("The target has refused 1 row: see starling-migrate.refused"));
    let refused = std::fs::read_to_string(migration.cluster.folder().join("starling-migrate.refused")).unwrap();
    assert!(refused.starts_with("shop.limited: the row k = 1 AND c = 'large' is refused"), "{refused}");
    assert_eq!(migration.target.lines("SELECT v FROM shop.limited"), ["5"]);
    for query in ["SELECT token(k), c, d FROM shop.pairs", "SELECT k, v, writetime(v) FROM shop.compact"] {
        assert_eq!(migration.target.lines(query), migration.source.lines(query), "{query}");
    }
    migration.run(&["--verify", "shop.pairs", "shop.compact", "shop.dated"], 0);
    let only_list = "id = 4 AND \"Part\" = 'only a list'";
    let position = &migration.target.lines(&format!("SELECT position FROM shop.everything WHERE {only_list}"))[0];
    migration.target.run(&format!("DELETE a_list FROM shop.everything WHERE {only_list} AND position = {position}"));
    assert_eq!(migration.target.lines(&format!("SELECT id FROM shop.everything WHERE {only_list}")), ["4"]);
    migration.target.run("UPDATE shop.pairs SET d = 12.5 WHERE k = (1) AND c = 12.5");
    migration.run(&["--verify", "shop.pairs"], 1);
}

#[test]
fn a_role_that_sees_masked_values_is_refused() {
    let source = node_with_logins("migration-masked-source");
    let migration = Migration::from(source.address(0), "migration-masked", 0);
    let mut command = Command::new(program());
    command.args([
        "migrate",
        "--from",
        &source.address(0).to_string(),
        "--to",
        &migration.cluster.address(0).to_string(),
    ]);
    command.args(["--from-username", "Shop App", "-u", "cassandra", "--no-roles"]).current_dir(source.folder());
    let output =
        command.env("STARLING_FROM_PASSWORD", "app secret").env("STARLING_PASSWORD", "cassandra").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("needs the UNMASK permission"), "{output:?}");
}
