//! A test node ends with its parent, and leaves nothing behind.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use starling_driver::testing::TestNode;

use super::connect;
use crate::harness::{manual, program, wait_until};

/// Makes the test binary act as an application's test.
const AS_PARENT: &str = "TEST_AS_PARENT";
const KEYSPACE: &str = "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

/// Starts a command whose home and temporary directory are `directory`.
fn spawn_in(directory: &Path, command: &mut Command) -> Child {
    command.env("TMPDIR", directory).env("HOME", directory).env_remove("STARLING_DEV_CA");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn entries(directory: &Path) -> usize {
    std::fs::read_dir(directory).unwrap().count()
}

/// The address after `cql=` in the output of a process.
fn address(process: &mut Child) -> String {
    let mut lines = BufReader::new(process.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let found = lines.find_map(|line| Some(line.split_once("cql=")?.1.split(' ').next()?.to_owned()));
    found.unwrap_or_else(|| panic!("no node has started: {}", errors_at_the_end(process)))
}

/// Waits until the process and its children have ended, which closes their standard error.
fn errors_at_the_end(process: &mut Child) -> String {
    let mut errors = process.stderr.take().unwrap();
    let reading = std::thread::spawn(move || {
        let mut text = String::new();
        errors.read_to_string(&mut text).map(|_| text).unwrap()
    });
    wait_until("the node has ended", || reading.is_finished());
    process.wait().unwrap();
    reading.join().unwrap()
}

#[tokio::main(flavor = "current_thread")]
async fn start_as_in_the_manual() -> Result<TestNode, Box<dyn std::error::Error>> {
    let node = starling_driver::testing::TestNode::start()?;
    let session = node.session().await?;
    // This fails on a node that another test has used.
    session.cql(KEYSPACE, ()).run().await?;
    Ok(node)
}

fn act_as_parent() {
    // The node must outlive the thread that has started it.
    let node = std::thread::spawn(|| start_as_in_the_manual().unwrap()).join().unwrap();
    println!("cql={}", node.address());
    std::io::stdin().read_line(&mut String::new()).unwrap();
}

#[test]
fn eight_parents_get_eight_nodes_which_end_when_the_parents_are_killed() {
    if std::env::var_os(AS_PARENT).is_some() {
        return act_as_parent();
    }
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--nocapture", "eight_parents_get_eight_nodes"])
        .env(AS_PARENT, "1")
        .env("STARLING_BINARY", program());
    let mut parents: Vec<Child> = (0..8).map(|_| spawn_in(directory.path(), &mut command)).collect();
    let addresses: BTreeSet<String> = parents.iter_mut().map(address).collect();
    assert_eq!((addresses.len(), entries(directory.path())), (8, 8));
    for address in &addresses {
        connect(address).run("CREATE TABLE shop.orders (id int PRIMARY KEY)");
    }
    for parent in &mut parents {
        parent.kill().unwrap();
    }
    let errors: String = parents.iter_mut().map(errors_at_the_end).collect();
    assert_eq!(entries(directory.path()), 0, "{errors}");
}

#[test]
fn the_manual_shows_the_lines_that_the_parents_run() {
    let blocks = manual::blocks(manual::page("testing.md"));
    let shown = blocks.iter().find(|block| block.language == "rust").unwrap().code;
    assert!(shown.lines().all(|line| include_str!("lifetime.rs").contains(line)), "{shown}");
}

#[test]
fn a_node_ends_if_its_parent_has_ended_before_its_start() {
    let directory = tempfile::tempdir().unwrap();
    let script = r#"exec 3<&0; (read -r _ <&3; exec "$0" test-node) &"#;
    let mut shell = spawn_in(directory.path(), Command::new("setsid").args(["sh", "-c", script]).arg(program()));
    let input = shell.stdin.take();
    assert!(shell.wait().unwrap().success());
    drop(input);
    let errors = errors_at_the_end(&mut shell);
    assert!(!errors.contains("starling:") && entries(directory.path()) == 0, "{errors}");
}

#[test]
fn a_node_ends_quietly_if_nobody_reads_its_ports() {
    let directory = tempfile::tempdir().unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -n 1024; exec "$0" test-node"#]).arg(program()).env("TMPDIR", directory.path());
    let mut node = command.stdout(writer).stderr(Stdio::piped()).spawn().unwrap();
    let errors = errors_at_the_end(&mut node);
    assert!(node.wait().unwrap().success() && !errors.contains("file descriptors"), "{errors}");
    assert_eq!(entries(directory.path()), 0);
}

#[test]
fn the_next_node_removes_the_data_of_a_killed_node() {
    let directory = tempfile::tempdir().unwrap();
    let start = || {
        let mut command = Command::new(program());
        // A node that read these settings would not start.
        command.arg("test-node").env("STARLING_NUM_TOKENS", "none");
        let mut node = spawn_in(directory.path(), &mut command);
        (address(&mut node), node)
    };
    let ((running_address, mut running), (_, mut killed)) = (start(), start());
    killed.kill().unwrap();
    killed.wait().unwrap();
    std::fs::create_dir(directory.path().join("starling-test-node-notes")).unwrap();
    assert_eq!(entries(directory.path()), 3);
    let (_, mut next) = start();
    assert_eq!(entries(directory.path()), 3);
    connect(&running_address).run(KEYSPACE);
    for (node, signal) in [(&mut running, Signal::TERM), (&mut next, Signal::INT)] {
        kill_process(Pid::from_child(node), signal).unwrap();
        assert!(node.wait().unwrap().success());
    }
    assert_eq!(entries(directory.path()), 1);
}

#[test]
fn dropping_the_fixture_ends_the_node() {
    let node = TestNode::builder().binary(program()).start().unwrap();
    let client = connect(&node.address().to_string());
    let data = client.lines("SELECT value FROM system_views.settings WHERE name = 'data_file_directories'").remove(0);
    let data = Path::new(data.trim_matches(['[', ']', '"']));
    assert!(data.is_dir(), "{}", data.display());
    TcpStream::connect(node.admin_address()).unwrap();
    drop(node);
    assert!(!data.exists());
}

#[test]
fn the_fixture_says_why_a_node_has_not_started() {
    let directory = tempfile::tempdir().unwrap();
    let missing = TestNode::builder().binary(directory.path().join("starling")).start().unwrap_err();
    assert!(missing.to_string().contains("set STARLING_BINARY"), "{missing}");
    let refused = TestNode::builder().binary(program()).datacenter("").start().unwrap_err();
    assert!(refused.to_string().contains("has not started"), "{refused}");
}
