//! Carries out the shell's own commands.

use std::fs::File;
use std::io::IsTerminal;

use super::{OnError, PAGE_ROWS, Shell};
use crate::command::{Capture, Command, Paging};
use crate::cqlshrc::expand_home;
use crate::error_text::Failure;
use crate::input::Script;
use crate::language::schema::all_rows;
use crate::language::words;
use crate::terminal::NoEcho;
use crate::terminal::password;
use crate::{copy, help};

/// Maximum nesting of files that run others with SOURCE.
const SOURCE_DEPTH_MAX: usize = 16;

const SAMPLE_HINT: &str = "The keyspace sample has the tables planets and moons. Try:
  SELECT name, diameter_km FROM sample.planets;
  \\chart";

const SAMPLE_FEATURES_HINT: &str = "The table missions has a text index and a view. The table accounts allows
transactions, and has a change stream. Try:
  SELECT name, summary FROM sample.missions WHERE summary : 'landing';
  SELECT name, launched FROM sample.missions_by_planet WHERE planet = 'Mars';
  SELECT sequence, name, balance FROM sample.accounts_changes WHERE shard = 0;";

const SAMPLE_WITHOUT_FEATURES: &str =
    "Because of the error above, the tables missions and accounts are missing or incomplete.";

/// Changes a setting if the command says so, and returns its state as a word.
fn switch(setting: &mut bool, change: Option<bool>) -> &'static str {
    *setting = change.unwrap_or(*setting);
    if *setting { "on" } else { "off" }
}

fn toggle(setting: &mut bool) -> &'static str {
    switch(setting, Some(!*setting))
}

impl Shell {
    pub(super) async fn command(&mut self, command: Command, script: &mut Script, depth: usize) -> Result<(), Failure> {
        let message = match command {
            Command::Exit => return Ok(()),
            Command::Help(topic) => return self.show_text(&help::help(topic.as_deref())?),
            Command::Consistency(None) => format!("Current consistency level is {}.", self.consistency),
            Command::Consistency(Some(level)) => {
                self.consistency = level;
                format!("Consistency level set to {level}.")
            }
            Command::SerialConsistency(None) => {
                let level = self.serial_consistency.unwrap_or(starling_driver::ConsistencyLevel::Serial);
                format!("Current serial consistency level is {level}.")
            }
            Command::SerialConsistency(Some(level)) => {
                self.serial_consistency = Some(level);
                format!("Serial consistency level set to {level}.")
            }
            Command::Paging(change) => self.set_paging(change),
            Command::Expand(change) => format!("Expanded output is {}.", switch(&mut self.expand, change)),
            Command::ToggleExpand => format!("Expanded output is {}.", toggle(&mut self.expand)),
            Command::ToggleElapsed => format!("Elapsed time is {}.", toggle(&mut self.shows_elapsed)),
            Command::Tracing(change) => format!("Tracing is {}.", switch(&mut self.is_tracing, change)),
            Command::Elapsed(change) => format!("Elapsed time is {}.", switch(&mut self.shows_elapsed, change)),
            Command::Format(format) => {
                self.settings.format = format.unwrap_or(self.settings.format);
                format!("The format is {}.", format!("{:?}", self.settings.format).to_lowercase())
            }
            Command::Capture(change) => self.set_capture(change)?,
            Command::ShowVersion => self.versions().await?,
            Command::ShowHost => self.connected_to(),
            Command::ShowViews => return self.show_views().await,
            Command::ShowStreams => return self.show_streams().await,
            Command::ShowSession(id) => return self.show_trace(id).await,
            Command::Login(role, password) => self.log_in(role, password).await?,
            Command::Source(path) => {
                let mut script = Script::of_file(&expand_home(&path), self.settings.encoding)?;
                return self.source(&mut script, depth).await;
            }
            Command::Sample => self.create_sample(depth).await?,
            Command::Clear => {
                put!("\x1b[2J\x1b[H");
                return Ok(());
            }
            Command::Describe(statement) => return self.describe(&statement, false).await,
            Command::DescribeBriefly(statement) => return self.describe(&statement, true).await,
            Command::Copy(statement) => {
                let uses_terminal = words(&statement).iter().any(|word| word.is_any(&["stdin", "stdout"]));
                let _silence = (self.settings.is_interactive && !uses_terminal).then(NoEcho::begin);
                let copied = Box::pin(copy::run(self, &statement, script)).await;
                self.resumable = Default::default();
                return copied;
            }
            Command::Watch(pause, times) => return self.watch(pause, times).await,
            Command::Chart => return self.chart().await,
            Command::Demo(command) => return Box::pin(self.demo_command(command, depth)).await,
        };
        self.tell(&message);
        Ok(())
    }

