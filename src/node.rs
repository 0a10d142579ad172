//! `starling node`: the settings file, and a flag for each setting that has one.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow};
use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use starling_node::settings::{Configuration, Flags, Setting, Settings};

/// Below this `memory_limit`, a node has no room for the freed memory that jemalloc keeps for reuse. With large values, that
/// memory reaches 200 MiB.
const TIGHT_MEMORY_BYTES: u64 = 1 << 30;

/// Arguments of `starling node`.
pub struct NodeArguments {
    config: Option<PathBuf>,
    flags: Flags,
    damaged_files: Vec<PathBuf>,
}

impl NodeArguments {
    /// Runs the node until it is stopped.
    pub fn run(&self) -> Result<()> {
        let (configuration, remarks) = Configuration::load(self.config.as_deref(), &self.flags)
            .map_err(|error| anyhow!("{error:#}\nSee settings.md in the manual."))?;
        let settings = configuration.settings();
        if settings.memory_limit.is_some_and(|limit| limit.bytes < TIGHT_MEMORY_BYTES) {
            starling_allocator::return_freed_memory_soon().context("cannot configure jemalloc")?;
        }
        #[allow(clippy::print_stderr, reason = "the node's log has not begun")]
        if !self.damaged_files.is_empty() {
            eprintln!("{}", starling_node::server::discard_damaged_blocks(settings, &self.damaged_files)?.join("\n"));
        }
        starling_node::server::run_configured_node(configuration, &remarks)
    }
}

impl Args for NodeArguments {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config").long("config").value_name("FILE").value_parser(value_parser!(PathBuf));
        let config = config.help("Settings file in YAML, which may be a cassandra.yaml");
        let force = Arg::new("force").long("force").action(ArgAction::SetTrue);
        let force = force.help("Replace a dead member even if it held the only copy of some data");
        let damaged =
            Arg::new("damaged").long("discard-damaged").value_name("FILE").value_parser(value_parser!(PathBuf));
        let damaged = damaged
            .action(ArgAction::Append)
            .help("First discard the damaged blocks of this data file, so that repair replaces them");
        let settings = Settings::declared();
        settings.iter().fold(command.arg(config).arg(force).arg(damaged), |command, setting| match setting.flag {
            // A flag may stand for several settings.
            Some((flag, _)) if command.get_arguments().any(|argument| argument.get_id() == flag) => command,
            Some((flag, placeholder)) => command.arg(argument(setting, flag, placeholder)),
            None => command,
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// The setting's description, unless that does not fit the flag.
fn help(setting: &Setting, flag: &str) -> &'static str {
    match flag {
        "listen" => {
            "Address on which the node listens for other nodes and for clients. Unless it is a loopback address, clients must log in"
        }
        "data-dir" => "The directory in which the node stores its data",
        "seed" => {
            "A node to contact at start: an address or a host name, optionally with a port. Repeat the flag for more seeds. The first seed creates the cluster, and so does a node without seeds"
        }
        _ => setting.description.trim_end_matches('.'),
    }
}

fn argument(setting: &Setting, flag: &'static str, placeholder: &'static str) -> Arg {
    let key = setting.key;
    // A host name is looked up when the settings are loaded.
    let is_name =
        move |text: &OsString| key.ends_with("_address") && text.to_string_lossy().contains(char::is_alphabetic);
    let check = move |text: OsString| match is_name(&text) {
        true => Ok(text),
        false => Settings::default().set(key, std::slice::from_ref(&text)).map(|()| text),
    };
    Arg::new(flag)
        .long(flag)
        .value_name(placeholder)
        .action(if setting.is_list { ArgAction::Append } else { ArgAction::Set })
        .value_parser(OsStringValueParser::new().try_map(check))
        .help(help(setting, flag))
}

impl FromArgMatches for NodeArguments {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |setting: &Setting| {
            let texts = matches.get_many::<OsString>(setting.flag?.0)?;
            Some((setting.key, texts.cloned().collect()))
        };
        let force = matches.get_flag("force").then(|| ("accept_data_loss", vec![OsString::from("true")]));
        let flags = Settings::declared().iter().filter_map(given).chain(force).collect();
        let damaged_files = matches.get_many("damaged").into_iter().flatten().cloned().collect();
        Ok(NodeArguments { config: matches.get_one("config").cloned(), flags, damaged_files })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
