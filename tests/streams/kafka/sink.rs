//! The manual's recipe: Kafka Connect with Debezium's JDBC sink copies a table into PostgreSQL.

use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use super::Broker;
use crate::applications::{installed_for_soak, jvm};
use crate::harness::{manual, process, wait_until};
use crate::streams::{Shop, sorted};

const RECIPE: &str = "kafka.md";
const NOBODY: u32 = 65_534;

/// A server of Debian's PostgreSQL.
struct Postgres {
    address: String,
    folder: tempfile::TempDir,
}

impl Postgres {
    fn start(address: String) -> Postgres {
        let postgres = Postgres { address, folder: tempfile::tempdir().unwrap() };
        // PostgreSQL does not run as root.
        if postgres.folder.path().metadata().unwrap().uid() == 0 {
            std::os::unix::fs::chown(postgres.folder.path(), Some(NOBODY), None).unwrap();
        }
        postgres.run("initdb", &["-D", "data", "-U", "shop", "-A", "trust", "-E", "UTF8", "--no-sync"]).unwrap();
        postgres
            .run("pg_ctl", &["start", "-D", "data", "-l", "log", "-o", &format!("-h {} -k ''", postgres.address)])
            .unwrap();
        postgres.run("createdb", &["shop"]).unwrap();
        postgres
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String> {
        let versions = std::fs::read_dir("/usr/lib/postgresql").expect("PostgreSQL is installed");
        let newest: PathBuf = versions.map(|entry| entry.unwrap().path()).max().unwrap();
        let mut command = Command::new(newest.join("bin").join(program));
        command.args(arguments).current_dir(self.folder.path()).uid(self.folder.path().metadata().unwrap().uid());
        let output = command.envs([("PGHOST", self.address.as_str()), ("PGUSER", "shop")]).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    fn query(&self, statement: &str) -> Result<String, String> {
        self.run("psql", &["-XAtc", statement])
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let _ = self.run("pg_ctl", &["stop", "-D", "data", "-m", "immediate"]);
    }
}

/// The recipe's first block of code in a language, with this test's address.
fn recipe(language: &str, address: &str) -> String {
    let block = manual::page(RECIPE).split_once(&format!("```{language}\n")).unwrap().1.split_once("\n```").unwrap().0;
    block.replace("//broker", &format!("//{address}")).replace("//postgres", &format!("//{address}"))
}

fn start_connect(installation: &OsStr, broker: &Broker, address: &str) -> process::Running {
    let worker = format!(
        "bootstrap.servers={address}:9092
        listeners=http://{address}:8083
        key.converter=org.apache.kafka.connect.json.JsonConverter
        value.converter=org.apache.kafka.connect.json.JsonConverter
        plugin.discovery=service_load
        offset.storage.file.filename=offsets"
    );
    std::fs::write(broker.folder.join("worker.properties"), worker).unwrap();
    std::fs::write(broker.folder.join("sink.properties"), recipe("properties", address)).unwrap();
    let mut connect = jvm::run_class(installation, "org.apache.kafka.connect.cli.ConnectStandalone");
    connect.current_dir(&broker.folder).args(["worker.properties", "sink.properties"]);
    process::start(connect, &broker.folder, "connect")
}

#[test]
fn the_jdbc_sink_keeps_a_copy_in_postgresql() {
    let Some(installation) = installed_for_soak("kafka", "TEST_KAFKA") else { return };
    let Some(connect) = installed_for_soak("kafka-connect", "TEST_KAFKA_CONNECT") else { return };
    let shop = Shop::with_orders("streams-sink", 1, "");
    let (broker, address) = (Broker::new(installation, &shop), shop.cluster.address(0).to_string());
    let postgres = Postgres::start(address.clone());
    ["ada", "bob", "eve"].into_iter().for_each(|customer| shop.insert(customer, 0..100, ""));
    broker.tool("create starling.shop.orders 1 1");
    let exporter = shop.exporter(recipe("sh", &address).trim_start_matches("starling stream "));
    let _running = (process::start(exporter, &broker.folder, "exporter"), start_connect(&connect, &broker, &address));
    let expect_equal = |count: usize| {
        wait_until(&format!("both tables have the same {count} rows"), || {
            let copy = postgres.query("SELECT row_to_json(orders) FROM orders").unwrap_or_default();
            let copy = sorted(copy.lines().map(|row| serde_json::from_str(row).unwrap()));
            copy.len() == count && copy == shop.rows("shop.orders")
        });
    };
    expect_equal(300);
    shop.insert("eve", 0..50, "USING TTL 3");
    shop.run(
        "DELETE FROM shop.orders WHERE customer = 'ada';
        DELETE FROM shop.orders WHERE customer = 'bob' AND id >= 90;
        DELETE FROM shop.orders WHERE customer = 'bob' AND id = 1;
        DELETE note FROM shop.orders WHERE customer = 'bob' AND id = 2",
    );
    expect_equal(139);
    shop.run(
        "ALTER TABLE shop.orders ADD (paid boolean, weight double, day date, token_id uuid, tags list<text>);
        UPDATE shop.orders SET paid = true, weight = 0.5, day = '2027-01-05', token_id = uuid(), tags = ['ü'] WHERE customer = 'ada' AND id = 1;
        UPDATE shop.orders SET weight = NaN WHERE customer = 'ada' AND id = 2",
    );
    expect_equal(141);
    shop.run("ALTER TABLE shop.orders DROP weight");
    postgres.query("ALTER TABLE orders DROP weight").unwrap();
    expect_equal(140);
    shop.run("TRUNCATE shop.orders");
    shop.insert("new", 0..3, "");
    expect_equal(3);
}
