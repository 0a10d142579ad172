//! The demo's nodes, as the shell's commands see and change them.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use serde_json::Value;
use starling_node::settings::Settings;
use starling_shell::LoginArgs;
use starling_shell::demo::{DemoCluster, DemoNode, NodeState};

use super::directory::{Directory, Files};
use super::process::Process;
use super::{POLL_INTERVAL, ports};
use crate::admin::Endpoint;

pub const NODES_MAX: u8 = 9;
/// At the end of the demo, a node that has not stopped within this time is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Cluster {
    program: PathBuf,
    first: Ipv4Addr,
    files: Files,
    state: Mutex<State>,
}

struct State {
    /// The latest process of each node, beginning with node 1.
    processes: Vec<Option<Process>>,
    /// The superuser's password, if nodes are started with logins.
    password: Option<String>,
    /// After a signal, the shell's thread may still try to start a node.
    is_closed: bool,
}

impl State {
    fn first_member(&mut self) -> u8 {
        let mut states = self.processes.iter_mut().map(|process| process.as_mut().map(Process::state)).zip(1..);
        states.find(|(state, _)| *state != Some(NodeState::Left)).map_or(1, |(_, number)| number)
    }
}

fn text(error: anyhow::Error) -> String {
    format!("{error:#}")
}

impl Cluster {
    /// A cluster of at least `count` nodes, and of all that have data in the directory. No node runs yet.
    pub fn new(first: Ipv4Addr, count: u8, directory: &Directory) -> Result<Cluster> {
        first.to_bits().checked_add(u32::from(NODES_MAX)).context("no such addresses")?;
        let files = directory.files.clone();
        let count = (count..=NODES_MAX).rfind(|number| files.data(*number).exists()).unwrap_or(count);
        let state = State { processes: (0..count).map(|_| None).collect(), password: None, is_closed: false };
        let program = std::env::current_exe().context("cannot find the starling binary")?;
        Ok(Cluster { program, first, files, state: Mutex::new(state) })
    }

    pub fn has_data(&self, number: u8) -> bool {
        self.files.data(number).exists()
    }

    pub fn was_added(&self, number: u8) -> bool {
        self.files.added_marker(number).exists()
    }

    pub fn password_file(&self) -> PathBuf {
        self.files.password_file()
    }

    /// The number of the first node that has not left the cluster.
    pub fn first_member(&self) -> u8 {
        self.lock().first_member()
    }

    pub fn ready_line(&self, number: u8) -> Option<String> {
        self.lock().processes.get(usize::from(number) - 1)?.as_ref()?.ready_line()
    }

    /// Stops all nodes for good, and waits for their processes.
    pub fn close(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        for process in state.processes.iter_mut().flatten() {
            // A node that is not ready has no clients, and may be waiting for the others.
            let signal = if process.ready_line().is_some() { Signal::TERM } else { Signal::KILL };
            if let Err(error) = process.send(signal) {
                eprintln!("starling: a node cannot be stopped: {error}");
            }
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        while state.processes.iter_mut().flatten().any(|process| process.id().is_some()) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        state.processes.fill_with(|| None);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn address(&self, number: u8) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.first.to_bits() + u32::from(number) - 1)
    }

    fn spawn(&self, state: &mut State, number: u8) -> Result<Process> {
        ensure!(!state.is_closed, "the demo is ending");
        let address = self.address(number);
        if let Some(busy) = ports::check(address)? {
            bail!("node {number} needs {busy}, which another program uses. End that program, and try again");
        }
        let seed = self.address(state.first_member());
        let mut command = Command::new(&self.program);
        command.args(["demo-node", "--", &address.to_string(), &seed.to_string()]).arg(self.files.data(number));
        command.args(state.password.as_ref().map(|_| self.files.password_file()));
        Process::spawn(command, &self.files.log(number))
    }

    fn send(&self, number: u8, signal: Signal) -> Result<(), String> {
        let mut state = self.lock();
        let Some(process) = &mut state.processes[usize::from(number) - 1] else { return Ok(()) };
        process.send(signal).map_err(|error| format!("node {number}: {error}"))
    }
}

impl DemoCluster for Cluster {
    fn nodes(&self) -> Vec<DemoNode> {
        let describe = |(process, number): (&mut Option<Process>, u8)| DemoNode {
            number,
            address: self.address(number),
            state: process.as_mut().map_or(NodeState::Stopped, Process::state),
            process_id: process.as_mut().and_then(Process::id),
            log: self.files.log(number),
        };
        self.lock().processes.iter_mut().zip(1..).map(describe).collect()
    }

    fn start(&self, number: u8) -> Result<(), String> {
        let mut state = self.lock();
        let process = self.spawn(&mut state, number).map_err(text)?;
        state.processes[usize::from(number) - 1] = Some(process);
        Ok(())
    }

    fn stop(&self, number: u8) -> Result<(), String> {
        self.send(number, Signal::TERM)
    }

    fn kill(&self, number: u8) -> Result<(), String> {
        self.send(number, Signal::KILL)
    }

    fn add(&self) -> Result<u8, String> {
        let mut state = self.lock();
        let number = u8::try_from(state.processes.len() + 1).ok().filter(|number| *number <= NODES_MAX);
        let number = number.ok_or_else(|| format!("a demo has at most {NODES_MAX} nodes"))?;
        let process = self.spawn(&mut state, number).map_err(text)?;
        state.processes.push(Some(process));
        let marker = self.files.added_marker(number);
        std::fs::write(&marker, "").map_err(|error| format!("{}: {error}", marker.display()))?;
        Ok(number)
    }

    fn require_logins(&self, are_required: bool) -> Result<(), String> {
        self.lock().password = are_required.then(|| self.files.password()).transpose().map_err(text)?;
        Ok(())
    }

    fn superuser(&self) -> Option<LoginArgs> {
        let (username, password) = (Settings::default().auth_superuser_name, self.lock().password.clone()?);
        Some(LoginArgs { username: Some(username), password: Some(password), ..LoginArgs::default() })
    }

    fn report(&self, number: u8, path: &str, login: &LoginArgs) -> Result<Value, String> {
        let endpoint = Endpoint::new(&self.address(number).to_string(), Settings::default().admin_port, login);
        endpoint.and_then(|endpoint| endpoint.get(path)).map_err(text)
    }
}
