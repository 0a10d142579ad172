//! The number of cores that a node is sized for, and the defaults that follow from it.

use std::num::NonZeroUsize;
use std::sync::OnceLock;

use anyhow::{Context, Result};

use super::Settings;

/// The environment variable that overrides the number of cores.
pub(super) const CORES_VARIABLE: &str = "STARLING_AVAILABLE_PROCESSORS";
const CORES_MAX: usize = 1_024;
/// A node has one committer for so many cores, and for so many bytes of its `memory_limit`, because each committer has its own queue.
const CORES_PER_COMMITTER: usize = 4;
const MEMORY_BYTES_PER_COMMITTER: u64 = 1 << 30;
const COMMITTERS_MAX: usize = 16;
/// Repair may use this share of the machine, in percent, but at most one core.
const REPAIR_PERCENT: usize = 5;

/// The number of cores that this process may use, within its container's quota. `STARLING_AVAILABLE_PROCESSORS` overrides it.
pub fn available_processors() -> usize {
    static CORES: OnceLock<usize> = OnceLock::new();
    // Loading the settings reports an invalid value.
    *CORES.get_or_init(|| of_process().unwrap_or(1))
}

pub(super) fn of_process() -> Result<usize> {
    let Some(text) = std::env::var_os(CORES_VARIABLE).filter(|text| !text.is_empty()) else {
        return Ok(std::thread::available_parallelism().map_or(1, NonZeroUsize::get));
    };
    let cores = text.to_str().and_then(|text| text.trim().parse().ok()).filter(|cores| (1..=CORES_MAX).contains(cores));
    cores.with_context(|| {
        format!("environment variable {CORES_VARIABLE}: {text:?} is not a number from 1 to {CORES_MAX}")
    })
}

impl Settings {
    /// Raises the defaults that depend on the number of cores.
    pub(super) fn fit_cores(&mut self, cores: usize, is_set: impl Fn(&str) -> bool) {
        if !is_set("committers") {
            let by_memory =
                self.memory_limit.map_or(usize::MAX, |limit| (limit.bytes / MEMORY_BYTES_PER_COMMITTER) as usize);
            self.committers = (cores / CORES_PER_COMMITTER).min(by_memory).clamp(1, COMMITTERS_MAX) as u16;
        }
        if !is_set("anti_entropy_cpu_percent") {
            self.anti_entropy_cpu_percent = self.anti_entropy_cpu_percent.max((cores * REPAIR_PERCENT).min(100) as u8);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::file::Surroundings;

    #[test]
    fn defaults_follow_the_cores_and_given_values_stay() {
        for (cores, text, expected) in [
            (1, "", (1, 10)),
            (16, "", (4, 80)),
            (256, "", (16, 100)),
            (64, "memory_limit: 2GiB", (2, 100)),
            (64, "committers: 1\nanti_entropy_cpu_percent: 10", (1, 10)),
        ] {
            let surroundings = Surroundings { cores, ..Surroundings::NONE };
            let (loaded, _) = crate::loading::read(text, &surroundings, std::iter::empty(), &Vec::new(), true)
                .expect("valid settings");
            let settings = loaded.settings().clone();
            assert_eq!((settings.committers, settings.anti_entropy_cpu_percent), expected, "{cores} cores: {text}");
        }
    }
}
