//! The shell at a terminal: the prompt, the line editor, the history and the pager.

mod editor;
mod history;
mod menu;
pub(crate) mod password;
mod viewer;

use std::io::IsTerminal;

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, DefaultEditor, Editor};
use tokio::runtime::Runtime;

use crate::input::Script;
use crate::render::{Screen, Style};
use crate::run::{OnError, Shell};
use editor::Assistant;
pub(crate) use viewer::Viewer;

const HISTORY_ENTRIES_MAX: usize = 10_000;

/// The terminal on standard output; `None` if there is none, or it is too simple to be drawn on.
pub(crate) fn screen(has_colors: bool) -> Option<Screen> {
    let stdout = std::io::stdout();
    let size = rustix::termios::tcgetwinsize(&stdout).ok().filter(|_| stdout.is_terminal())?;
    let (width, height) = (usize::from(size.ws_col), usize::from(size.ws_row));
    (width >= 20 && height >= 3).then_some(Screen { width, height, has_colors })
}

/// Whether the user has typed or pasted further lines already. A question or a pager would take them for its own input.
pub(crate) fn has_waiting_input() -> bool {
    rustix::io::ioctl_fionread(std::io::stdin()).is_ok_and(|bytes| bytes > 0)
}

/// Keeps the terminal from echoing keys until it is dropped. An echo would move the cursor away from a progress bar, and leave the
/// bar's line behind. The keys are kept for the next prompt.
pub(crate) struct NoEcho(Termios);

impl NoEcho {
    pub fn begin() -> Option<NoEcho> {
        let before = tcgetattr(std::io::stdin()).ok()?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        tcsetattr(std::io::stdin(), OptionalActions::Now, &silent).ok().map(|()| NoEcho(before))
    }
}

impl Drop for NoEcho {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(std::io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Asks a question at the prompt; `None` after Ctrl-C or Ctrl-D.
pub(crate) fn ask(question: &str) -> Option<String> {
    DefaultEditor::new().and_then(|mut editor| editor.readline(question)).ok()
}

/// Runs the prompt until EXIT or the end of the input, and returns the exit code.
pub(crate) fn run(runtime: &Runtime, shell: &mut Shell) -> Result<i32, String> {
    let config = Config::builder().completion_type(CompletionType::List).max_history_size(HISTORY_ENTRIES_MAX);
    let config = config.map_err(|error| error.to_string())?.build();
    let path = history::path();
    let saved = history::load(&config, path.as_deref());
    let mut editor = Editor::with_history(config, saved).map_err(|error| error.to_string())?;
    editor.set_helper(Some(Assistant::new(shell.settings.has_colors)));
    say!("{} Use HELP for help.", shell.connected_to());
    let code = read_lines(runtime, shell, &mut editor);
    if let Some(path) = path.filter(|_| shell.settings.keeps_history)
        && let Err(error) = history::save(editor.history_mut(), &path)
    {
        eprintln!("cannot save the history: {error}");
    }
    code
}

fn read_lines(
    runtime: &Runtime,
    shell: &mut Shell,
    editor: &mut Editor<Assistant, FileHistory>,
) -> Result<i32, String> {
    loop {
        if let Some(assistant) = editor.helper_mut() {
            assistant.follow(runtime, shell);
        }
        let text = match editor.readline(&prompt(shell)) {
            Ok(text) => text,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) if editor.helper().is_some_and(Assistant::is_inside_statement) => {
                eprintln!("starling shell: the last statement is incomplete and was not run");
                return Ok(1);
            }
            Err(ReadlineError::Eof) => return Ok(0),
            Err(error) => return Err(error.to_string()),
        };
        if !password::may_be_in(&text) {
            // Failing to record the history must not end the shell.
            let _ = editor.add_history_entry(text.trim());
        }
        let mut script = Script::of_text(None, text);
        if runtime.block_on(run_until_interrupted(shell, &mut script)) {
            return Ok(0);
        }
        // The rest does not go to the prompt, where lines that were typed ahead would be appended to it.
        let rest = script.rest();
        if password::may_be_in(rest) {
            eprintln!("The rest was not run.");
        } else if !rest.is_empty() {
            let _ = editor.add_history_entry(rest);
            eprintln!("The rest was not run. The Up key brings it back.");
        }
    }
}

/// Runs what was entered up to its first failure, and returns whether that was EXIT. Ctrl-C stops waiting for the result.
async fn run_until_interrupted(shell: &mut Shell, script: &mut Script) -> bool {
    let is_exit = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => None,
        ending = shell.run_script(script, OnError::Stop, 0) => Some(ending.is_exit),
    };
    is_exit.unwrap_or_else(|| {
        shell.session.set_tracing(false);
        eprintln!("\nCancelled. The server may still carry out a write that was sent.");
        if std::mem::take(&mut shell.resumable).get() {
            eprintln!("To continue the COPY, repeat it WITH RESUME = true.");
        }
        false
    })
}

/// The prompt without and with colours.
fn prompt(shell: &Shell) -> (String, String) {
    let role = shell.settings.role.as_ref().map(|role| format!("{role}@")).unwrap_or_default();
    let keyspace = shell.session.keyspace().map(|keyspace| format!(":{keyspace}")).unwrap_or_default();
    let (place, level) = (format!("{role}starling{keyspace}"), format!("[{}]", shell.consistency));
    let paint = |style: Style, text| style.paint_if(shell.settings.has_colors, text);
    (format!("{place} {level}> "), format!("{} {}> ", paint(Style::Type, &place), paint(Style::Faint, &level)))
}
