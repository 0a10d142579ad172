//! The memory and the CPU time that this process uses. They are read from `/proc`, and are unknown where there is none.

use std::fs;

/// Linux counts a process's CPU time in hundredths of a second, whatever its own clock does.
const TICKS_PER_SECOND: f64 = 100.0;

pub fn resident_bytes() -> Option<u64> {
    parse_status(&fs::read_to_string("/proc/self/status").ok()?)
}

/// User and system time in seconds, and the number of threads.
pub fn cpu_seconds_and_threads() -> Option<(f64, u64)> {
    parse_stat(&fs::read_to_string("/proc/self/stat").ok()?)
}

fn parse_status(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}

/// The name of the process, in brackets, may hold anything.
fn parse_stat(stat: &str) -> Option<(f64, u64)> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_ascii_whitespace();
    let (user, system): (u64, u64) = (fields.nth(11)?.parse().ok()?, fields.next()?.parse().ok()?);
    let threads = fields.nth(4)?.parse().ok()?;
    Some(((user + system) as f64 / TICKS_PER_SECOND, threads))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_linux_says_is_understood() {
        assert_eq!(parse_status("VmPeak:\t 9 kB\nVmRSS:\t    1284 kB\nRssAnon: 3 kB\n"), Some(1284 * 1024));
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 99 0 1 0 250 150 0 0 20 0 21 0 3000 1 2";
        assert_eq!(parse_stat(stat), Some((4.0, 21)));
    }

    #[test]
    fn nonsense_is_left_out() {
        assert_eq!(parse_status("VmRSS: many"), None);
        assert_eq!(parse_stat("7 (a) S 1"), None);
    }
}