    pub fn connected_to(&self) -> String {
        format!("Connected to {} at {}.", self.session.cluster_name(), self.settings.host)
    }

    fn set_paging(&mut self, change: Option<Paging>) -> String {
        match change {
            None => {}
            Some(Paging::On) => self.page_rows = self.page_rows.or(Some(PAGE_ROWS)),
            Some(Paging::Off) => self.page_rows = None,
            Some(Paging::Rows(rows)) => self.page_rows = Some(rows),
        }
        match self.page_rows {
            Some(rows) => format!("Query paging is on, {rows} rows at a time."),
            None => "Query paging is off.".to_owned(),
        }
    }

    fn set_capture(&mut self, change: Option<Capture>) -> Result<String, String> {
        match change {
            None => {}
            Some(Capture::Off) => self.capture = None,
            Some(Capture::File(name)) => {
                let file = File::options().create(true).append(true).open(expand_home(&name));
                self.capture = Some((name.clone(), file.map_err(|error| format!("{name}: {error}"))?));
            }
        }
        Ok(match &self.capture {
            Some((name, _)) => format!("Now capturing query output to '{name}'."),
            None => "Query output is not captured.".to_owned(),
        })
    }

    pub async fn source(&mut self, script: &mut Script, depth: usize) -> Result<(), Failure> {
        if depth == SOURCE_DEPTH_MAX {
            return Err("files include each other too deeply".into());
        }
        let ending = Box::pin(self.run_script(script, OnError::Stop, depth + 1)).await;
        if ending.has_failed { Err(Failure::default()) } else { Ok(()) }
    }

    /// Three replicas, so that a node can be stopped, or fewer if a datacenter has fewer nodes.
    pub(super) async fn fitting_replication_factor(&mut self) -> Result<usize, Failure> {
        let mut nodes: Vec<(String,)> = all_rows(&mut self.session, "SELECT data_center FROM system.local").await?;
        nodes.extend(all_rows(&mut self.session, "SELECT data_center FROM system.peers").await?);
        let smallest = nodes.iter().map(|node| nodes.iter().filter(|other| *other == node).count()).min();
        Ok(smallest.unwrap_or(1).min(3))
    }

    async fn create_sample(&mut self, depth: usize) -> Result<String, Failure> {
        let text =
            include_str!("sample.cql").replace("REPLICAS", &self.fitting_replication_factor().await?.to_string());
        self.source(&mut Script::of_text(Some("SAMPLE".to_owned()), text), depth).await?;
        // The planets are useful by themselves, on a cluster whose guardrails or older nodes refuse the rest.
        let mut features = Script::of_text(Some("SAMPLE".to_owned()), include_str!("sample_features.cql").to_owned());
        let has_features = self.source(&mut features, depth).await.is_ok();
        Ok(format!("{SAMPLE_HINT}\n{}", if has_features { SAMPLE_FEATURES_HINT } else { SAMPLE_WITHOUT_FEATURES }))
    }

    /// Keeps the keyspace. If the login fails, the old session stays.
    async fn log_in(&mut self, role: String, password: Option<String>) -> Result<String, Failure> {
        let password = match password {
            Some(password) => password,
            None if std::io::stdin().is_terminal() => {
                password::ask(&format!("Password of {role}: ")).map_err(|error| error.to_string())?
            }
            None => return Err("LOGIN needs a password, because there is no terminal to ask for it".into()),
        };
        let builder = self.settings.builder.clone().credentials(&role, &password);
        let in_keyspace =
            self.session.keyspace().into_iter().fold(builder.clone(), |builder, name| builder.keyspace(name));
        self.session = in_keyspace.connect_to_node().await?;
        if let Some(demo) = &mut self.demo {
            demo.note_login(&role, &password);
        }
        let message = format!("Now connected as {role}.");
        (self.settings.builder, self.settings.role) = (builder, Some(role));
        self.logins += 1;
        Ok(message)
    }

    async fn versions(&mut self) -> Result<String, Failure> {
        let query = "SELECT release_version, cql_version FROM system.local";
        let (release, cql): (String, String) = all_rows(&mut self.session, query).await?.pop().unwrap_or_default();
        let (own, protocol) = (env!("CARGO_PKG_VERSION"), self.session.protocol_version().unwrap_or_default());
        Ok(format!("[shell {own} | Starling {release} | CQL spec {cql} | Native protocol v{protocol}]"))
    }
}
