//! `starling node --discard-damaged`, which runs before the node starts.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use starling_assembly::LOST_TAIL_KEY;
use starling_settings::Settings;
use starling_storage::engine::rocks::RocksEngine;

use super::running::rocks_settings;
use crate::server::machine::disk::ballast::Ballast;
use crate::server::machine::security::{encryption_at_rest, file_permissions};

/// Discards the damaged blocks of these data files. Returns a line about each file.
pub fn discard_damaged_blocks(settings: &Settings, files: &[PathBuf]) -> Result<Vec<String>> {
    settings.validate()?;
    let name_of = |file: &PathBuf| {
        let name = file.file_name().and_then(|name| name.to_str()).filter(|name| name.ends_with(".sst"));
        name.map(str::to_owned)
            .with_context(|| format!("--discard-damaged takes a file like 000123.sst, not {}", file.display()))
    };
    let (names, directory) = (files.iter().map(name_of).collect::<Result<Vec<_>>>()?, settings.data_dir());
    ensure!(directory.join("CURRENT").exists(), "{} has no data", directory.display());
    file_permissions::restrict(settings);
    let keys = encryption_at_rest::load(&settings.storage_encryption_options)?;
    Ballast::of(directory).release().context("deleting the ballast file")?;
    let counts =
        RocksEngine::discard_damaged_blocks(directory, &rocks_settings(settings), &keys, &names, LOST_TAIL_KEY)?;
    let line = |(name, count): (&String, Option<usize>)| match count {
        Some(count) => format!("{name} is rewritten. Damaged places that were discarded: {count}."),
        None => format!("{name} is not a data file of this node, or has been rewritten already."),
    };
    Ok(names.iter().zip(counts).map(line).collect())
}
