//! A node does not outlive its background threads. No input makes a thread of the binary panic, so the test runs a node in a
//! copy of the test process, and starts a background thread there that panics.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::process::Command;

use starling_node::server::{BackgroundThread, run_node};
use starling_node::settings::Settings;

use crate::harness::{Cluster, http_get, process, wait_until};

const TEST_NAME: &str = "membership::supervision::a_background_thread_that_panics_ends_the_node";
/// Set in the copy of the test process: the node's address.
const ADDRESS_VARIABLE: &str = "SUPERVISED_NODE_ADDRESS";

/// Runs a node in the current directory, and returns its error.
fn run_node_whose_thread_panics(address: Ipv4Addr) -> anyhow::Error {
    let _thread = BackgroundThread::start("doomed", move |_| {
        wait_until("the node is ready", || http_get(address, "/readyz").is_some_and(|(code, _)| code == 200));
        assert_eq!(http_get(address, "/livez"), Some((200, "ok\n".into())));
        panic!("on purpose");
    });
    let (listen_address, data_file_directories) = (IpAddr::V4(address), vec![Path::new("data").to_owned()]);
    let settings =
        Settings { listen_address, rpc_address: listen_address, data_file_directories, ..Settings::default() };
    run_node(settings).unwrap_err()
}

#[test]
fn a_background_thread_that_panics_ends_the_node() {
    if let Ok(address) = std::env::var(ADDRESS_VARIABLE) {
        return println!("the node returned an error: {}", run_node_whose_thread_panics(address.parse().unwrap()));
    }
    let cluster = Cluster::new("supervision");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", TEST_NAME, "--nocapture"]).current_dir(cluster.folder());
    command.env(ADDRESS_VARIABLE, cluster.address(0).to_string()).env("STARLING_DEV_CA", cluster.folder().join("ca"));
    let ended = process::run(command, cluster.folder(), "node");
    let message = "the background thread \"doomed\" has panicked";
    assert!(ended.stdout.contains(&format!("the node returned an error: {message}")), "{}", ended.stderr);
    assert!(ended.stderr.contains("on purpose"), "{}", ended.stderr);
    assert!(ended.stderr.lines().any(|line| line.contains("ERROR") && line.contains(message)), "{}", ended.stderr);
}
