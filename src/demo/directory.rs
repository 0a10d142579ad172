//! The demo's directory: each node's data and log, and the superuser's password.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};

/// Removes a temporary directory however the demo ends.
pub struct Directory {
    pub files: Files,
    is_temporary: bool,
}

impl Directory {
    /// Creates the given directory if it is missing, or else a temporary directory.
    pub fn open(given: Option<PathBuf>) -> Result<Directory> {
        let is_temporary = given.is_none();
        let path = given.unwrap_or_else(|| std::env::temp_dir().join(format!("starling-demo-{}", std::process::id())));
        match is_temporary {
            true => fs::create_dir(&path).with_context(|| format!("temporary directory {}", path.display()))?,
            false => fs::create_dir_all(&path).with_context(|| format!("data directory {}", path.display()))?,
        }
        Ok(Directory { files: Files(path), is_temporary })
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if self.is_temporary
            && let Err(error) = fs::remove_dir_all(&self.files.0)
        {
            eprintln!("starling: {} cannot be removed: {error}", self.files.0.display());
        }
    }
}

/// The names of the files in the demo's directory.
#[derive(Clone)]
pub struct Files(PathBuf);

impl Files {
    pub fn data(&self, number: u8) -> PathBuf {
        self.0.join(format!("node{number}"))
    }

    pub fn log(&self, number: u8) -> PathBuf {
        self.0.join(format!("node{number}.log"))
    }

    /// An empty file that marks a node of ADD NODE. The next demo in this directory starts that node too.
    pub fn added_marker(&self, number: u8) -> PathBuf {
        self.0.join(format!("node{number}.added"))
    }

    pub fn password_file(&self) -> PathBuf {
        self.0.join("superuser_password")
    }

    /// The superuser's password. The first call in a directory chooses it at random.
    pub fn password(&self) -> Result<String> {
        let path = self.password_file();
        match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => write_random_password(&path),
            read => read.map(|text| text.trim_end().to_owned()).map_err(Into::into),
        }
        .with_context(|| path.display().to_string())
    }
}

fn write_random_password(path: &Path) -> Result<String> {
    let password = format!("{:016x}", getrandom::u64().map_err(|error| anyhow!("no random numbers: {error}"))?);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    writeln!(file, "{password}")?;
    file.sync_all()?;
    Ok(password)
}
