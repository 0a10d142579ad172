//! Writes a file as RocksDB does: encrypted, if there is a key for new files.

use std::fs::File;
use std::io::{Error, Result, Write};
use std::path::Path;

use crate::cipher::FileCipher;
use crate::header::HEADER_BYTES;
use crate::keys::Keys;

/// A new file. `flush` syncs it.
pub struct EncryptedFile {
    file: File,
    cipher: Option<Box<FileCipher>>,
    length_bytes: u64,
    synced_bytes: u64,
}

impl EncryptedFile {
    /// Creates a file that syncs itself after every `synced_bytes`.
    pub fn create(path: &Path, keys: &Keys, synced_bytes: u64) -> Result<Self> {
        let (mut file, mut cipher) = (File::create_new(path)?, None);
        if keys.newest().is_some() {
            let header = keys.new_header().map_err(Error::other)?;
            file.write_all(&header)?;
            cipher = Some(keys.cipher(&header).map_err(Error::other)?);
        }
        Ok(EncryptedFile { file, cipher, length_bytes: 0, synced_bytes })
    }
}

impl Write for EncryptedFile {
    fn write(&mut self, plain: &[u8]) -> Result<usize> {
        let encrypted = self.cipher.as_ref().map(|cipher| {
            let mut bytes = plain.to_vec();
            cipher.apply(HEADER_BYTES as u64 + self.length_bytes, &mut bytes);
            bytes
        });
        self.file.write_all(encrypted.as_deref().unwrap_or(plain))?;
        self.length_bytes += plain.len() as u64;
        if self.length_bytes % self.synced_bytes < plain.len() as u64 {
            self.flush()?;
        }
        Ok(plain.len())
    }

    fn flush(&mut self) -> Result<()> {
        self.file.sync_data()
    }
}
