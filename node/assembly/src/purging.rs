//! Decides which tombstones and expired data may be purged from a table now.

use starling_catalog::schema::Table;
use starling_ring::Token;
use starling_storage::store::PurgeCommand;

/// The purge horizon (the second before which tombstones may be dropped) moves in steps of an eighth of
/// `gc_grace_seconds`, within these bounds in seconds. So all replicas purge up to the same second, and the leaves of
/// their Merkle trees are hashed again once per step instead of at every purge.
const STEP_MIN_S: i64 = 60;
const STEP_MAX_S: i64 = 86_400;

/// The command that purges a table from its start, `partitions_max` partitions at a time. `gc_grace_seconds` counts
/// back from the repair watermark.
pub(super) fn command(table: &Table, partitions_max: usize, now_s: i64, watermark_s: i64) -> PurgeCommand {
    let grace_s = i64::from(table.options.gc_grace_s);
    let horizon_s = purge_before_s(now_s.min(watermark_s), grace_s);
    debug_assert!(horizon_s <= watermark_s.saturating_sub(grace_s), "a tombstone that a replica may lack must stay");
    debug_assert!(horizon_s <= now_s.saturating_sub(grace_s), "a tombstone must stay for `gc_grace_seconds`");
    PurgeCommand {
        table: table.table,
        gc_grace_s: table.options.gc_grace_s,
        now_s: horizon_s.saturating_add(grace_s),
        start: Token::MIN,
        end: Token::MAX,
        resume: None,
        partitions_max,
    }
}

/// The purge horizon: `grace_s` before `now_s`, rounded down to a step.
fn purge_before_s(now_s: i64, grace_s: i64) -> i64 {
    let step_s = (grace_s / 8).clamp(STEP_MIN_S, STEP_MAX_S);
    now_s.saturating_sub(grace_s).div_euclid(step_s).saturating_mul(step_s)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn horizon_moves_in_steps_and_is_never_early() {
        for grace_s in [0, 60, 3_600, 864_000] {
            for now_s in (1_800_000_000..1_800_100_000).step_by(977) {
                let before_s = purge_before_s(now_s, grace_s);
                assert!(before_s <= now_s - grace_s && before_s > now_s - grace_s - STEP_MAX_S);
            }
        }
        assert_eq!(purge_before_s(1_800_000_059, 0), purge_before_s(1_800_000_000, 0));
    }

    #[test]
    fn tombstones_newer_than_the_watermark_are_kept() {
        let metadata = super::super::fence::tests::cluster();
        let table = &metadata.schema.keyspaces["k"].tables["t"];
        let grace_s = i64::from(table.options.gc_grace_s);
        let purge_before_s = |watermark_s| command(table, 1, 1_800_000_000, watermark_s).now_s - grace_s;
        assert!(purge_before_s(i64::MAX) > 1_790_000_000);
        assert!(purge_before_s(1_700_000_000) <= 1_700_000_000 - grace_s);
        assert!(purge_before_s(i64::MIN) < 0, "the watermark is not known");
    }
}
