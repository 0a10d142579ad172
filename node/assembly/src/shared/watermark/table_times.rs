//! The times up to which one node is in sync with the other replicas of each table, in a form that fits into gossip.

use starling_cluster::LogPosition;
use starling_storage::model::TableId;

use super::NEVER_IN_SYNC;

/// Maximum number of runs. With 12 bytes each they fit into one gossip value.
const RUNS_MAX: usize = 80;

/// A lower bound of a node's in-sync time for each table. Tables with neighbouring ids share a *run*, which has the earliest
/// of their times. With few tables, each has a run of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableTimes {
    /// The log entry whose tables and replicas the times are for.
    pub position: LogPosition,
    /// The first table of each run with its time in seconds since 1970, in ascending order of ids.
    runs: Vec<(TableId, u64)>,
}

impl TableTimes {
    /// `times` must be in ascending order of ids. Tables from `next_table_id` on do not exist yet, and have no time.
    pub fn new(position: LogPosition, times: impl Iterator<Item = (TableId, u64)>, next_table_id: u32) -> Self {
        let mut runs: Vec<(TableId, u64)> = times.collect();
        runs.dedup_by_key(|(_, at_s)| *at_s);
        // Join ever more distant times, so that a table that lags far behind holds back as few others as possible.
        let mut tolerance_s = 1u64;
        while runs.len() >= RUNS_MAX {
            let mut surplus = runs.len() + 1 - RUNS_MAX;
            runs.dedup_by(|(_, next_s), (_, kept_s)| {
                let joins = surplus > 0 && next_s.abs_diff(*kept_s) <= tolerance_s;
                if joins {
                    (*kept_s, surplus) = ((*kept_s).min(*next_s), surplus - 1);
                }
                joins
            });
            tolerance_s = tolerance_s.saturating_mul(2);
        }
        runs.push((TableId(next_table_id), NEVER_IN_SYNC));
        TableTimes { position, runs }
    }

    /// The time of a table, in seconds since 1970.
    pub fn of(&self, table: TableId) -> u64 {
        let after = self.runs.partition_point(|(first, _)| *first <= table);
        after.checked_sub(1).map_or(NEVER_IN_SYNC, |run| self.runs[run].1)
    }

    pub fn encode(&self) -> Vec<u8> {
        let runs =
            self.runs.iter().flat_map(|(first, at_s)| first.0.to_be_bytes().into_iter().chain(at_s.to_be_bytes()));
        self.position.to_bytes().into_iter().chain(runs).collect()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (position, mut rest) = bytes.split_first_chunk::<16>()?;
        let mut runs = Vec::new();
        while let Some((first, after)) = rest.split_first_chunk() {
            let (at_s, after) = after.split_first_chunk()?;
            runs.push((TableId(u32::from_be_bytes(*first)), u64::from_be_bytes(*at_s)));
            rest = after;
        }
        let is_valid = rest.is_empty() && runs.is_sorted_by_key(|(first, _)| *first);
        LogPosition::from_bytes(position).filter(|_| is_valid).map(|position| TableTimes { position, runs })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_tables_fit_into_gossip_and_no_time_is_too_late() {
        // Tables 2,000 to 2,099 lag by a day; the others were repaired within ten minutes.
        let time = |id: u32| 1_800_000_000 - u64::from(id * 7_919 % 600) - u64::from(id / 100 == 20) * 86_400;
        let times = TableTimes::new(LogPosition::ZERO, (1_024..6_000).map(|id| (TableId(id), time(id))), 6_000);
        assert!(times.encode().len() <= 1_024);
        assert_eq!(TableTimes::decode(&times.encode()).as_ref(), Some(&times));
        for id in 1_024..6_000 {
            assert!((time(id) - 600..=time(id)).contains(&times.of(TableId(id))), "table {id}");
        }
        assert_eq!((times.of(TableId(1_023)), times.of(TableId(6_000))), (NEVER_IN_SYNC, NEVER_IN_SYNC));
        assert_eq!(TableTimes::decode(&times.encode()[..30]), None);
    }
}
