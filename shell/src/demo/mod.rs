//! The commands that only the shell of `starling demo` can run, and what they need from the demo.

mod command;
mod connection;
mod control;
mod listing;
mod tour;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use serde_json::Value;

pub use command::DemoCommand;
pub(crate) use command::{PHRASES, is_command, parse};
pub(crate) use connection::Demo;

use crate::error_text::Failure;
use crate::run::Shell;
use crate::{LoginArgs, ShellArgs};

/// The nodes of a demo. No method waits for a node to start or to stop: the shell does that, so that Ctrl-C can cancel it.
/// A `number` is always one that [`nodes`](Self::nodes) has listed. Errors are messages for the user.
pub trait DemoCluster: Send + Sync {
    /// All nodes, in the order of their numbers.
    fn nodes(&self) -> Vec<DemoNode>;
    /// Starts a node that has no process.
    fn start(&self, number: u8) -> Result<(), String>;
    /// Sends SIGTERM to a node.
    fn stop(&self, number: u8) -> Result<(), String>;
    /// Sends SIGKILL to a node.
    fn kill(&self, number: u8) -> Result<(), String>;
    /// Starts a new node, and returns its number.
    fn add(&self) -> Result<u8, String>;
    /// Decides whether the nodes that start from now on require a login.
    fn require_logins(&self, are_required: bool) -> Result<(), String>;
    /// The first superuser with its first password, if logins are required.
    fn superuser(&self) -> Option<LoginArgs>;
    /// Gets a report from a node's admin API. This blocks the thread.
    fn report(&self, number: u8, path: &str, login: &LoginArgs) -> Result<Value, String>;
}

/// A node of the demo at one moment.
#[derive(Clone, Debug)]
pub struct DemoNode {
    /// Its number, from 1.
    pub number: u8,
    /// The address of its ports.
    pub address: Ipv4Addr,
    /// What its process does.
    pub state: NodeState,
    /// The id of its process, while that runs.
    pub process_id: Option<u32>,
    /// The file with its log.
    pub log: PathBuf,
}

/// What the process of a node does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// It runs, but does not accept clients yet.
    Starting,
    /// It accepts clients.
    Up,
    /// It has got a signal from the demo, and still runs.
    Stopping,
    /// It has ended in order, or was never started.
    Stopped,
    /// The demo has killed it.
    Killed,
    /// It has ended because it has left the cluster.
    Left,
    /// It has ended for this reason, and not by a command of the demo.
    Failed(String),
}

/// Runs the shell of a demo, on its first node, and returns its exit code. The file `-` is standard input.
pub fn run(cluster: Arc<dyn DemoCluster>, execute: Option<String>, file: Option<PathBuf>) -> i32 {
    let demo = Demo::new(cluster);
    let Ok(first) = demo.node(demo.node) else { return crate::fail("the demo has no node") };
    let arguments = ShellArgs { execute, file, ..demo.arguments(&first) };
    crate::run_with(arguments.into(), Some(demo))
}

/// Says how other clients log in to the node at this address.
pub fn login_advice(address: Ipv4Addr, superuser: &LoginArgs) -> String {
    let [role, password] = [&superuser.username, &superuser.password].map(|text| text.as_deref().unwrap_or_default());
    format!(
        "Logins are on. Drivers and the web page take the same role and password as this:\n  \
         starling shell {address} -u {role} -p {password}"
    )
}

/// Whether an error of a node says that it has refused a password.
pub fn is_wrong_password(error: &str) -> bool {
    error.contains("password are incorrect")
}

impl Shell {
    pub(crate) async fn demo_command(&mut self, command: DemoCommand, depth: usize) -> Result<(), Failure> {
        match command {
            DemoCommand::Nodes => self.list_nodes().await,
            DemoCommand::Stop(numbers) => self.end_nodes(&numbers, false).await,
            DemoCommand::Kill(numbers) => self.end_nodes(&numbers, true).await,
            DemoCommand::Start(numbers) => self.start_nodes(&numbers).await,
            DemoCommand::Add => self.add_node().await,
            DemoCommand::Logins(change) => self.set_logins(change).await,
            DemoCommand::Tour => self.tour(depth).await,
        }
    }
}
