//! A source of statements and commands: an argument, a file, or standard input as it arrives.

use std::io::{self, BufRead, Cursor, Read};
use std::path::Path;

use encoding_rs::Encoding;
use starling_cql_advice::comments::without_comments;

use super::items::first_item;
use super::text::{self, Text, read_buffered};

/// The line that ends the data of `COPY ... FROM STDIN`.
const END_MARKER: &[u8] = b"\\.";
/// Longer lines of data are passed on in pieces of this many bytes.
const PIECE_BYTES: u64 = 64 << 10;

/// A statement or command, without its semicolon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Item {
    pub text: String,
    pub is_command: bool,
    /// The line on which it begins, from 1.
    pub line: u64,
}

enum More {
    Nothing,
    /// Standard input is opened only after the shell has connected, because that waits for the first line.
    Unopened(Option<&'static Encoding>),
    Stdin(Box<Text<'static>>),
}

pub(crate) struct Script {
    /// The name for error messages; `None` for what was typed or passed as an argument.
    pub name: Option<String>,
    pending: String,
    /// The number of bytes of `pending` that have been used.
    offset: usize,
    line: u64,
    more: More,
    is_at_end: bool,
}

impl Script {
    pub fn of_text(name: Option<String>, pending: String) -> Script {
        Script { name, pending, offset: 0, line: 1, more: More::Nothing, is_at_end: true }
    }

    /// Reads the whole file first, so that nothing runs if a part of it is unreadable.
    pub fn of_file(path: &Path, encoding: Option<&'static Encoding>) -> Result<Script, String> {
        let mut text = text::read_file(path, encoding)?;
        // Old DOS programs end a file with Ctrl-Z.
        text.truncate(text.trim_end_matches('\x1a').len());
        Ok(Script::of_text(Some(path.display().to_string()), text))
    }

    pub fn of_stdin(encoding: Option<&'static Encoding>) -> Script {
        let script = Script::of_text(Some("<stdin>".to_owned()), String::new());
        Script { more: More::Unopened(encoding), is_at_end: false, ..script }
    }

    pub fn is_stdin(&self) -> bool {
        !matches!(self.more, More::Nothing)
    }

    /// The next statement or command. The last statement needs no semicolon.
    pub fn next_item(&mut self) -> io::Result<Option<Item>> {
        loop {
            match first_item(&self.pending[self.offset..]) {
                Some(found) if found.is_complete || self.is_at_end => {
                    let text = without_comments(&self.pending[self.offset..][found.text.clone()]);
                    self.skip_pending(found.text.start);
                    let line = self.line;
                    self.skip_pending(found.end - found.text.start);
                    return Ok(Some(Item { text, is_command: found.is_command, line }));
                }
                None if self.is_at_end => return Ok(None),
                _ => self.read_lines()?,
            }
        }
    }

    /// The text after the last statement that was taken; nothing if it has only comments.
    pub fn rest(&self) -> &str {
        let rest = self.pending[self.offset..].trim();
        if first_item(rest).is_some() { rest } else { "" }
    }

    fn skip_pending(&mut self, count: usize) {
        self.line += lines_in(&self.pending.as_bytes()[self.offset..][..count]);
        self.offset += count;
    }

    /// Appends all text that has arrived, up to the end of a line. So a long statement is not split anew for each line.
    fn read_lines(&mut self) -> io::Result<()> {
        if let More::Unopened(encoding) = self.more {
            self.more = More::Stdin(Box::new(Text::new("the standard input", text::open(io::stdin())?, encoding)));
        }
        let More::Stdin(input) = &mut self.more else { return Ok(()) };
        let mut bytes = Vec::new();
        let arrived = input.fill_buf()?;
        match arrived.iter().rposition(|byte| *byte == b'\n') {
            Some(last) => input.take(last as u64 + 1).read_to_end(&mut bytes)?,
            None => input.read_until(b'\n', &mut bytes)?,
        };
        self.is_at_end = bytes.is_empty();
        self.pending.drain(..std::mem::take(&mut self.offset));
        self.pending.push_str(&String::from_utf8_lossy(&bytes));
        Ok(())
    }

    /// The data that follows `COPY ... FROM STDIN`, from the next line on.
    pub fn data(&mut self) -> UntilMarker<&mut Script> {
        let rest = &self.pending[self.offset..];
        self.skip_pending(rest.find('\n').map_or(rest.len(), |end| end + 1));
        UntilMarker::new(self)
    }
}

fn lines_in(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|byte| **byte == b'\n').count() as u64
}

impl BufRead for Script {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.offset == self.pending.len() && !self.is_at_end {
            self.read_lines()?;
        }
        Ok(&self.pending.as_bytes()[self.offset..])
    }

    fn consume(&mut self, count: usize) {
        self.skip_pending(count);
    }
}

impl Read for Script {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        read_buffered(self, buffer)
    }
}

/// Text up to the line `\.`, or to its end. Nothing after that line is read.
pub(crate) struct UntilMarker<R> {
    text: R,
    piece: Cursor<Vec<u8>>,
    is_at_end: bool,
}

impl<R: BufRead> UntilMarker<R> {
    pub fn new(text: R) -> Self {
        UntilMarker { text, piece: Cursor::default(), is_at_end: false }
    }
}

impl<R: BufRead> BufRead for UntilMarker<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.piece.fill_buf()?.is_empty() && !self.is_at_end {
            let mut piece = std::mem::take(&mut self.piece).into_inner();
            let begins_line = piece.last().is_none_or(|byte| *byte == b'\n');
            piece.clear();
            self.text.by_ref().take(PIECE_BYTES).read_until(b'\n', &mut piece)?;
            self.is_at_end = piece.is_empty() || begins_line && piece.trim_ascii_end() == END_MARKER;
            if !self.is_at_end {
                self.piece = Cursor::new(piece);
            }
        }
        self.piece.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        self.piece.consume(count);
    }
}

impl<R: BufRead> Read for UntilMarker<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        read_buffered(self, buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_counted_across_statements_and_data() -> io::Result<()> {
        let text = "-- a\nSELECT\n1;\n\nCOPY t FROM STDIN; -- b\n1,ä\n2,b\r\n\\.\r\nEXIT";
        let mut script = Script::of_text(None, text.to_owned());
        assert_eq!(script.next_item()?.map(|item| item.line), Some(2));
        assert_eq!(script.next_item()?.map(|item| item.line), Some(5));
        assert_eq!(io::read_to_string(script.data())?, "1,ä\n2,b\r\n");
        assert_eq!(script.next_item()?, Some(Item { text: "EXIT".to_owned(), is_command: true, line: 9 }));
        assert_eq!(script.next_item()?, None);
        Ok(())
    }
}
