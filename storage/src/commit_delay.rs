//! How long a committer waits for more writes before it syncs the next batch. Pure.
//!
//! A sync costs the disk, the CPU and its host as much for one write as for a hundred. Syncs without a pause, each for the few
//! writes that came meanwhile, take most of a core, whatever the load is.

/// A batch begins at the earliest after this many times the duration of the last one, counted from that one's start. More, and
/// writes wait longer; less, and more of the time goes to syncs. 2 to 8.
const SPACING: u64 = 4;
/// So many writes are worth a sync at once. More, and answers and new writes no longer overlap with syncs; fewer, and there are
/// more syncs. With 128, clients with 64 writes in flight lose 30%. 16 to 64.
const ENOUGH: usize = 32;

/// What a committer knows of the last batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitDelay {
    /// When the next batch begins with fewer writes than expected, in microseconds.
    next_us: u64,
    /// With so many writes the next batch begins at once.
    expected: usize,
}

impl CommitDelay {
    /// Longest time between the starts of two batches that a write waits for, in microseconds.
    pub const MAX_US: u64 = 1_000;

    /// A batch has ended, while so many writes were queued or being written, its own among them.
    pub fn record(&mut self, started_us: u64, ended_us: u64, under_way: usize) {
        let spacing_us = ended_us.saturating_sub(started_us).saturating_mul(SPACING).min(Self::MAX_US);
        *self = CommitDelay { next_us: started_us.saturating_add(spacing_us), expected: under_way.min(ENOUGH) };
    }

    /// With so many writes the next batch begins at once: as many as were under way when the last one ended, so that clients
    /// which wait for each answer are not kept waiting by each other, or enough for a sync.
    pub fn expected(&self) -> usize {
        self.expected
    }

    /// Until then fewer writes wait for others, in microseconds.
    pub fn next_us(&self) -> u64 {
        self.next_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Syncs of 250 us, and so many clients that send their next write 100 us after an answer. Returns the number of syncs
    /// and of writes in a second.
    fn closed_loop(clients: usize) -> (usize, usize) {
        let (mut delay, mut now_us, mut batches, mut writes) = (CommitDelay::default(), 0, 0, 0);
        while now_us < 1_000_000 {
            now_us += 100;
            assert!(clients >= delay.expected(), "a write would wait for {} of {clients}", delay.expected());
            delay.record(now_us, now_us + 250, clients);
            now_us += 250;
            (batches, writes) = (batches + 1, writes + clients);
        }
        (batches, writes)
    }

    /// A write every so many microseconds, whatever the answers do. Returns the number of syncs in a second and the longest
    /// time that a write waited for its batch.
    fn open_loop(interval_us: u64) -> (usize, u64) {
        let (mut delay, mut now_us, mut batches, mut taken, mut longest_us) = (CommitDelay::default(), 0_u64, 0, 0, 0);
        let arrived = |now_us: u64| now_us / interval_us;
        while now_us < 1_000_000 {
            now_us = now_us.max((taken + 1) * interval_us);
            let until_expected_us = (taken + delay.expected() as u64) * interval_us;
            now_us = now_us.max(until_expected_us.min(delay.next_us()));
            longest_us = longest_us.max(now_us - (taken + 1) * interval_us);
            let batch = arrived(now_us) - taken;
            delay.record(now_us, now_us + 250, usize::try_from(arrived(now_us + 250) - taken).unwrap());
            (taken, now_us, batches) = (taken + batch, now_us + 250, batches + 1);
        }
        (batches, longest_us)
    }

    #[test]
    fn clients_that_wait_for_answers_are_not_slowed_down() {
        for clients in [1, 2, 10, 1000] {
            assert_eq!(closed_loop(clients), (2858, 2858 * clients));
        }
    }

    #[test]
    fn a_steady_stream_is_synced_a_thousand_times_a_second_or_once_for_enough_writes() {
        for (interval_us, syncs) in [(100, 900..1100), (50, 900..1100), (20, 1500..1700), (5, 3900..4001)] {
            let (batches, longest_us) = open_loop(interval_us);
            assert!(syncs.contains(&batches), "{batches} syncs at an interval of {interval_us} us");
            assert!(longest_us <= CommitDelay::MAX_US, "a write waited {longest_us} us");
        }
    }

    #[test]
    fn writes_that_come_one_by_one_never_wait() {
        let (batches, longest_us) = open_loop(500);
        assert_eq!((batches, longest_us), (2000, 0));
    }

    #[test]
    fn a_slow_disk_adds_no_wait() {
        let mut delay = CommitDelay::default();
        delay.record(5_000, 25_000, 40);
        assert!(delay.next_us() < 25_000);
        delay.record(u64::MAX - 5, u64::MAX, 40);
        assert_eq!(delay.next_us(), u64::MAX);
    }
}
