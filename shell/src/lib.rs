//! `starling shell`: a CQL shell like cqlsh, for a terminal and for scripts.

#[macro_use]
mod output;

mod arguments;
mod command;
mod copy;
mod cqlshrc;
#[doc(hidden)]
pub mod demo;
mod encodings;
mod error_text;
mod help;
mod input;
mod language;
mod migrate;
mod render;
mod run;
mod settings;
mod stream;
mod table_rules;
mod terminal;
mod values;

pub use arguments::{LoginArgs, ShellArgs, ShellCommand};
use input::Script;
pub use migrate::{MigrateCommand, migrate};
use run::{Ending, OnError, Shell};
use settings::Settings;
pub use stream::{StreamCommand, stream};
use tokio::runtime::Runtime;

/// Runs the shell with only its basic arguments; see [`run_command`].
pub fn run(args: ShellArgs) -> i32 {
    run_command(args.into())
}

/// Runs the shell until it ends and returns the exit code: 0 for success, 1 if a statement of a script failed or the
/// output cannot be written, 2 if the node cannot be reached or the script cannot be read.
pub fn run_command(command: ShellCommand) -> i32 {
    run_with(command, None)
}

fn run_with(command: ShellCommand, demo: Option<demo::Demo>) -> i32 {
    if command.more.version {
        say!("starling shell {}", env!("CARGO_PKG_VERSION"));
        return i32::from(output::has_failed());
    }
    // Statements run on this thread, which may block. The driver's tasks run on the runtime's thread.
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error.to_string()),
    };
    let code = run_on(&runtime, command, demo).unwrap_or_else(|reason| fail(&reason));
    // A name may still be looked up, which can take long.
    runtime.shutdown_background();
    code.max(i32::from(output::has_failed()))
}

fn run_on(runtime: &Runtime, command: ShellCommand, demo: Option<demo::Demo>) -> Result<i32, String> {
    let settings = Settings::of(&command)?;
    let script = match (command.basic.execute, &command.basic.file) {
        (Some(text), _) => Some((Script::of_text(None, text), OnError::Stop)),
        // The demo reads standard input only on request, because without a terminal it runs until it is terminated.
        (None, Some(path)) if demo.is_some() && path.as_os_str() == "-" => {
            Some((Script::of_stdin(settings.encoding), OnError::GoOn))
        }
        (None, Some(path)) => Some((Script::of_file(path, settings.encoding)?, OnError::Stop)),
        (None, None) if settings.is_interactive => None,
        (None, None) => Some((Script::of_stdin(settings.encoding), OnError::GoOn)),
    };
    let mut shell = runtime.block_on(Shell::connect(settings))?;
    shell.demo = demo;
    let Some((mut script, on_error)) = script else { return terminal::run(runtime, &mut shell) };
    match runtime.block_on(shell.run_script(&mut script, on_error, 0)) {
        Ending { unreadable: Some(reason), .. } => Err(reason),
        Ending { has_failed, .. } => Ok(i32::from(has_failed)),
    }
}

fn fail(reason: &str) -> i32 {
    eprintln!("starling shell: {reason}");
    2
}

#[cfg(test)]
#[allow(dead_code, reason = "the driver's tests use the rest")]
#[path = "../../driver/tests/session/stub.rs"]
mod stub;
