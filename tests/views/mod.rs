//! Materialized views with real processes: the build, the tools that write to a table, the sweep and the checks.

mod masks;
mod moving_rows;

use std::process::Command;

use serde_json::Value as Json;

use crate::harness::{Cluster, admin_ok, admin_refused, process, program, wait_until};
use crate::operators::{Client, settings_file};

const USERS: &str = "CREATE TABLE shop.users (id int PRIMARY KEY, email text, name text)";
const BY_EMAIL: &str = "CREATE MATERIALIZED VIEW shop.by_email AS SELECT * FROM shop.users WHERE email IS NOT NULL AND id IS NOT NULL PRIMARY KEY (email, id)";

/// A cluster with the table `shop.users`, which has a replica on each node.
struct Shop {
    cluster: Cluster,
    client: Client,
}

impl Shop {
    fn start(name: &str, nodes: usize, settings: &str) -> Shop {
        let mut cluster = Cluster::new(name);
        let settings = settings_file(&cluster, settings);
        (0..nodes).for_each(|_| _ = cluster.add(&["--config", &settings]));
        let client = Client::of(&cluster);
        client.run(&format!(
            "CREATE KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {nodes}}}"
        ));
        client.run(USERS);
        Shop { cluster, client }
    }

    fn insert(&self, ids: std::ops::Range<i32>, domain: &str) {
        for ids in Vec::from_iter(ids).chunks(200) {
            let insert =
                |id| format!("INSERT INTO shop.users (id, email, name) VALUES ({id}, '{id}@{domain}', 'user {id}');");
            self.client
                .run(&format!("BEGIN UNLOGGED BATCH {} APPLY BATCH", ids.iter().map(insert).collect::<String>()));
        }
    }

    fn admin(&self, words: &str) -> String {
        admin_ok(self.cluster.address(0), &words.split(' ').collect::<Vec<_>>())
    }

    /// The row of `starling admin viewbuildstatus` for a keyspace's view.
    fn status(&self, keyspace: &str) -> Json {
        serde_json::from_str::<Json>(&self.admin(&format!("viewbuildstatus {keyspace} by_email --format json")))
            .unwrap()["rows"][0]
            .take()
    }

    fn wait_until_built(&self, keyspace: &str) {
        let built = format!("SELECT view_name FROM system.built_views WHERE keyspace_name = '{keyspace}'");
        wait_until("the view is built", || self.client.lines(&built) == ["by_email"]);
    }

    fn try_rows(&self, table: &str) -> Result<Vec<(i32, Option<String>)>, String> {
        let query = format!("SELECT id, email FROM {table}");
        let mut rows: Vec<(i32, Option<String>)> = self
            .client
            .runtime
            .block_on(self.client.session.cql(&query, ()).all())
            .map_err(|error| error.to_string())?;
        rows.retain(|(_, email)| email.is_some());
        rows.sort_unstable();
        Ok(rows)
    }

    /// Checks that a keyspace's view has the rows of its table, and that there are so many.
    fn assert_view_has(&self, keyspace: &str, count: usize) {
        let rows = self.try_rows(&format!("{keyspace}.users")).unwrap();
        assert!(self.try_rows(&format!("{keyspace}.by_email")).unwrap() == rows, "the view differs from its table");
        assert_eq!(rows.len(), count);
    }

    /// Runs the binary with these arguments, followed by the address of the first node.
    fn run_tool(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(program());
        command.args(arguments).arg(self.cluster.address(0).to_string());
        command.current_dir(self.cluster.folder()).env("HOME", self.cluster.folder());
        let ended = process::run(command, self.cluster.folder(), "tool");
        assert!(ended.success, "{}{}", ended.stdout, ended.stderr);
        ended.stdout
    }
}

#[test]
fn a_build_resumes_after_a_restart_and_its_view_is_refused_until_it_ends() {
    let mut shop = Shop::start("views-build", 1, "anti_entropy_throttle: 64KiB\n");
    shop.insert(0..12_000, "example.org");
    shop.client.run(BY_EMAIL);
    let percent = |shop: &Shop| shop.status("shop")["build_percent"].as_u64().unwrap();
    wait_until("the build has advanced", || percent(&shop) >= 15);
    match shop.try_rows("shop.by_email") {
        Err(error) => assert!(error.contains("still being built"), "{error}"),
        Ok(rows) => assert_eq!(rows.len(), 12_000),
    }
    assert!(shop.cluster.node(0).stop().success());
    shop.cluster.node(0).start();
    shop.client = Client::of(&shop.cluster);
    let mut resumed = 0;
    wait_until("the build goes on", || {
        resumed = percent(&shop);
        resumed > 0
    });
    assert!(resumed >= 15, "the build has begun again");
    shop.admin("setstreamthroughput 512");
    shop.wait_until_built("shop");
    shop.assert_view_has("shop", 12_000);
}

