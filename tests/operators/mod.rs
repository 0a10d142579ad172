//! What an operator who comes from Cassandra does: finding problems, tracing, nodetool's verbs, and the web page.

mod browser;
mod cluster_settings;
mod console;
mod derived_data;
mod guardrails;
mod health;
mod manual;
mod page;
mod problems;
mod service_levels;
mod settings;
mod spans;
mod tracing;
mod verbs;

use std::net::Ipv4Addr;

use serde_json::Value;
use starling_driver::{ConsistencyLevel, QueryOptions, Session};
use tokio::runtime::Runtime;

use crate::harness::{Cluster, admin_ok};

/// A session for tests that are not asynchronous. It reads and writes at ALL.
pub struct Client {
    pub session: Session,
    pub runtime: Runtime,
}

impl Client {
    pub fn of(cluster: &Cluster) -> Client {
        Client::connect(cluster.address(0), None)
    }

    pub fn connect(address: Ipv4Addr, login: Option<(&str, &str)>) -> Client {
        let runtime = Runtime::new().unwrap();
        let defaults = QueryOptions::default().consistency(ConsistencyLevel::All).timeout_ms(120_000);
        let builder = Session::builder([address.to_string()]).defaults(defaults);
        let builder = login.into_iter().fold(builder, |builder, (role, password)| builder.credentials(role, password));
        Client { session: runtime.block_on(builder.connect()).unwrap(), runtime }
    }

    /// Runs a statement that has to succeed.
    pub fn run(&self, statement: &str) -> starling_driver::QueryResult {
        self.runtime
            .block_on(self.session.cql(statement, ()).run())
            .unwrap_or_else(|error| panic!("{statement}: {error}"))
    }

    /// Each row as one line, with its values separated by ` | `.
    pub fn lines(&self, statement: &str) -> Vec<String> {
        let line = |row: &starling_driver::Row| {
            row.values().iter().map(|value| value.to_display()).collect::<Vec<_>>().join(" | ")
        };
        self.run(statement).rows().iter().map(line).collect()
    }

    /// Creates the keyspace `shop` with the table `orders`.
    fn create_shop(&self, replicas: usize) {
        self.run(&format!(
            "CREATE KEYSPACE shop WITH replication = {{'class': 'NetworkTopologyStrategy', 'replication_factor': {replicas}}}"
        ));
        self.run("CREATE TABLE shop.orders (customer text, id int, note text, PRIMARY KEY (customer, id))");
    }
}

/// Runs `starling admin` with the words of a line and `--format json`.
fn admin_json(cluster: &Cluster, line: &str) -> Value {
    let words: Vec<&str> = line.split(' ').chain(["--format", "json"]).collect();
    serde_json::from_str(&admin_ok(cluster.address(0), &words)).unwrap()
}

/// Runs `starling admin` with the words of a line.
fn admin_text(cluster: &Cluster, line: &str) -> String {
    admin_ok(cluster.address(0), &line.split(' ').collect::<Vec<_>>())
}

/// Writes a settings file into the cluster's directory, and returns its path.
pub fn settings_file(cluster: &Cluster, text: &str) -> String {
    let path = cluster.folder().join(format!("settings-{}.yaml", cluster.nodes().len()));
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}
