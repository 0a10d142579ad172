//! The README's example, the command TOUR and the page of the tour, in the shell of `starling demo`.

use std::io::{BufRead, BufReader, PipeReader, Write};
use std::process::{Child, Command, Output, Stdio};

use super::first_statements;
use super::pages::check_output;
use crate::harness::{Cluster, manual, program, skip, wait_until};

const PROMPT_END: &str = "]>";

/// A tmux server in the cluster's directory. The demo opens its shell only in a terminal.
struct Terminal {
    cluster: Cluster,
    /// The number of prompts on the screen.
    prompts: usize,
}

impl Terminal {
    fn tmux(&self, arguments: &[&str]) -> Output {
        let directory = self.cluster.folder();
        Command::new("tmux")
            .args(["-f", "/dev/null", "-S"])
            .arg(directory.join("tmux"))
            .args(arguments)
            .envs(["HOME", "TMPDIR", "XDG_DATA_HOME"].map(|name| (name, &directory)))
            .env("STARLING_DEV_CA", directory.join("dev-ca"))
            .output()
            .unwrap()
    }

    /// Starts a demo, and waits for its prompt. Skips the test if there is no tmux.
    fn open(test: &str) -> Option<Terminal> {
        if Command::new("tmux").arg("-V").output().is_err() {
            skip(test, "tmux is not installed");
            return None;
        }
        let terminal = Terminal { cluster: Cluster::new("documented-demo"), prompts: 1 };
        let (binary, address) = (program().display().to_string(), terminal.cluster.address(0).to_string());
        terminal.tmux(&["new-session", "-d", "-x", "200", "-y", "500", &binary, "demo", "--listen", &address]);
        terminal.wait_for_screen(|screen| screen.contains(PROMPT_END));
        Some(terminal)
    }

    fn send(&self, keys: &str) {
        self.tmux(&["send-keys", "-l", keys]);
    }

    fn wait_for_screen(&self, is_expected: impl Fn(&str) -> bool) -> String {
        let mut screen = String::new();
        wait_until("the screen is as expected", || {
            let captured = self.tmux(&["capture-pane", "-p"]);
            assert!(captured.status.success(), "the demo has ended: {screen}");
            screen = String::from_utf8_lossy(&captured.stdout).into_owned();
            is_expected(&screen)
        });
        screen
    }

    /// Types a line, waits for the next prompt, and returns the text between the last two prompts.
    fn enter(&mut self, line: &str) -> String {
        self.send(&format!("{line}\r"));
        self.prompts += 1;
        let screen = self.wait_for_screen(|screen| screen.matches(PROMPT_END).count() >= self.prompts);
        screen.rsplit(PROMPT_END).nth(1).unwrap().to_owned()
    }

    /// Begins the tour, and presses Enter until the tour waits after this step.
    fn tour_until(&self, last_step: usize) {
        for step in 0..=last_step {
            self.send(if step == 0 { "TOUR\r" } else { "\r" });
            let screen = self.wait_for_screen(|screen| {
                let tour = screen.rsplit(PROMPT_END).next().unwrap();
                let has_ended = screen.matches(PROMPT_END).count() > self.prompts;
                has_ended
                    || (step == 0 || tour.contains(&format!("--- {step} of "))) && tour.contains("[Enter continues")
            });
            assert_eq!(screen.matches(PROMPT_END).count(), self.prompts, "the tour has ended: {screen}");
        }
    }

    fn exit(self) {
        self.send("EXIT\r");
        wait_until("the demo has ended", || !self.tmux(&["has-session"]).status.success());
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.tmux(&["kill-server"]);
    }
}

#[test]
fn the_readme_works_in_the_demo() {
    let Some(mut terminal) = Terminal::open("the README in the demo") else { return };
    let printed: Vec<String> = first_statements().lines().map(|statement| terminal.enter(statement)).collect();
    assert!(printed.last().unwrap().contains("12.50"), "{printed:?}");
    terminal.exit();
}

