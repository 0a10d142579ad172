//! Test clusters of real `starling node` processes. Each cluster has its own loopback addresses, data directories and
//! certificate authority. Dropping it kills its processes.

mod addresses;
pub mod balancer;
pub mod certificates;
pub mod cgroup;
pub mod clock;
mod exposition;
pub mod manual;
pub mod namespace;
mod node;
pub mod preload;
pub mod process;
mod recording;
pub mod responses;
pub mod space;

use std::ffi::OsString;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use addresses::AddressBlock;
pub use exposition::Exposition;
pub use node::Node;
pub use recording::Recording;
pub use responses::take_response;
use tempfile::TempDir;

/// Time limit after which a test counts as hung. Generous, as it is not meant to measure anything.
pub const HANG_GUARD: Duration = Duration::from_secs(120);
/// The same for a step that streams data, which is slow while clients are served and other tests run.
pub const STREAMING_GUARD: Duration = Duration::from_secs(600);

/// A cluster of processes. Dropping it kills them and removes their data.
pub struct Cluster {
    nodes: Vec<Node>,
    name: String,
    addresses: AddressBlock,
    folder: TempDir,
    has_long_timeouts: bool,
}

impl Cluster {
    /// Creates a cluster without nodes. `name` is the cluster's name and part of its directory's.
    pub fn new(name: &str) -> Cluster {
        Cluster::with_addresses(name, AddressBlock::claim(name))
    }

    /// As [`Cluster::new`], at the fixed addresses 127.253.`block`.1 and up, for stored data that contains them. Waits
    /// while another test uses these addresses.
    pub fn at(name: &str, block: u8) -> Cluster {
        Cluster::with_addresses(name, AddressBlock::reserved(block))
    }

    fn with_addresses(name: &str, addresses: AddressBlock) -> Cluster {
        let folder = tempfile::Builder::new().prefix(&format!("starling-{name}-")).tempdir().unwrap();
        Cluster { nodes: Vec::new(), name: name.to_owned(), addresses, folder, has_long_timeouts: false }
    }

    /// Creates a cluster of `count` nodes, started one after the other.
    pub fn of(name: &str, count: usize) -> Cluster {
        Cluster::new(name).with_nodes(count)
    }

    /// As [`Cluster::new`], for nodes that give each request a minute. Use it for tests that cause no faults and check only answers.
    /// Beside other tests, a large write can take longer than the default of two seconds.
    pub fn with_long_timeouts(name: &str) -> Cluster {
        Cluster { has_long_timeouts: true, ..Cluster::new(name) }
    }

    /// Adds `count` nodes, started one after the other.
    pub fn with_nodes(mut self, count: usize) -> Cluster {
        for _ in 0..count {
            self.add(&[]);
        }
        self
    }

    /// Adds a node with further command-line arguments, starts it with the first node as its seed, and waits until it
    /// is ready.
    pub fn add(&mut self, more_arguments: &[&str]) -> &mut Node {
        self.add_prepared(self.prepare(more_arguments))
    }

    /// As [`Cluster::add`], for a node from [`Cluster::prepare`].
    pub fn add_prepared(&mut self, mut node: Node) -> &mut Node {
        node.start();
        self.add_begun(node)
    }

    /// Adds a node that has been started already.
    pub fn add_begun(&mut self, node: Node) -> &mut Node {
        self.nodes.push(node);
        self.nodes.last_mut().unwrap()
    }

    /// Creates a node for this cluster without starting or adding it, to test or influence its start.
    pub fn prepare(&self, more_arguments: &[&str]) -> Node {
        let index = self.nodes.len();
        let seeds: Vec<Ipv4Addr> = self.nodes.first().map(|seed| seed.address).into_iter().collect();
        let mut arguments = vec!["--cluster-name".to_owned(), self.name.clone()];
        arguments.extend(seeds.iter().flat_map(|seed| ["--seed".to_owned(), seed.to_string()]));
        let mut node = Node::new(self.address(index), self.folder.path(), arguments);
        node.add_arguments(more_arguments);
        if self.has_long_timeouts {
            for kind in ["READ", "WRITE", "RANGE"] {
                node.set_environment(&format!("STARLING_{kind}_REQUEST_TIMEOUT"), "60s");
            }
        }
        node
    }

