//! The README's example, typed into the shell of `starling demo`.

use std::process::{Command, Output};

use super::first_statements;
use crate::harness::{Cluster, program, skip, wait_until};

/// A tmux server in the cluster's directory. The demo opens its shell only in a terminal.
struct Terminal(Cluster);

impl Terminal {
    fn tmux(&self, arguments: &[&str]) -> Output {
        let directory = self.0.folder();
        Command::new("tmux")
            .args(["-f", "/dev/null", "-S"])
            .arg(directory.join("tmux"))
            .args(arguments)
            .envs(["HOME", "TMPDIR", "XDG_DATA_HOME"].map(|name| (name, &directory)))
            .env("STARLING_DEV_CA", directory.join("dev-ca"))
            .output()
            .unwrap()
    }

    /// Waits until the shell has shown so many prompts, and returns the text between the last two.
    fn wait_for_prompt(&self, count: usize) -> String {
        const PROMPT_END: &str = "]>";
        let mut screen = String::new();
        wait_until("the shell prompts", || {
            let captured = self.tmux(&["capture-pane", "-p"]);
            assert!(captured.status.success(), "the demo has ended: {screen}");
            screen = String::from_utf8_lossy(&captured.stdout).into_owned();
            screen.matches(PROMPT_END).count() >= count
        });
        screen.rsplit(PROMPT_END).nth(1).unwrap().to_owned()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.tmux(&["kill-server"]);
    }
}

#[test]
fn the_readme_works_in_the_demo() {
    if Command::new("tmux").arg("-V").output().is_err() {
        return skip("the README in the demo", "tmux is not installed");
    }
    let terminal = Terminal(Cluster::new("documented-demo"));
    let (binary, address) = (program().display().to_string(), terminal.0.prepare(&[]).address.to_string());
    terminal.tmux(&["new-session", "-d", "-x", "200", "-y", "200", &binary, "demo", "--listen", &address]);
    let mut printed = terminal.wait_for_prompt(1);
    for (statement, prompts) in first_statements().lines().zip(2..) {
        terminal.tmux(&["send-keys", "-l", &format!("{statement}\r")]);
        printed = terminal.wait_for_prompt(prompts);
    }
    assert!(printed.contains("12.50"), "{printed}");
    terminal.tmux(&["send-keys", "-l", "EXIT\r"]);
    wait_until("the demo has ended", || !terminal.tmux(&["has-session"]).status.success());
}
