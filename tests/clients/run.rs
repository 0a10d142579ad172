//! Runs a client's runner over the script, in each way that the client can speak the protocol.

use std::ffi::OsStr;
use std::process::Command;

use super::arrivals::{Arrivals, ROUTING};
use super::report::complaints;
use super::script::{self, Script};
use crate::harness::process;
use crate::harness::{Cluster, installed};

/// A client and how its runner is started.
pub struct Client {
    /// Its name in the script's table of what is skipped.
    pub name: &'static str,
    /// The variable that `make test-ecosystem` sets where the client is installed.
    pub variable: &'static str,
    /// The runner's command, given the variable's value.
    pub command: fn(&OsStr) -> Command,
}

/// How the client is told to speak: protocol version, compression.
pub type Way = (u8, &'static str);

/// The script, in every way, one after the other on one cluster.
pub fn carry_out(client: &Client, ways: &[Way]) {
    let Some(value) = installed(client.name, client.variable) else {
        return;
    };
    let cluster = Cluster::with_long_timeouts(client.name).with_nodes(3);
    for way in ways {
        once(client, (client.command)(&value), &cluster, *way);
        let before = Arrivals::of(&cluster);
        steps(client, (client.command)(&value), &cluster, *way, ROUTING);
        before.check(&Arrivals::of(&cluster), client, *way);
    }
}

/// The script in this way, by this command.
pub fn once(client: &Client, command: Command, cluster: &Cluster, way: Way) {
    steps(client, command, cluster, way, "");
}

/// Tells a runner what to do: the steps whose id begins with `only`.
pub fn in_way(
    client: &Client,
    mut command: Command,
    cluster: &Cluster,
    (version, compression): Way,
    only: &str,
) -> Command {
    command
        .env("TEST_CONTACT_POINTS", cluster.contact_points().join(","))
        .env("TEST_SCRIPT", script::path())
        .env("TEST_CLIENT", client.name)
        .env("TEST_KEYSPACE", format!("v{version}_{compression}"))
        .env("TEST_PROTOCOL_VERSION", version.to_string())
        .env("TEST_COMPRESSION", compression)
        .env("TEST_ONLY", only);
    command
}

/// The steps whose id begins with `only`.
pub fn steps(client: &Client, command: Command, cluster: &Cluster, way: Way, only: &str) {
    let (version, compression) = way;
    let command = in_way(client, command, cluster, way, only);
    let name = format!("v{version}_{compression}_{}", only.trim_end_matches('/'));
    let ended = process::run(command, cluster.folder(), &name);
    let complaints = complaints(&Script::read().expected(client.name, only), &ended.stdout);
    assert!(
        ended.success && complaints.is_empty(),
        "{} with protocol v{version} and compression {compression}:\n{}\n--- its standard error:\n{}",
        client.name,
        complaints.join("\n"),
        ended.stderr
    );
}
