//! Starts and stops the servers to measure.

use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::engine::CommitlogSync;

const CQL_PORT: u16 = 9042;
/// Time limit for a server to become ready. Generous, as it is not measured.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// A command that runs this program, without settings from environment variables.
pub fn program() -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap_or_else(|_| "starling".into()));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("STARLING_")) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

/// A server process, killed when dropped.
pub struct Server {
    /// The address that it listens on.
    pub address: IpAddr,
    child: Child,
}

impl Server {
    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    fn start(mut command: Command, address: IpAddr, log: &Path) -> Result<Server> {
        let log_file = std::fs::File::create(log).with_context(|| format!("{} cannot be made", log.display()))?;
        let mut child = command.stdout(Stdio::piped()).stderr(log_file).spawn()?;
        let stdout = child.stdout.take().context("no standard output")?;
        let server = Server { address, child };
        let (sender, receiver) = mpsc::channel();
        // Reads all output, since the server would block once the pipe is full.
        std::thread::Builder::new().name("server-output".into()).spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if line.starts_with("ready ") {
                    let _ = sender.send(());
                }
            }
        })?;
        match receiver.recv_timeout(READY_TIMEOUT) {
            Ok(()) => Ok(server),
            Err(_) => bail!(
                "the server on {address} did not get ready; its log says:\n{}",
                std::fs::read_to_string(log).unwrap_or_default()
            ),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Killed without a clean shutdown, as its data is deleted anyway.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Addresses and data directory of the servers.
pub struct Setup {
    first: u32,
    folder: PathBuf,
}

impl Setup {
    /// `first` is the address of the first server; the others use the addresses after it.
    pub fn new(first: Ipv4Addr, folder: &Path) -> Result<Setup> {
        ensure!(first.is_loopback() && first.octets()[3] <= 250, "{first} is no loopback address with room for others");
        Ok(Setup { first: first.to_bits(), folder: folder.to_owned() })
    }

    fn address(&self, index: usize) -> IpAddr {
        Ipv4Addr::from_bits(self.first + index as u32).into()
    }

    /// Starts a new cluster of `count` nodes, one after the other, from address number `first` on.
    pub fn nodes(&self, first: usize, count: usize, sync: CommitlogSync) -> Result<Vec<Server>> {
        let mut servers: Vec<Server> = Vec::new();
        for index in 0..count {
            let address = self.address(first + index);
            let name = format!("{count}-{}-{index}", sync.name());
            let mut command = program();
            command
                .args(["node", "--listen", &address.to_string(), "--seed", &self.address(first).to_string()])
                .args(["--cluster-name", &format!("figures-{count}-{}", sync.name())])
                .arg("--data-dir")
                .arg(self.folder.join(&name))
                .env("STARLING_DEV_CA", self.folder.join("authority"))
                // With the default interval, a run would end before its writes are repaired.
                .env("STARLING_ANTI_ENTROPY_INTERVAL", "5s")
                .env("STARLING_COMMITLOG_SYNC", sync.name());
            servers.push(Server::start(command, address, &self.folder.join(format!("{name}.log")))?);
        }
        Ok(servers)
    }

    /// Starts an echo server.
    pub fn echo(&self, value_bytes: u32) -> Result<Server> {
        let address = self.address(4);
        let mut command = program();
        command
            .args(["bench", "echo-server", "--listen", &format!("{address}:{CQL_PORT}")])
            .args(["--value-bytes", &value_bytes.to_string()]);
        Server::start(command, address, &self.folder.join("echo.log"))
    }
}
