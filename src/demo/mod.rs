//! `starling demo`: a cluster of a few nodes on addresses of the loopback range, and a shell that can stop and start them.

mod cluster;
mod directory;
pub mod node;
mod ports;
mod process;

use std::io::{IsTerminal, Write};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use starling_node::server::StopSignals;
use starling_node::settings::Settings;
use starling_shell::demo::{DemoCluster, NodeState, is_wrong_password, login_advice};
use tokio::signal::unix::{SignalKind, signal};

use cluster::{Cluster, NODES_MAX};
use directory::Directory;

/// Time between two looks at a node that starts or stops.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Arguments of `starling demo`.
#[derive(Args)]
pub struct DemoArguments {
    /// Number of nodes.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    nodes: u8,
    /// Directory for the data and the logs. By default a temporary directory, which is removed at the end.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Address of the first node. The other nodes use the following addresses.
    #[arg(long, value_name = "IP", default_value_t = Ipv4Addr::LOCALHOST)]
    listen: Ipv4Addr,
    /// Require clients to log in. The shell is the superuser, and the demo prints the password.
    #[arg(long)]
    login: bool,
    /// Run these statements and commands in the demo's shell, and end the demo.
    #[arg(short, long, value_name = "STATEMENTS", conflicts_with = "file", allow_hyphen_values = true)]
    execute: Option<String>,
    /// Run this file in the demo's shell, and end the demo. With -, run standard input as it arrives.
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
}

impl DemoArguments {
    fn has_script(&self) -> bool {
        self.execute.is_some() || self.file.is_some()
    }

    /// The demo's own messages go to standard error if standard output has the results of a script.
    fn messages(&self) -> Box<dyn Write> {
        if self.has_script() { Box::new(std::io::stderr()) } else { Box::new(std::io::stdout()) }
    }
}

/// Runs the demo until the shell is left or a signal comes. Returns the exit code of the script, if there is one.
pub fn run(arguments: &DemoArguments) -> Result<i32> {
    if let Some(file) = arguments.file.as_deref().filter(|file| *file != Path::new("-")) {
        std::fs::metadata(file).with_context(|| file.display().to_string())?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // A signal counts from here on, so that one during the start leaves no directory behind either.
    let mut signals = runtime.block_on(async { StopSignals::listen() })?;
    let directory = Directory::open(arguments.data_dir.clone())?;
    let cluster = Arc::new(Cluster::new(arguments.listen, arguments.nodes, &directory)?);
    let outcome = runtime.block_on(async {
        tokio::select! {
            started = start(arguments, &cluster) => started?,
            () = signals.wait() => return after_signal(arguments),
        }
        serve(arguments, &cluster, &mut signals).await
    });
    cluster.close();
    drop(directory);
    outcome
}

/// Starts the nodes, and prints how to reach them.
async fn start(arguments: &DemoArguments, cluster: &Arc<Cluster>) -> Result<()> {
    let (wanted, others): (Vec<_>, Vec<_>) =
        cluster.nodes().into_iter().partition(|node| node.number <= arguments.nodes || cluster.was_added(node.number));
    if let Some(busy) = wanted.iter().find_map(|node| ports::check(node.address).transpose()) {
        bail!("{}", ports::advice_at_start(&busy?, arguments.listen));
    }
    cluster.require_logins(arguments.login).map_err(anyhow::Error::msg)?;
    let is_new = !cluster.has_data(1);
    for node in &wanted {
        cluster.start(node.number).map_err(anyhow::Error::msg)?;
        // The first node creates the cluster. Nodes that come back are started together, because they wait for each other.
        if is_new && node.number == 1 {
            ready_line(cluster, 1).await?;
        }
    }
    let mut messages = arguments.messages();
    for node in &wanted {
        writeln!(messages, "{}", ready_line(cluster, node.number).await?)?;
    }
    let first = cluster.first_member();
    let address = cluster.address(first);
    writeln!(messages, "The cluster's web page is at http://{address}:{}/", Settings::default().admin_port)?;
    for node in others {
        writeln!(messages, "Node {0} of this data directory is stopped. START NODE {0} starts it.", node.number)?;
    }
    if let Some(login) = cluster.superuser() {
        let (asked, tried) = (cluster.clone(), login.clone());
        let is_refused =
            move || asked.report(first, "/v1/status", &tried).is_err_and(|error| is_wrong_password(&error));
        if !is_new && tokio::task::spawn_blocking(is_refused).await? {
            let file = cluster.password_file();
            writeln!(messages, "The superuser's password has changed. Put the new password into {}.", file.display())?;
        } else {
            writeln!(messages, "{}", login_advice(address, &login))?;
        }
    }
    Ok(())
}

/// Waits until a node accepts clients, or turns out to have left the cluster. Fails as soon as any node has failed, because this
/// node may be waiting for that node.
async fn ready_line(cluster: &Cluster, number: u8) -> Result<String> {
    loop {
        for node in cluster.nodes() {
            match node.state {
                NodeState::Failed(reason) => bail!("node {}: {reason}", node.number),
                NodeState::Left if node.number == number => return Ok(format!("Node {number} has left the cluster.")),
                _ => {}
            }
        }
        if let Some(line) = cluster.ready_line(number) {
            return Ok(line);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Runs the shell, or waits for a signal. After a signal, the shell's thread is left behind, because it may wait for a line.
async fn serve(arguments: &DemoArguments, cluster: &Arc<Cluster>, signals: &mut StopSignals) -> Result<i32> {
    if arguments.has_script() {
        return tokio::select! {
            code = shell(arguments, cluster) => code,
            () = signals.wait() => after_signal(arguments),
        };
    }
    if !(std::io::stdin().is_terminal() && std::io::stdout().is_terminal()) {
        let first = cluster.address(cluster.first_member());
        eprintln!(
            "No terminal, so no shell: `starling shell {first}` connects. The cluster runs until it is terminated."
        );
        signals.wait().await;
        return Ok(0);
    }
    let count = cluster.nodes().iter().filter(|node| node.state == NodeState::Up).count();
    writeln!(
        std::io::stdout(),
        "\nA cluster of {count} node{} is up.\n  TOUR    shows in a few minutes what Starling does\n  \
         SAMPLE  loads some data to query\n  NODES   lists the nodes, which you can stop, kill, start and add\n  \
         EXIT    ends the demo\n",
        if count == 1 { "" } else { "s" }
    )?;
    // SIGINT is the shell's here: Ctrl-C cancels a statement, and the demo goes on.
    let (mut terminate, mut hang_up) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
    tokio::select! {
        code = shell(arguments, cluster) => { code?; }
        _ = terminate.recv() => {}
        _ = hang_up.recv() => {}
    }
    Ok(0)
}

/// A signal is the usual end of a demo, but a script has not done its work then.
fn after_signal(arguments: &DemoArguments) -> Result<i32> {
    if arguments.has_script() { bail!("a signal has ended the demo before the end of its script") } else { Ok(0) }
}

async fn shell(arguments: &DemoArguments, cluster: &Arc<Cluster>) -> Result<i32> {
    let (left, leaving) = tokio::sync::oneshot::channel();
    let (cluster, execute, file) = (cluster.clone(), arguments.execute.clone(), arguments.file.clone());
    let run = move || left.send(starling_shell::demo::run(cluster, execute, file));
    // The shell expects the stack of a main thread.
    std::thread::Builder::new().name("shell".into()).stack_size(8 << 20).spawn(run)?;
    leaving.await.context("the shell has failed")
}
