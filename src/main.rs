//! Starling: one binary whose subcommands are wired here.

#[macro_use]
mod output;

mod admin;
mod command_line;
mod demo;
mod node;
mod packaging;
mod parent;
mod profile;
mod setup;
mod test_node;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use starling_bench::BenchCommand;
use starling_shell::{MigrateCommand, ShellCommand, StreamCommand};

/// One allocator for Rust and for RocksDB.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// A database for applications that must keep reading and writing while machines fail. It speaks CQL, the SQL-like language of
/// Apache Cassandra.
#[derive(Parser)]
#[command(name = "starling", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a node.
    Node(node::NodeArguments),
    /// Write the certificates, keys and settings of a secure cluster.
    Setup(setup::SetupCommand),
    /// Run a small cluster on this machine, with a shell and a guided tour.
    Demo(demo::DemoArguments),
    /// Run one node for `starling demo`.
    #[command(hide = true)]
    DemoNode(demo::node::DemoNodeArguments),
    /// Run a throw-away node for the tests of an application.
    ///
    /// The node listens on free ports of 127.0.0.1, and prints one line when it is ready:
    /// `ready host_id=ID cql=IP:PORT internode=IP:PORT admin=IP:PORT`. Each keyspace gets one replica, whatever its definition says.
    /// On SIGTERM or SIGINT, or when the process that started it has ended, the node ends and removes its data.
    TestNode(test_node::TestNodeArguments),
    /// Run CQL statements, interactively or from a script.
    Shell(Box<ShellCommand>),
    /// Put load on any server that speaks CQL, and measure it.
    Bench(Box<BenchCommand>),
    /// Inspect and operate a running cluster, as nodetool does.
    Admin(Box<admin::AdminArguments>),
    /// Copy schema, roles and data from a Cassandra or Starling cluster.
    Migrate(Box<MigrateCommand>),
    /// Export the changes of a table to Kafka or to a file.
    Stream(Box<StreamCommand>),
    /// Print the script that completes these commands in your shell.
    Completions {
        /// The shell that will run the script.
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a directory.
    #[command(hide = true)]
    ManualPages { directory: PathBuf },
}

fn main() -> ExitCode {
    let arguments = match command_line::parse::<Arguments>() {
        Ok(arguments) => arguments,
        Err(answered) => return finish(answered),
    };
    finish(match arguments.command {
        Command::Node(arguments) => arguments.run(),
        Command::Setup(arguments) => setup::run(&arguments),
        Command::Demo(arguments) => match demo::run(&arguments) {
            Ok(code) => return exit_code(code),
            Err(error) => Err(error),
        },
        Command::DemoNode(arguments) => demo::node::run(arguments),
        Command::TestNode(arguments) => test_node::run(arguments),
        Command::Shell(arguments) => return exit_code(starling_shell::run_command(*arguments)),
        Command::Bench(arguments) => starling_bench::run(*arguments),
        Command::Admin(arguments) => admin::run(&arguments),
        Command::Migrate(arguments) => return exit_code(starling_shell::migrate(&arguments)),
        Command::Stream(arguments) => return exit_code(starling_shell::stream(&arguments)),
        Command::Completions { shell } => packaging::print_completions(command_line::definition::<Arguments>(), shell),
        Command::ManualPages { directory } => {
            packaging::write_manual_pages(command_line::definition::<Arguments>(), &directory)
        }
    })
}

fn finish(outcome: anyhow::Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("starling: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn exit_code(code: i32) -> ExitCode {
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}
