//! Versions of the serialisation format.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Version of the format of messages between nodes and of the stored cluster metadata. All nodes of a cluster write the
/// version that the metadata specifies, and can read all older ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FormatVersion(u8);

impl FormatVersion {
    /// The format version of the first release. Its metadata does not specify a version.
    pub const OLDEST: FormatVersion = FormatVersion(1);
    /// The newest format version that this release knows.
    pub const NEWEST: FormatVersion = FormatVersion(9);

    /// Difference between the byte that stands for a version in handshakes and frames, and the version's number. Lower
    /// bytes belong to protocols that were never released.
    const BYTE_BEFORE_OLDEST: u8 = 4;

    /// The version with this number, even if this release does not know it; `None` for 0.
    pub const fn new(number: u8) -> Option<FormatVersion> {
        if number < Self::OLDEST.0 { None } else { Some(FormatVersion(number)) }
    }

    /// The number of the version.
    pub const fn number(self) -> u8 {
        self.0
    }

    /// Whether this release can read and write the version.
    pub fn is_known(self) -> bool {
        (Self::OLDEST..=Self::NEWEST).contains(&self)
    }

    /// The byte for the version in handshakes and frames.
    pub const fn to_byte(self) -> u8 {
        self.0.saturating_add(Self::BYTE_BEFORE_OLDEST)
    }

    /// The version for a byte in a handshake or frame; `None` if the byte is too low.
    pub const fn from_byte(byte: u8) -> Option<FormatVersion> {
        Self::new(byte.saturating_sub(Self::BYTE_BEFORE_OLDEST))
    }
}

impl Default for FormatVersion {
    /// Version 1, which applies where no version is specified.
    fn default() -> Self {
        Self::OLDEST
    }
}

impl fmt::Display for FormatVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
