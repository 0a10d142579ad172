//! Shell completions and manual pages, generated from the definition of the command line.

use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

/// Prints the script that completes the subcommands and flags in a shell.
pub fn print_completions(mut command: Command, shell: Shell) -> Result<()> {
    // The generator panics if its output fails.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "starling", &mut script);
    std::io::stdout().write_all(&script).context("cannot write the script")
}

/// Writes starling.1, and a page for each subcommand, such as starling-admin-status.1.
pub fn write_manual_pages(command: Command, directory: &Path) -> Result<()> {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    std::fs::create_dir_all(directory)
        .and_then(|()| write_pages(&command, directory))
        .with_context(|| format!("cannot write into {}", directory.display()))
}

fn write_pages(command: &Command, directory: &Path) -> std::io::Result<()> {
    Man::new(command.clone()).source(concat!("Starling ", env!("CARGO_PKG_VERSION"))).generate_to(directory)?;
    command.get_subcommands().filter(|verb| !verb.is_hide_set()).try_for_each(|verb| write_pages(verb, directory))
}
