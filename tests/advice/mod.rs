//! Provokes messages that advise a change, follows the advice, and checks the result. `messages.txt` lists all such messages with
//! their tests.

mod copy;
mod indexes;
mod operations;
mod statements;

/// The part of a message after `start`, up to `end` or to the end of the message.
pub fn between(message: &str, start: &str, end: &str) -> String {
    let (_, rest) = message.split_once(start).unwrap_or_else(|| panic!("no `{start}` in: {message}"));
    rest.split(end).next().unwrap().to_owned()
}

#[track_caller]
fn assert_says(message: &str, advice: &str) {
    assert!(message.contains(advice), "no `{advice}` in: {message}");
}
