//! Printing to standard output.

use std::io::{ErrorKind, Write};

use anyhow::{Context, Result};

/// Prints `text`. A closed pipe is no error, so that the run still writes its files.
///
/// # Errors
/// The output cannot be written for another reason, such as a full disk.
pub(crate) fn print(text: &str) -> Result<()> {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written.context("cannot write the output"),
    }
}
