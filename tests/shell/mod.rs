//! The shell in scripts and at a terminal, and COPY.

mod advice;
mod copy;
mod copy_decisions;
mod copy_files;
mod copy_proposal;
mod copy_resume;
mod scripts;
mod terminal;
mod transactions;

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use crate::harness::{Cluster, program};

/// One node with the keyspace `ks`. The cluster's directory is the shell's home and working directory.
pub struct Shell {
    pub cluster: Cluster,
}

#[derive(Debug)]
pub struct Ended {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

fn ended(command: &mut Command, input: &[u8]) -> Ended {
    let mut child = command.spawn().unwrap();
    // The shell may end without reading its input.
    let _ = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ended { code: output.status.code(), stdout: text(&output.stdout), stderr: text(&output.stderr) }
}

impl Shell {
    pub fn start(name: &str, schema: &str) -> Shell {
        Shell::on(Cluster::with_long_timeouts(name).with_nodes(1), schema)
    }

    pub fn on(cluster: Cluster, schema: &str) -> Shell {
        let shell = Shell { cluster };
        let keyspace = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}";
        let ended = ended(shell.bare().args([&shell.host(), "-e", &format!("{keyspace}; USE ks; {schema}")]), b"");
        assert_eq!(ended.code, Some(0), "{ended:?}");
        shell
    }

    fn host(&self) -> String {
        self.cluster.address(0).to_string()
    }

    /// `starling shell` without arguments.
    fn bare(&self) -> Command {
        let mut command = Command::new(program());
        command
            .args(["shell", "--request-timeout", "120"])
            .current_dir(self.cluster.folder())
            .env("HOME", self.cluster.folder());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.bare();
        command.args([&self.host(), "-k", "ks"]).args(arguments);
        command
    }

    pub fn run(&self, statements: &str) -> Ended {
        ended(&mut self.command(&["-e", statements]), b"")
    }

    /// The standard output of statements that must succeed.
    pub fn ok(&self, statements: &str) -> String {
        let ended = self.run(statements);
        assert_eq!(ended.code, Some(0), "{statements}: {ended:?}");
        ended.stdout
    }

    /// The standard error of statements that must fail.
    pub fn error(&self, statements: &str) -> String {
        let ended = self.run(statements);
        assert_eq!(ended.code, Some(1), "{statements}: {ended:?}");
        ended.stderr
    }

    /// The sorted rows of a query, as JSON.
    pub fn rows(&self, query: &str) -> Vec<String> {
        let mut rows: Vec<String> = self.ok(&format!("FORMAT jsonl; {query}")).lines().map(str::to_owned).collect();
        rows.sort();
        rows
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.cluster.folder().join(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.cluster.folder().join(name)).unwrap()
    }

    fn has_file(&self, name: &str) -> bool {
        self.cluster.folder().join(name).exists()
    }
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// For texts whose characters are the same in Latin-1 and in Windows-1252.
fn windows_1252(text: &str) -> Vec<u8> {
    text.chars().map(|character| u8::try_from(character).unwrap()).collect()
}