    /// The address of the node with this index, even if the node does not exist yet.
    pub fn address(&self, index: usize) -> Ipv4Addr {
        self.addresses.address(index + 1)
    }

    /// The node with this index.
    pub fn node(&mut self, index: usize) -> &mut Node {
        &mut self.nodes[index]
    }

    /// All nodes, in the order in which they were added.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Contact points for clients: the addresses of all nodes.
    pub fn contact_points(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.address.to_string()).collect()
    }

    /// The temporary directory with the data, logs and certificates of all nodes.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }
}

/// Path of the `starling` binary under test: the one that was built with the tests, unless `TEST_BINARY` names another.
pub fn program() -> PathBuf {
    std::env::var_os("TEST_BINARY").map_or_else(|| env!("CARGO_BIN_EXE_starling").into(), PathBuf::from)
}

/// Runs `starling admin` against a node.
pub fn admin(address: Ipv4Addr, arguments: &[&str]) -> Output {
    Command::new(program()).args(["admin", "--host", &address.to_string()]).args(arguments).output().unwrap()
}

/// Runs it where it has to succeed; answers what it printed.
pub fn admin_ok(address: Ipv4Addr, arguments: &[&str]) -> String {
    let output = admin(address, arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Runs it where it has to fail; answers what it complained of.
pub fn admin_refused(address: Ipv4Addr, arguments: &[&str]) -> String {
    let output = admin(address, arguments);
    assert_eq!(output.status.code(), Some(1), "{arguments:?}: {}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8(output.stderr).unwrap()
}

/// Sends a GET request to a node's admin port. Returns the status code and the body, or `None` if the port is closed.
pub fn http_get(address: Ipv4Addr, path: &str) -> Option<(u16, String)> {
    http(address, "GET", path, "")
}

/// As [`http_get`], with any method and further header lines, each ending in CRLF.
pub fn http(address: Ipv4Addr, method: &str, path: &str, headers: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect((address, 9180)).ok()?;
    write!(stream, "{method} {path} HTTP/1.0\r\n{headers}\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    let code = head.split(' ').nth(1)?.parse().ok()?;
    Some((code, body.to_owned()))
}

/// Reports that a test cannot run here. Nextest would hide the report and count the test as passed, so there the test fails,
/// unless `.ci/tests` collects the reports.
pub fn skip(name: &str, reason: &str) {
    let is_reported = std::env::var_os("NEXTEST").is_none() || std::env::var_os("TEST_SKIPS_ARE_REPORTED").is_some();
    assert!(is_reported, "{name} cannot run here: {reason}");
    std::io::stderr().write_all(format!("skipped: {name}: {reason}\n").as_bytes()).unwrap();
}

/// The path of an installed program, from a variable that `make env` prints. Without it, the test `name` is skipped.
pub fn installed(name: &str, variable: &str) -> Option<OsString> {
    let value = std::env::var_os(variable);
    if value.is_none() {
        skip(name, &format!("{variable} is not set (see `make setup-all` and `make env`)"));
    }
    value
}

/// Repeats a check until it succeeds. Panics with `what` after [`HANG_GUARD`].
pub fn wait_until(what: &str, answer: impl FnMut() -> bool) {
    wait_at_most(HANG_GUARD, what, answer);
}

/// As [`wait_until`], with another time limit.
pub fn wait_at_most(limit: Duration, what: &str, mut answer: impl FnMut() -> bool) {
    let started = Instant::now();
    while !answer() {
        assert!(started.elapsed() < limit, "hung waiting until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// As [`wait_until`], for an asynchronous check.
pub async fn wait_until_async(what: &str, mut answer: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !answer().await {
        assert!(started.elapsed() < HANG_GUARD, "hung waiting until {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
