//! Printing to standard output. Unlike `print!`, these macros end the command without a panic if the output cannot be written.

use std::fmt::Arguments;
use std::io::{ErrorKind, Write};
use std::process::exit;

/// The usual exit code of a program that SIGPIPE has ended.
const CLOSED_PIPE_EXIT_CODE: i32 = 141;

/// Like `print!`, and flushes the output.
macro_rules! put {
    ($($argument:tt)*) => {
        $crate::output::write(format_args!($($argument)*))
    };
}

/// Like `println!`.
macro_rules! say {
    () => { put!("\n") };
    ($($argument:tt)*) => {
        put!("{}\n", format_args!($($argument)*))
    };
}

pub(crate) fn write(text: Arguments<'_>) {
    let mut stdout = std::io::stdout().lock();
    match stdout.write_fmt(text).and_then(|()| stdout.flush()) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => exit(CLOSED_PIPE_EXIT_CODE),
        Err(error) => {
            eprintln!("starling: cannot write the output: {error}");
            exit(1);
        }
    }
}
