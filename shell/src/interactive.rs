//! The interactive prompt, which collects lines until a statement is complete.

use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{Config, Editor};
use tokio::runtime::Runtime;

use crate::history;
use crate::script::{Item, items};
use crate::shell::{CommandResult, Shell};

/// Runs the prompt until EXIT or the end of the input, and returns the exit code.
pub fn run(runtime: &Runtime, shell: &mut Shell) -> i32 {
    let config = Config::builder().auto_add_history(false).build();
    let mut editor: Editor<(), FileHistory> = match Editor::with_config(config) {
        Ok(editor) => editor,
        Err(error) => return crate::fail(&error.to_string()),
    };
    let history_path = history::path();
    if let Some(path) = &history_path {
        // There is no history file before the first use.
        let _ = editor.load_history(path);
    }
    shell.at_prompt = true;
    say!("{}", shell.greeting());
    let code = read_lines(runtime, shell, &mut editor);
    if let Some(path) = &history_path
        && let Err(error) = history::save(editor.history(), path)
    {
        eprintln!("cannot save the history: {error}");
    }
    code
}

fn read_lines(runtime: &Runtime, shell: &mut Shell, editor: &mut Editor<(), FileHistory>) -> i32 {
    let mut pending = String::new();
    loop {
        match editor.readline(&prompt(shell, pending.is_empty())) {
            Ok(line) => {
                pending.push_str(&line);
                pending.push('\n');
            }
            Err(ReadlineError::Interrupted) => {
                pending.clear();
                continue;
            }
            Err(ReadlineError::Eof) if pending.is_empty() => return 0,
            Err(ReadlineError::Eof) => {
                eprintln!("starling shell: the last statement is incomplete and was not run");
                return 1;
            }
            Err(error) => return crate::fail(&error.to_string()),
        }
        let found = items(&pending);
        let rest_offset = found.rest_offset;
        if !found.complete.is_empty() {
            let complete = pending.get(..rest_offset).unwrap_or_default();
            // Failing to record the history must not end the shell.
            let _ = editor.add_history_entry(complete.trim());
        }
        for item in found.complete {
            if run_item(runtime, shell, item) == CommandResult::Exit {
                return 0;
            }
        }
        pending.drain(..rest_offset);
    }
}

/// Runs one statement or command. Ctrl-C stops waiting for its result.
fn run_item(runtime: &Runtime, shell: &mut Shell, item: Item<'_>) -> CommandResult {
    runtime.block_on(async {
        tokio::select! {
            outcome = shell.run(item) => outcome,
            _ = tokio::signal::ctrl_c() => {
                eprintln!("cancelled; the server may carry it out all the same");
                CommandResult::Failed
            }
        }
    })
}

fn prompt(shell: &Shell, first: bool) -> String {
    let keyspace = shell.keyspace().map(|keyspace| format!(":{keyspace}")).unwrap_or_default();
    let name = format!("starling{keyspace}");
    if first { format!("{name}> ") } else { format!("{}... ", " ".repeat(name.chars().count().saturating_sub(2))) }
}
