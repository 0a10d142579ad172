//! Positions in the epoch log: a generation and an epoch.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Generation of the log: number 1 from its founding, and one more after every forced recovery. The lower 32 bits are
/// random, so that two independent recoveries never create the same generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation(u64);

impl Generation {
    /// The generation in which a cluster is founded.
    pub const FIRST: Generation = Generation(1 << 32);

    /// The next generation; `None` when the 32-bit number is used up.
    pub fn next(self, random: u64) -> Option<Generation> {
        let number = self.number().checked_add(1)?;
        Some(Generation((u64::from(number) << 32) | (random & u64::from(u32::MAX))))
    }

    /// Number of the generation, from 1.
    pub fn number(self) -> u32 {
        (self.0 >> 32) as u32
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

/// Position of an entry in the epoch log. Ordered: later entries are greater, and every entry of a later generation is
/// greater than all earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// Generation of the log.
    pub generation: Generation,
    /// Number of the entry, from 1; continues over generations.
    pub epoch: u64,
}

impl LogPosition {
    /// The position before all entries, used by nodes that have none.
    pub const ZERO: LogPosition = LogPosition { generation: Generation(0), epoch: 0 };

    /// The entry that founds the cluster.
    pub const FIRST: LogPosition = LogPosition { generation: Generation::FIRST, epoch: 1 };

    /// Position of the next entry in the same generation.
    pub fn next(self) -> LogPosition {
        LogPosition { epoch: self.epoch.saturating_add(1), ..self }
    }

    /// Encodes the position for gossip and for keys. The byte order is the order of positions.
    pub fn to_bytes(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.generation.0.to_be_bytes());
        bytes[8..].copy_from_slice(&self.epoch.to_be_bytes());
        bytes
    }

    /// Decodes the result of [`LogPosition::to_bytes`]; `None` for anything else.
    pub fn from_bytes(bytes: &[u8]) -> Option<LogPosition> {
        let number = u128::from_be_bytes(bytes.try_into().ok()?);
        Some(LogPosition { generation: Generation((number >> 64) as u64), epoch: number as u64 })
    }
}

/// Shows `generation.epoch`, as in `1.42`.
impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.generation, self.epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_survives_the_bytes() {
        let second = Generation::FIRST.next(u64::MAX).unwrap_or_default();
        let positions = [
            LogPosition::ZERO,
            LogPosition::FIRST,
            LogPosition::FIRST.next(),
            LogPosition { generation: second, epoch: 1 },
            LogPosition { generation: second, epoch: 300 },
        ];
        assert!(positions.is_sorted());
        assert!(positions.map(LogPosition::to_bytes).is_sorted());
        for position in positions {
            assert_eq!(LogPosition::from_bytes(&position.to_bytes()), Some(position));
        }
        assert_eq!(positions[4].to_string(), "2.300");
        assert_eq!(LogPosition::from_bytes(&[0; 15]), None);
    }
}