#[test]
fn copy_migrate_and_restore_keep_a_view() {
    let shop = Shop::start("views-tools", 1, "");
    shop.client.run(BY_EMAIL);
    shop.wait_until_built("shop");
    std::fs::write(
        shop.cluster.folder().join("users.csv"),
        "id,email,name\n1,ada@example.org,Ada\n2,,Bob\n3,eve@example.org,Eve\n",
    )
    .unwrap();
    shop.run_tool(&["shell", "-e", "COPY shop.users FROM 'users.csv' WITH HEADER = true"]);
    shop.assert_view_has("shop", 2);
    shop.run_tool(&["shell", "-e", "COPY shop.by_email TO 'view.csv'"]);
    assert_eq!(std::fs::read_to_string(shop.cluster.folder().join("view.csv")).unwrap().lines().count(), 2);

    shop.admin("snapshot --name before");
    shop.client.run("TRUNCATE shop.users");
    shop.assert_view_has("shop", 0);
    shop.admin("restore before shop.users --into rescue");
    shop.wait_until_built("rescue");
    shop.assert_view_has("rescue", 2);

    let target = Shop::start("views-target", 1, "");
    target.run_tool(&["migrate", "rescue", "--from", &shop.cluster.address(0).to_string(), "--to"]);
    target.wait_until_built("rescue");
    target.assert_view_has("rescue", 2);
    let metadata = target.client.runtime.block_on(target.client.session.keyspace_metadata("rescue")).unwrap().unwrap();
    let view = &metadata.views["by_email"];
    assert_eq!((metadata.tables.len(), &*view.base_table, &*view.table.columns[0].name), (1, "users", "email"));
}

#[test]
fn stale_entries_go_away_without_any_read() {
    let shop = Shop::start("views-sweep", 1, "max_clock_skew: 200ms\n");
    shop.client.run(BY_EMAIL);
    shop.wait_until_built("shop");
    ["a.org", "b.org", "c.org", "d.org"].into_iter().for_each(|domain| shop.insert(0..1_000, domain));
    wait_until("all stale entries are removed", || shop.status("shop")["entries_removed"] == 3_000);
    shop.assert_view_has("shop", 1_000);
    shop.admin("flush shop by_email");
    assert!(shop.admin("tablestats shop.by_email --refresh").contains("by_email"));
    assert!(shop.admin("getendpoints shop by_email 1@d.org").contains(&shop.cluster.address(0).to_string()));
}

#[test]
fn verification_checks_a_view_and_fails_if_it_cannot() {
    let mut shop = Shop::start("views-verify", 2, "");
    shop.client.run(BY_EMAIL);
    shop.insert(0..1_000, "example.org");
    shop.wait_until_built("shop");
    assert!(!shop.admin("repair --verify shop by_email").contains("missing"));
    assert_eq!(shop.status("shop")["state"], "built");
    assert!(shop.cluster.node(1).stop().success());
    assert!(
        admin_refused(shop.cluster.address(0), &["repair", "--verify", "shop"])
            .contains("1 tables or materialized views")
    );
}

#[test]
fn a_value_that_is_too_long_for_a_key_is_refused_and_nothing_is_written() {
    let shop = Shop::start("views-long", 1, "");
    shop.client.run(BY_EMAIL);
    for condition in ["", " IF NOT EXISTS"] {
        let insert = format!("INSERT INTO shop.users (id, email) VALUES (1, '{}'){condition}", "x".repeat(70_000));
        let error = shop.client.runtime.block_on(shop.client.session.cql(&insert, ()).run()).unwrap_err().to_string();
        assert!(error.contains("does not fit into materialized view by_email"), "{error}");
    }
    shop.client.run("INSERT INTO shop.users (id, email) VALUES (2, '')");
    shop.wait_until_built("shop");
    shop.assert_view_has("shop", 1);
}
