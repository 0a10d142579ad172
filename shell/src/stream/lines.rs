//! Writes one line for each event, to a file or to standard output.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::events::Record;

const LINE_START: &str = "{\"key\":";

pub(super) struct Lines {
    name: String,
    file: Arc<File>,
    /// Whether it is a regular file, and not a pipe or a terminal.
    is_regular: bool,
}

impl Lines {
    /// Opens standard output for `-`, or else a file to append to.
    pub fn open(target: &str) -> Result<Lines, String> {
        if target.contains("://") {
            return Err(format!("--to {target} is not supported. Give a file, - or kafka://HOST:PORT"));
        }
        let name = if target == "-" { "the output" } else { target }.to_owned();
        let opened = if target == "-" {
            io::stdout().as_fd().try_clone_to_owned().map(File::from)
        } else {
            open_file(Path::new(target))
        };
        let lines = opened.and_then(|file| {
            Ok(Lines { is_regular: file.metadata()?.is_file(), name: name.clone(), file: Arc::new(file) })
        });
        lines.map_err(|error| format!("cannot write {name}: {error}"))
    }

    /// Writes on another thread, so that a reader which has stopped does not keep the exporter from ending.
    pub async fn write(&self, records: &[Record]) -> Result<(), String> {
        if records.is_empty() {
            return Ok(());
        }
        let mut text = String::new();
        for Record { key, value, .. } in records {
            text.extend([LINE_START, key, ",\"value\":", value.as_deref().unwrap_or("null"), "}\n"]);
        }
        let (file, is_regular) = (self.file.clone(), self.is_regular);
        let write = move || {
            (&*file).write_all(text.as_bytes()).and_then(|()| if is_regular { file.sync_data() } else { Ok(()) })
        };
        let written = tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into()));
        written
            .map_err(|error| format!("cannot write {}: {error}. The group has not moved past these events", self.name))
    }
}

fn open_file(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().append(true).create(true).open(path)?;
    if !file.metadata()?.is_file() {
        return Ok(file);
    }
    if let Err(std::fs::TryLockError::WouldBlock) = file.try_lock() {
        return Err(io::Error::other("another exporter is writing to it"));
    }
    end_last_line(&File::open(path)?, &file)?;
    File::open(path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new(".")))?.sync_all()?;
    Ok(file)
}

/// Removes an event that a crash or a full disk has cut off. It was not committed, so it comes again. Any other text is kept.
fn end_last_line(reader: &File, mut writer: &File) -> io::Result<()> {
    let (length, mut block) = (reader.metadata()?.len(), vec![0; 64 << 10]);
    let mut start = length;
    while start > 0 {
        let from = start.saturating_sub(block.len() as u64);
        let block = &mut block[..(start - from) as usize];
        reader.read_exact_at(block, from)?;
        let after_newline = block.iter().rposition(|byte| *byte == b'\n').map(|at| at as u64 + 1);
        start = from + after_newline.unwrap_or(0);
        if after_newline.is_some() {
            break;
        }
    }
    let beginning = &mut block[..LINE_START.len().min((length - start) as usize)];
    reader.read_exact_at(beginning, start)?;
    if LINE_START.as_bytes().starts_with(beginning) { writer.set_len(start) } else { writer.write_all(b"\n") }
}

#[test]
fn only_a_cut_off_event_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let (path, long) = (directory.path().join("events"), format!("a\n{LINE_START}{}", "x".repeat(200_000)));
    for (before, after) in
        [("", ""), ("a\n", "a\n"), ("a\n{\"ke", "a\n"), (&long, "a\n"), ("{\"key\":1", ""), ("a\nnotes", "a\nnotes\n")]
    {
        std::fs::write(&path, before).unwrap();
        drop(open_file(&path).unwrap());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), after);
    }
}
