//! The command TOUR. At a terminal it waits for Enter before each step; in a script it runs through.

mod steps;

use starling_driver::{ConsistencyLevel, NodeSession, QueryOptions};

use super::control::{list, wait_until};
use super::listing::{Hints, members};
use super::{Demo, DemoNode};
use crate::error_text::Failure;
use crate::input::Script;
use crate::language::highlight::highlight;
use crate::render::{Style, prose};
use crate::run::Shell;
use crate::terminal;
use steps::{FAREWELL, INTRODUCTION, Part, SIGHTINGS, STEPS};

/// With fewer nodes, a quorum does not survive the loss of one.
const NODES_MIN: u8 = 3;
/// Paragraphs are at most this wide.
const TEXT_COLUMNS: usize = 80;
const KEYSPACE_QUERY: &str = "SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = 'tour'";

struct Tour<'a> {
    shell: &'a mut Shell,
    demo: Demo,
    /// The numbers of the nodes other than the last.
    others: Vec<u8>,
    /// The node that is killed.
    last: DemoNode,
    /// The nesting of scripts, as for SOURCE.
    depth: usize,
}

impl Shell {
    pub(super) async fn tour(&mut self, depth: usize) -> Result<(), Failure> {
        let demo = self.the_demo()?;
        let mut nodes = demo.remaining_nodes();
        let last = nodes.pop().filter(|_| nodes.len() + 1 >= usize::from(NODES_MIN)).ok_or_else(|| {
            format!(
                "The tour needs {NODES_MIN} nodes, so that a majority survives the loss of one. ADD NODE adds a node."
            )
        })?;
        let others = nodes.iter().map(|node| node.number).collect();
        let consistency = self.consistency;
        let outcome = Tour { shell: self, demo, others, last, depth }.take().await;
        if std::mem::replace(&mut self.consistency, consistency) != consistency {
            self.tell(&format!("The consistency level is {consistency} again."));
        }
        outcome
    }
}

async fn count_rows(session: &mut NodeSession, query: &str, level: ConsistencyLevel) -> Result<usize, Failure> {
    Ok(session.query(query, &QueryOptions::default().consistency(level)).await?.rows().len())
}

impl Tour<'_> {
    async fn take(&mut self) -> Result<(), Failure> {
        self.say(&format!("\n{INTRODUCTION}"));
        self.start_all_nodes().await?;
        let has_keyspace = count_rows(&mut self.shell.session, KEYSPACE_QUERY, ConsistencyLevel::One).await? > 0;
        if has_keyspace {
            self.say("That keyspace exists, so the tour begins by dropping it with all its tables.");
        }
        for (step, number) in STEPS.iter().zip(1..) {
            if !self.goes_on() {
                self.start_all_nodes().await?;
                self.shell.tell("You have left the tour. TOUR begins it again.");
                return Ok(());
            }
            let title = format!("{number} of {}: {}", STEPS.len(), step.title);
            self.shell.tell(&Style::Type.paint_if(self.has_colors(), &format!("--- {title} ---")));
            if has_keyspace && number == 1 {
                self.run("DROP KEYSPACE tour;").await?;
            }
            for part in step.parts {
                self.perform(part).await?;
            }
        }
        self.say(FAREWELL);
        Ok(())
    }

    async fn perform(&mut self, part: &Part) -> Result<(), Failure> {
        let (demo, first, last) = (&self.demo, self.others[0], &self.last);
        match *part {
            Part::Say(text) => self.say(text),
            Part::Run(statement) => self.run(statement).await?,
            Part::AwaitHints(count) => {
                // The count alone could be reached by the hints of an earlier tour. By the time that a node is known to be
                // down, the writes to it have timed out.
                let are_stored = async || {
                    let status = demo.report(first, "/v1/status").await?;
                    Ok(members(&status, "nodes", last).any(|member| member["state"] == "DN")
                        && Hints::of(demo).await?.waiting_for(last) >= count)
                };
                wait_until(&format!("the other nodes notice that node {} is down", last.number), are_stored).await?;
            }
            Part::AwaitDelivery(rows) => {
                // A read at ONE stays on this node, and repairs nothing.
                let mut session = demo.builder(last)?.connect_to_node().await?;
                let are_delivered = async || {
                    Ok(Hints::of(demo).await?.waiting_for(last) == 0
                        && count_rows(&mut session, SIGHTINGS, ConsistencyLevel::One).await? >= rows)
                };
                wait_until("the hints are delivered", are_delivered).await?;
            }
            Part::RunWithRows(rows, query) => {
                // An index refuses queries while it is built. Any lasting error is shown by the query itself, below.
                let session = &mut self.shell.session;
                let has_rows = async || {
                    Ok(count_rows(session, query, ConsistencyLevel::Quorum).await.is_ok_and(|found| found >= rows))
                };
                let waited = wait_until("the rows have arrived", has_rows).await;
                self.run(query).await.and(waited)?;
            }
        }
        Ok(())
    }

    async fn start_all_nodes(&mut self) -> Result<(), Failure> {
        match list(self.demo.numbers_not_up()) {
            down if down.is_empty() => Ok(()),
            down => self.run(&format!("START NODE {down}")).await,
        }
    }

    fn has_colors(&self) -> bool {
        self.shell.settings.has_colors && self.shell.settings.is_interactive
    }

    fn filled(&self, text: &str) -> String {
        let count = self.others.len() + 1;
        text.replace("{last}", &self.last.number.to_string())
            .replace("{count}", &count.to_string())
            .replace("{quorum}", &(count / 2 + 1).to_string())
            .replace("{others}", &list(self.others.iter().copied()))
    }

    fn say(&self, text: &str) {
        let width = self.shell.screen().map_or(TEXT_COLUMNS, |screen| screen.width.min(TEXT_COLUMNS));
        self.shell.tell(&format!("{}\n", prose::wrap(&self.filled(text), Some(width))));
    }

    /// Shows a statement as if it had been typed, and runs it.
    async fn run(&mut self, statement: &str) -> Result<(), Failure> {
        let statement = self.filled(statement);
        let shown = if self.has_colors() { highlight(&statement) } else { statement.clone() };
        self.shell.tell(&format!("> {}", shown.replace('\n', "\n  ")));
        self.shell.source(&mut Script::of_text(None, statement), self.depth).await
    }

    /// Waits for Enter at a terminal. Returns false after q, Ctrl-C or Ctrl-D.
    fn goes_on(&self) -> bool {
        if !self.shell.settings.is_interactive {
            self.shell.tell("");
            return true;
        }
        loop {
            let answer =
                terminal::ask("[Enter continues, q leaves the tour] ").map(|answer| answer.trim().to_lowercase());
            match answer.as_deref().map(|answer| answer.trim_end_matches(';')) {
                None | Some("q" | "quit" | "exit" | "\\q") => return false,
                Some("") => break,
                Some(_) => self.shell.tell("To type statements of your own, leave the tour first."),
            }
        }
        if self.shell.screen().is_some() {
            // The question becomes an empty line.
            put!("\x1b[1A\x1b[2K\n");
        }
        true
    }
}
