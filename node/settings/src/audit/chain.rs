//! Lines of the audit log: JSON, each with the hash of the line before it, so that none can be changed or cut out unnoticed.

use std::borrow::Cow;
use std::fmt;
use std::io::{BufRead, Read};

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::statement::without_values;
use super::{AuditEvent, Outcome};

/// Number of bytes of a statement that are written; the rest is cut off.
const STATEMENT_BYTES_MAX: usize = 4 << 10;
/// Number of statements of a batch that are written.
const STATEMENTS_MAX: usize = 16;
/// No line is longer, in bytes.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// SHA-256 of a line, in hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hash(pub String);

impl Hash {
    fn of(line: &[u8]) -> Self {
        Hash(digest(&SHA256, line).as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The end of the log up to some line: what the next one refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Number of that line; 0 before the first one.
    pub number: u64,
    /// Its hash.
    pub hash: Hash,
}

impl Default for Link {
    fn default() -> Self {
        Link { number: 0, hash: Hash::of(b"") }
    }
}

#[derive(Serialize)]
struct Line<'a> {
    number: u64,
    at: &'a str,
    category: &'static str,
    operation: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keyspace: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    statements: Vec<Cow<'a, str>>,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    previous: &'a Hash,
}

/// What a line has that ties it to the one before.
#[derive(Deserialize)]
struct Tie {
    number: u64,
    previous: Hash,
}

/// A line that was added to the log.
pub struct Written {
    /// The line with its end.
    pub line: String,
    /// What the next one refers to.
    pub link: Link,
}

/// The next line of the log. `at`: the time, as it is written.
pub fn write_line(last: &Link, at: &str, event: &AuditEvent) -> Written {
    let number = last.number + 1;
    let statements = event.statements.iter().take(STATEMENTS_MAX).map(|text| {
        let text = without_values(text);
        match text.floor_char_boundary(STATEMENT_BYTES_MAX) {
            end if end == text.len() => text,
            end => Cow::Owned(format!("{}...", text.get(..end).unwrap_or_default())),
        }
    });
    let line = Line {
        number,
        at,
        category: event.category.name(),
        operation: &event.operation,
        user: event.user.as_deref(),
        address: event.address.map(|address| address.to_string()),
        keyspace: event.keyspace.as_deref(),
        statements: statements.collect(),
        outcome: match event.outcome {
            Outcome::Done => "done",
            Outcome::Refused => "refused",
            Outcome::Failed => "failed",
        },
        reason: event.reason.as_deref(),
        previous: &last.hash,
    };
    // Text and numbers can always be written.
    let mut line = serde_json::to_string(&line).unwrap_or_default();
    let link = Link { number, hash: Hash::of(line.as_bytes()) };
    line.push('\n');
    Written { line, link }
}

/// Lines that follow one another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Checked {
    /// Number of the first line.
    pub first: u64,
    /// The last one.
    pub last: Link,
}

/// A place where the log is not what was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// Number of the line that should be there.
    pub number: u64,
    /// What is wrong.
    pub reason: String,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.number, self.reason)
    }
}

/// Checks the lines of a file after those before it (`None` for the oldest file). `seen` is called with each.
///
/// # Errors
/// The first line that was changed, is missing or cannot be read.
pub fn check(
    mut lines: impl BufRead,
    mut before: Option<Checked>,
    mut seen: impl FnMut(&Link),
) -> Result<Option<Checked>, Broken> {
    let mut line = Vec::new();
    loop {
        let expected = before.as_ref().map(|checked| checked.last.number + 1);
        let broken = |reason: String| Broken { number: expected.unwrap_or_default(), reason };
        line.clear();
        let read = (&mut lines).take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        if read.map_err(|error| broken(error.to_string()))? == 0 {
            return Ok(before);
        }
        if line.pop() != Some(b'\n') {
            return Err(broken("its end is missing".into()));
        }
        let tie: Tie = serde_json::from_slice(&line).map_err(|error| broken(format!("it cannot be read: {error}")))?;
        let first = match &before {
            None => tie.number,
            Some(before) if tie.number != before.last.number + 1 => {
                return Err(broken(format!("line {} follows instead", tie.number)));
            }
            Some(before) if tie.previous != before.last.hash => {
                return Err(Broken {
                    number: before.last.number,
                    reason: format!("it is not the one that line {} refers to", tie.number),
                });
            }
            Some(before) => before.first,
        };
        let last = Link { number: tie.number, hash: Hash::of(&line) };
        seen(&last);
        before = Some(Checked { first, last });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(lines: u64) -> (Vec<String>, Link) {
        let (mut log, mut link) = (Vec::new(), Link::default());
        for number in 0..lines {
            let event = AuditEvent::login(Some(&format!("user\n{number}\"")), None, None);
            let written = write_line(&link, "2026-01-31T00:00:00Z", &event);
            log.push(written.line);
            link = written.link;
        }
        (log, link)
    }

    fn checked(lines: &[String]) -> Result<Option<Checked>, Broken> {
        check(lines.concat().as_bytes(), None, |_| {})
    }

    #[test]
    fn each_line_follows_the_one_before() {
        let (lines, last) = log(5);
        assert!(lines.iter().all(|line| line.matches('\n').count() == 1));
        assert_eq!(checked(&lines), Ok(Some(Checked { first: 1, last: last.clone() })));
        // Older files may be gone.
        assert_eq!(checked(&lines[2..]), Ok(Some(Checked { first: 3, last })));
        assert_eq!(checked(&[]), Ok(None));
    }

    #[test]
    fn nothing_can_be_changed_or_cut_out() {
        let (lines, _) = log(5);
        let broken_at = |change: &dyn Fn(&mut Vec<String>)| {
            let mut lines = lines.clone();
            change(&mut lines);
            checked(&lines).unwrap_err().number
        };
        assert_eq!(broken_at(&|lines| _ = lines.remove(2)), 3);
        assert_eq!(broken_at(&|lines| lines.swap(1, 2)), 2);
        assert_eq!(broken_at(&|lines| lines[1] = lines[1].replace("user", "User")), 2);
        assert_eq!(broken_at(&|lines| lines[1] = lines[1].replace("\"at\"", " \"at\"")), 2);
        assert_eq!(broken_at(&|lines| lines[3].truncate(20)), 4);
        assert_eq!(broken_at(&|lines| _ = lines[4].pop()), 5);
    }
}
