//! The commands that show facts about one node or about the cluster's layout.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Subcommand;
use serde_json::{Value, json};

use super::text::{Column, cell, print_fields, print_table};
use super::{Endpoint, FormatArgument, escaped, plain, show};

#[derive(Subcommand)]
pub enum FactCommand {
    /// Show this node's identity, uptime, load and memory.
    Info(FormatArgument),
    /// Show the version of this node, and the Cassandra version that it reports to drivers.
    Version(FormatArgument),
    /// Show the cluster's name, and which nodes have which schema version and release.
    Describecluster(FormatArgument),
    /// List the replicas of a partition.
    Getendpoints {
        /// The keyspace.
        keyspace: String,
        /// The table.
        table: String,
        /// The partition key. Separate the parts of a composite key with colons.
        #[arg(allow_negative_numbers = true)]
        key: String,
        #[command(flatten)]
        format: FormatArgument,
    },
    /// Show this node's flushes and compactions.
    Compactionstats {
        #[command(flatten)]
        format: FormatArgument,
        /// Accepted for nodetool scripts. Sizes always have units.
        #[arg(short = 'H', long, hide = true)]
        human_readable: bool,
    },
    /// List this node's queues and thread pools, with their limits and how many requests they have refused.
    Tpstats(FormatArgument),
}

const INFO: [Column; 12] = [
    Column::text("ID", "host_id"),
    Column::text("Cluster", "cluster_name"),
    Column::text("Datacenter", "datacenter"),
    Column::text("Rack", "rack"),
    Column::text("Version", "version"),
    Column::text("Native Transport active", "serves_clients"),
    Column::number("Uptime (seconds)", "uptime_seconds"),
    Column::size("Load", "load_bytes"),
    Column::size("Free disk space", "disk_free_bytes"),
    Column::size("Memtables", "memtable_bytes"),
    Column::size("Block cache", "block_cache_bytes"),
    Column::size("Row cache", "row_cache_bytes"),
];

const COMPACTIONS: [Column; 9] = [
    Column::number("Compactions running", "compactions_running"),
    Column::number("Flushes running", "flushes_running"),
    Column::size("Waiting for compaction", "pending_bytes"),
    Column::number("Ranges waiting for cleanup", "pending_ranges"),
    Column::size("Read since the start", "read_bytes"),
    Column::size("Written since the start", "written_bytes"),
    Column::size("Limit per second", "limit_bytes_per_second"),
    Column::duration("Writes stalled for", "stalled_us"),
    Column::text("Files on each level", "files_by_level"),
];

const QUEUES: [Column; 5] = [
    Column::text("Queue", "name"),
    Column::number("Size", "size"),
    Column::number("Limit", "size_limit"),
    Column::number("Completed", "completed"),
    Column::number("Refused", "refused"),
];

pub fn run(node: &Endpoint, command: &FactCommand) -> Result<()> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    match command {
        FactCommand::Info(format) => show(&node.get("/v1/info")?, format.format, |info| print_fields(&INFO, info)),
        FactCommand::Version(format) => {
            let info = node.get("/v1/info")?;
            let versions = json!({ "version": info["version"], "release_version": info["release_version"] });
            show(&versions, format.format, |_| {
                say!("ReleaseVersion: {}\nStarling: {}", cell(&info["release_version"]), cell(&info["version"]));
            })
        }
        FactCommand::Describecluster(format) => show(&describe_cluster(node)?, format.format, print_cluster),
        FactCommand::Getendpoints { keyspace, table, key, format } => {
            let [keyspace, table, key] = [keyspace, table, key].map(|argument| escaped(argument));
            let answer = node.get(&format!("/v1/endpoints?keyspace={keyspace}&table={table}&key={key}"))?;
            show(&answer, format.format, |_| {
                list(&answer["endpoints"]).iter().for_each(|address| say!("{}", cell(address)))
            })
        }
        FactCommand::Compactionstats { format, .. } => {
            show(&node.get("/v1/reports/compactions")?["rows"][0], format.format, |row| print_fields(&COMPACTIONS, row))
        }
        FactCommand::Tpstats(format) => {
            show(&node.get("/v1/reports/queues")?, format.format, |report| print_table(&QUEUES, &list(&report["rows"])))
        }
    }
}

fn describe_cluster(node: &Endpoint) -> Result<Value> {
    let (own, all) = (node.get("/v1/info")?, node.get("/v1/cluster/info")?);
    let addresses_by = |field: &str| {
        let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for member in all["nodes"].as_array().into_iter().flatten() {
            groups
                .entry(member["answer"][field].as_str().unwrap_or("UNREACHABLE"))
                .or_default()
                .push(plain(&member["address"]));
        }
        json!(groups)
    };
    Ok(json!({
        "name": own["cluster_name"],
        "snitch": own["snitch"],
        "partitioner": own["partitioner"],
        "schema_versions": addresses_by("schema_version"),
        "datacenters": addresses_by("datacenter"),
        "versions": addresses_by("version"),
    }))
}

fn print_cluster(cluster: &Value) {
    say!("Cluster Information:");
    for (title, field) in [("Name", "name"), ("Snitch", "snitch"), ("Partitioner", "partitioner")] {
        say!("\t{title}: {}", cell(&cluster[field]));
    }
    for (title, field) in
        [("Schema versions", "schema_versions"), ("Datacenters", "datacenters"), ("Versions", "versions")]
    {
        say!("\t{title}:");
        for (name, addresses) in cluster[field].as_object().into_iter().flatten() {
            let addresses: Vec<&str> = addresses.as_array().into_iter().flatten().map(plain).collect();
            say!("\t\t{}: [{}]", cell(&name.as_str().into()), addresses.join(", "));
        }
    }
}
