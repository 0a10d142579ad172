//! A throw-away Starling node for the tests of an application. It needs the feature `testing`, and the binary `starling`.
//!
//! ```no_run
//! use starling_driver::testing::TestNode;
//!
//! # async fn test() -> Result<(), Box<dyn std::error::Error>> {
//! let node = TestNode::start()?;
//! let session = node.session().await?;
//! # Ok(())
//! # }
//! ```

use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::{DriverError, Session};

const BINARY_VARIABLE: &str = "STARLING_BINARY";
/// A node that is not ready after this time hangs.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A process of `starling test-node`, with free ports and no data. Each keyspace gets one replica, whatever its definition says.
///
/// The node ends and removes its data when this is dropped, or when the process of the tests ends.
#[derive(Debug)]
pub struct TestNode {
    _process: Process,
    address: SocketAddr,
    admin_address: SocketAddr,
}

/// The options of a [`TestNode`].
#[derive(Clone, Debug)]
#[must_use]
pub struct TestNodeBuilder {
    binary: PathBuf,
    datacenter: Option<String>,
}

impl TestNode {
    /// Starts the binary that the variable `STARLING_BINARY` names, or else `starling` from the `PATH`. Blocks until the node is ready.
    ///
    /// # Errors
    /// If the binary cannot be run, or the node does not start.
    pub fn start() -> io::Result<TestNode> {
        TestNode::builder().start()
    }

    /// For a node with other options.
    pub fn builder() -> TestNodeBuilder {
        let binary = std::env::var_os(BINARY_VARIABLE).filter(|path| !path.is_empty());
        TestNodeBuilder { binary: binary.unwrap_or_else(|| "starling".into()).into(), datacenter: None }
    }

    /// The contact point for drivers.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of the admin API and the web page.
    pub fn admin_address(&self) -> SocketAddr {
        self.admin_address
    }

    /// Connects with the default options. For other options, give [`TestNode::address`] to [`Session::builder`].
    ///
    /// # Errors
    /// If the node has ended.
    pub async fn session(&self) -> Result<Session, DriverError> {
        Session::builder([self.address]).connect().await
    }
}

impl TestNodeBuilder {
    /// Sets the path of the binary `starling`.
    pub fn binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.binary = path.into();
        self
    }

    /// Sets the node's datacenter. The default is `datacenter1`.
    pub fn datacenter(mut self, name: impl Into<String>) -> Self {
        self.datacenter = Some(name.into());
        self
    }

    /// Starts the node, and blocks until it is ready.
    ///
    /// # Errors
    /// If the binary cannot be run, or the node does not start.
    pub fn start(self) -> io::Result<TestNode> {
        let binary = self.binary.display();
        let mut command = Command::new(&self.binary);
        command.arg("test-node").args(self.datacenter.as_ref().map(|name| format!("--dc={name}")));
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(|error| {
            let advice = format!("put starling on the PATH, or set {BINARY_VARIABLE} to its path");
            io::Error::new(error.kind(), format!("cannot run {binary}: {error}; {advice}"))
        })?;
        let mut process = Process(child);
        let line = process.first_line()?;
        let field = |name| line.split_whitespace().find_map(|field| field.strip_prefix(name)?.parse().ok());
        match (field("cql="), field("admin=")) {
            (Some(address), Some(admin_address)) => Ok(TestNode { _process: process, address, admin_address }),
            _ => Err(io::Error::other(format!("`{binary} test-node` has not started; its standard error says why"))),
        }
    }
}

#[derive(Debug)]
struct Process(Child);

impl Process {
    /// The line is empty if the process has ended.
    fn first_line(&mut self) -> io::Result<String> {
        let output = self.0.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let (sender, receiver) = mpsc::sync_channel(1);
        std::thread::Builder::new().spawn(move || {
            let mut line = String::new();
            let _ = sender.send(BufReader::new(output).read_line(&mut line).map(|_| line));
        })?;
        receiver.recv_timeout(START_TIMEOUT).or_else(|_| {
            self.0.kill()?;
            let message = format!("the test node is not ready after {} s", START_TIMEOUT.as_secs());
            Err(io::Error::new(io::ErrorKind::TimedOut, message))
        })?
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Unlike `Child::kill`, this signal lets the node remove its data. The calls fail only if the node has ended already.
        let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        let _ = self.0.wait();
    }
}
