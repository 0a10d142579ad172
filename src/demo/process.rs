//! One node of the demo as a child process, so that a kill is a real kill.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use starling_shell::demo::NodeState;

/// So much of the end of a log is searched for the reason of a failure.
const LOG_TAIL_BYTES: u64 = 8 << 10;
/// A node logs this at the end of its decommission, and whenever it is started afterwards.
const HAS_LEFT: &str = "this node has left the cluster";

pub struct Process {
    child: Child,
    ready_line: Arc<OnceLock<String>>,
    log: PathBuf,
    /// The length of the log before this process.
    log_start: u64,
    /// The last signal that the demo has sent.
    signal: Option<Signal>,
}

impl Process {
    pub fn spawn(mut command: Command, log: &Path) -> Result<Process> {
        let file = File::options().create(true).append(true).open(log).with_context(|| log.display().to_string())?;
        let log_start = file.metadata()?.len();
        // In a process group of its own, the node does not get the terminal's Ctrl-C.
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(file);
        let mut child = command.spawn().with_context(|| format!("cannot run {}", command.get_program().display()))?;
        let output = BufReader::new(child.stdout.take().context("the node has no standard output")?);
        let ready_line = Arc::<OnceLock<String>>::default();
        let process = Process { child, ready_line: ready_line.clone(), log: log.to_owned(), log_start, signal: None };
        // The ready line is a node's only output.
        let read = move || output.lines().map_while(Result::ok).next().map(|line| ready_line.set(line));
        std::thread::Builder::new().name("ready-line".into()).spawn(read)?;
        Ok(process)
    }

    pub fn ready_line(&self) -> Option<String> {
        self.ready_line.get().cloned()
    }

    /// The process id, while the process runs.
    pub fn id(&mut self) -> Option<u32> {
        self.exit_status().is_none().then(|| self.child.id())
    }

    fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    pub fn state(&mut self) -> NodeState {
        match (self.exit_status(), self.signal) {
            (None, Some(_)) => NodeState::Stopping,
            (None, None) if self.ready_line.get().is_some() => NodeState::Up,
            (None, None) => NodeState::Starting,
            (Some(_), _) if self.log_tail().is_some_and(|tail| tail.contains(HAS_LEFT)) => NodeState::Left,
            (Some(_), Some(Signal::KILL)) => NodeState::Killed,
            (Some(status), None) if !status.success() => {
                NodeState::Failed(self.last_error().unwrap_or_else(|| format!("its process has ended with {status}")))
            }
            (Some(_), _) => NodeState::Stopped,
        }
    }

    /// Does nothing if the process has ended, because its id may then belong to another process.
    pub fn send(&mut self, signal: Signal) -> std::io::Result<()> {
        if self.exit_status().is_none() {
            kill_process(Pid::from_child(&self.child), signal)?;
            self.signal = Some(signal);
        }
        Ok(())
    }

    /// The message with which the node has exited.
    fn last_error(&self) -> Option<String> {
        self.log_tail()?.rsplit_once("\nstarling: ").map(|(_, message)| message.trim_end().to_owned())
    }

    /// The end of what this process has logged, after a line break.
    fn log_tail(&self) -> Option<String> {
        let mut file = File::open(&self.log).ok()?;
        let start = file.metadata().ok()?.len().saturating_sub(LOG_TAIL_BYTES).max(self.log_start);
        let mut tail = Vec::new();
        file.seek(SeekFrom::Start(start)).and_then(|_| file.read_to_end(&mut tail)).ok()?;
        Some(format!("\n{}", String::from_utf8_lossy(&tail)))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process is gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
