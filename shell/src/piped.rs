//! Runs statements from a standard input that is not a terminal, as they arrive.

use std::io::{self, BufRead, BufReader, Read};

use tokio::runtime::Runtime;

use crate::output;
use crate::script::{Item, items};
use crate::shell::{CommandResult, Shell};

/// Runs the input until EXIT or its end, and returns the exit code. Like cqlsh, it goes on after a statement has failed.
/// It stops if the connection or the output is lost.
pub fn run(runtime: &Runtime, shell: &mut Shell) -> i32 {
    say!("{}", shell.greeting());
    let mut input = BufReader::new(io::stdin());
    let (mut pending, mut has_failed) = (String::new(), false);
    loop {
        let is_at_end = match read_lines(&mut input, &mut pending) {
            Ok(is_at_end) => is_at_end,
            Err(error) => return crate::fail(&format!("cannot read the standard input: {error}")),
        };
        let found = items(&pending);
        // The last statement needs no semicolon.
        let last = found.rest.filter(|_| is_at_end).map(Item::Statement);
        let rest_offset = found.rest_offset;
        for item in found.complete.into_iter().chain(last) {
            match runtime.block_on(shell.run(item)) {
                CommandResult::Done => {}
                CommandResult::Exit => return i32::from(has_failed),
                CommandResult::Failed if shell.is_connected() && !output::has_failed() => has_failed = true,
                CommandResult::Failed => {
                    eprintln!("starling shell: the rest of the input is not run");
                    return 1;
                }
            }
        }
        if is_at_end {
            return i32::from(has_failed);
        }
        pending.drain(..rest_offset);
    }
}

/// Appends one line, and all further lines that have arrived already, so that a long statement is not split anew for
/// each of its lines. Returns whether the input has ended.
fn read_lines(input: &mut BufReader<impl Read>, text: &mut String) -> io::Result<bool> {
    let is_at_end = input.read_line(text)? == 0;
    while input.buffer().contains(&b'\n') {
        input.read_line(text)?;
    }
    Ok(is_at_end)
}
