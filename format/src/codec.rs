//! Binary encoding and decoding of values with bincode, limited in size.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::FormatVersion;
use crate::since::with_version;

/// Maximum length of an encoded message before format version 6, in bytes. It lies above the largest mutation
/// (`max_mutation_size`) and the largest page of a read. Only a single row that has grown by many writes can exceed it.
pub const MESSAGE_SIZE_MAX_BYTES: usize = 64 << 20;
/// Maximum length of an encoded message from format version 6 on, in bytes. A row is streamed and repaired in one message,
/// and RocksDB's limit for a row is 4 GiB.
const LARGE_MESSAGE_SIZE_MAX_BYTES: usize = 4_095 << 20;

/// Maximum length of an encoded message in a format version, in bytes.
pub fn message_size_max_bytes(version: FormatVersion) -> usize {
    if version.number() < 6 { MESSAGE_SIZE_MAX_BYTES } else { LARGE_MESSAGE_SIZE_MAX_BYTES }
}

/// Why a value cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The bytes are malformed, or use something that their format version lacks.
    #[error("malformed message: {0}")]
    Decode(#[from] bincode::error::DecodeError),
    /// The value is too large, or cannot be expressed in an older format version.
    #[error("message cannot be encoded: {0}")]
    Encode(#[from] bincode::error::EncodeError),
    /// Bytes follow the value; their number.
    #[error("malformed message: {0} bytes after its end")]
    Trailing(usize),
    /// The value was written by a newer release, in a format version that this one does not know.
    #[error("it has format version {found}, and this release knows versions up to {newest}")]
    Newer {
        /// Format version of the value.
        found: FormatVersion,
        /// Newest format version that the reader knows.
        newest: FormatVersion,
    },
}

/// Room that an encoder begins with, in bytes: most messages fit, so that their buffer does not grow step by step.
const TYPICAL_SIZE_BYTES: usize = 256;

fn config() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<LARGE_MESSAGE_SIZE_MAX_BYTES>()
}

/// Appends the encoding of `value` to `out`, in the newest format version.
pub fn encode_into<T: Serialize>(value: &T, out: &mut Vec<u8>) -> Result<(), FormatError> {
    bincode::serde::encode_into_std_write(value, out, config())?;
    Ok(())
}

/// As [`encode_into`], in the given format version.
pub fn encode_into_as<T: Serialize>(version: FormatVersion, value: &T, out: &mut Vec<u8>) -> Result<(), FormatError> {
    with_version(version, || encode_into(value, out))
}

/// Encodes `value` in the newest format version.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, FormatError> {
    let mut out = Vec::with_capacity(TYPICAL_SIZE_BYTES);
    encode_into(value, &mut out)?;
    Ok(out)
}

/// As [`encode`], in the given format version.
pub fn encode_as<T: Serialize>(version: FormatVersion, value: &T) -> Result<Vec<u8>, FormatError> {
    with_version(version, || encode(value))
}

/// Decodes a value of the newest format version. The bytes must end with it.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    let (value, rest) = decode_first(bytes)?;
    match rest.len() {
        0 => Ok(value),
        left => Err(FormatError::Trailing(left)),
    }
}

/// As [`decode`], for a value of the given format version.
pub fn decode_as<T: DeserializeOwned>(version: FormatVersion, bytes: &[u8]) -> Result<T, FormatError> {
    with_version(version, || decode(bytes))
}

/// Decodes a value of the given format version from the start of `bytes`, and returns it with the remaining bytes.
pub fn decode_first_as<T: DeserializeOwned>(version: FormatVersion, bytes: &[u8]) -> Result<(T, &[u8]), FormatError> {
    with_version(version, || decode_first(bytes))
}

fn decode_first<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), FormatError> {
    // Byte strings are borrowed and copied afterwards, so a false length cannot cause an allocation.
    let (value, used) = bincode::serde::borrow_decode_from_slice(bytes, config())?;
    Ok((value, bytes.get(used..).unwrap_or_default()))
}
