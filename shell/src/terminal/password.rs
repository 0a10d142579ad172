//! Keeps passwords off the screen and out of files. The terminal's echo is turned off before the password prompt
//! appears, so that an immediate answer is hidden too.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

const TERMINAL: &str = "/dev/tty";
const CONTROL_C: u8 = 3;

/// What is typed on the terminal, which does not show it until this is dropped.
struct HiddenInput {
    terminal: File,
    shown: Termios,
}

impl HiddenInput {
    fn new(terminal: File) -> io::Result<Self> {
        let shown = tcgetattr(&terminal)?;
        let mut hidden = shown.clone();
        // Keys come one by one: `rpassword` edits the line and ends the program when Control-C is pressed.
        hidden.local_modes -= LocalModes::ECHO | LocalModes::ECHONL | LocalModes::ICANON | LocalModes::ISIG;
        tcsetattr(&terminal, OptionalActions::Now, &hidden)?;
        Ok(Self { terminal, shown })
    }

    fn show_again(&self) -> io::Result<()> {
        Ok(tcsetattr(&self.terminal, OptionalActions::Now, &self.shown)?)
    }
}

impl Read for HiddenInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.terminal.read(buffer)?;
        if buffer[..length].contains(&CONTROL_C) {
            // The program ends by a signal, without dropping anything.
            self.show_again()?;
        }
        Ok(length)
    }
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        // Nobody is left to tell: the terminal is gone.
        let _ = self.show_again();
    }
}

/// Whether a statement or command may contain a password. This looks at plain words, not at CQL tokens, because the text
/// may have typing errors and unbalanced quotes.
pub fn may_be_in(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let words: Vec<&str> = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    words.iter().any(|word| word.contains("passw") || ["login", "identified"].contains(word))
        || words.windows(2).any(|pair| matches!(pair, ["create" | "alter", "role" | "user"]))
        || words.windows(3).any(|three| matches!(three, ["role" | "user", _, "with"]))
}

/// The answer to `question`.
///
/// # Errors
/// If there is no terminal, or it is closed before the answer is complete.
pub fn ask(question: &str) -> io::Result<String> {
    let mut terminal = OpenOptions::new().read(true).write(true).open(TERMINAL)?;
    let mut input = HiddenInput::new(terminal.try_clone()?)?;
    terminal.write_all(question.as_bytes())?;
    let config = rpassword::ConfigBuilder::new().input_reader(&mut input).output_discard().build();
    let answer = rpassword::read_password_with_config(config);
    drop(input);
    // The key that ended the answer was not shown either.
    terminal.write_all(b"\n")?;
    answer
}