#[test]
fn the_tour_can_be_left_and_taken_again() {
    let Some(mut terminal) = Terminal::open("the tour") else { return };
    terminal.enter("SELECT key FROM system.local;");
    terminal.send("\\watch 600\r");
    terminal.wait_for_screen(|screen| screen.contains("Ctrl-C ends it"));
    terminal.send("\x03");
    terminal
        .wait_for_screen(|screen| screen.rsplit_once("Cancelled").is_some_and(|(_, rest)| rest.contains(PROMPT_END)));
    terminal.prompts = terminal.wait_for_screen(|_| true).matches(PROMPT_END).count();
    assert_eq!(terminal.enter("NODES").matches("| up ").count(), 3, "Ctrl-C has ended no node");

    terminal.tour_until(2);
    let left = terminal.enter("q");
    assert!(left.contains("Node 3 is dead") && left.contains("Node 3 is up") && left.contains("ONE again"), "{left}");

    terminal.tour_until(8);
    let tour = terminal.enter("");
    let counts = tour.lines().filter_map(|line| line.strip_suffix(" delivered.")?.rsplit(' ').next()?.parse().ok());
    let delivered: Vec<u32> = counts.collect();
    assert!(delivered[1] >= delivered[0] + 2, "both missed writes have arrived as hints: {tour}");
    let mut rest = tour.replace('│', "|").split_whitespace().collect::<String>();
    let waiting = "killed|…delivered…Node3isup…delivered";
    let own_copy = "Node2hasstopped…swift|40wren|1";
    let features = "ada|70bob|50…starling|Flockssing(1row…|insert|…|update|…|update|…Thatwasthetour";
    for expected in ["DROPKEYSPACEtour", waiting, own_copy, features].iter().flat_map(|texts| texts.split('…')) {
        rest = rest.split_once(expected).unwrap_or_else(|| panic!("no {expected} in {tour}")).1.to_owned();
    }
    terminal.exit();
}

/// A demo whose shell reads a pipe.
struct Piped {
    demo: Child,
    output: BufReader<PipeReader>,
}

impl Piped {
    fn start(cluster: &Cluster) -> Piped {
        let (output, writer) = std::io::pipe().unwrap();
        let demo = Command::new(program())
            .args(["demo", "--listen", &cluster.address(0).to_string(), "-f", "-"])
            .env("TMPDIR", cluster.folder())
            .env("STARLING_DEV_CA", cluster.folder().join("dev-ca"))
            .stdin(Stdio::piped())
            .stderr(writer.try_clone().unwrap())
            .stdout(writer)
            .spawn()
            .unwrap();
        Piped { demo, output: BufReader::new(output) }
    }

    /// Returns the results and errors. The answer to a last command marks their end.
    fn run(&mut self, block: &str) -> String {
        writeln!(self.demo.stdin.as_ref().unwrap(), "{block}\nEXPAND").unwrap();
        let mut printed = String::new();
        while !printed.ends_with("Expanded output is off.\n") {
            assert!(self.output.read_line(&mut printed).unwrap() > 0, "the demo has ended: {printed}");
        }
        printed
    }
}

impl Drop for Piped {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.demo.kill();
        let _ = self.demo.wait();
    }
}

#[test]
fn the_page_of_the_tour_works() {
    let cluster = Cluster::new("documented-tour");
    let mut demo = Piped::start(&cluster);
    let blocks = manual::blocks(manual::page("tour.md"));
    let mut printed = String::new();
    for (index, block) in blocks.iter().enumerate().filter(|(_, block)| block.language == "sql") {
        // A reader takes longer from one block to the next than the cluster needs for its work in the background.
        let mut wait_for =
            |question: &str, is_done: fn(&str) -> bool| wait_until(question, || is_done(&demo.run(question)));
        if block.code.starts_with("NODES") {
            wait_for("NODES", |nodes| nodes.contains(" stored, "));
        } else if block.code.starts_with("STOP NODE") {
            wait_until("node 3 has the row", || has_proteus(&cluster));
        } else if block.code.contains("accounts_changes") {
            wait_for(block.code, |changes| changes.contains("ada |      70") && changes.contains("bob |      50"));
        }
        printed = demo.run(block.code);
        check_output(block, blocks.get(index + 1), &printed);
    }
    let advice = printed.lines().find_map(|line| line.strip_prefix("  starling ")).unwrap();
    let list_roles = |words: usize| {
        let mut shell = Command::new(program());
        shell.args(advice.split(' ').take(words)).args(["-e", "LIST ROLES"]).output().unwrap().status.code()
    };
    assert_eq!((list_roles(usize::MAX), list_roles(2)), (Some(0), Some(2)), "with and without the login");
    drop(demo.demo.stdin.take());
    assert!(demo.demo.wait().unwrap().success());
}

fn has_proteus(cluster: &Cluster) -> bool {
    let query = "SELECT name FROM sample.moons WHERE planet = 'Neptune'";
    let output = Command::new(program()).args(["shell", &cluster.address(2).to_string(), "-e", query]).output();
    String::from_utf8_lossy(&output.unwrap().stdout).contains("Proteus")
}
