//! Seeds of the scenario `mixed` with `--missed-writes` find the planted bugs of repair and of rebalances.

use starling_planted::Flaw;
use starling_simulation::{RepairTrouble, RunOptions, World};

/// 600 of these seeds have the trouble that a bug needs.
const SEEDS: u64 = 9_600;

fn violations(flaw: Option<Flaw>, seed: u64) -> Vec<String> {
    Flaw::plant(flaw);
    World::mixed(seed, RunOptions { has_only_missed_writes: true, ..RunOptions::default() }).run(20).violations
}

fn check(flaw: Flaw, trouble: RepairTrouble) {
    let is_loss = |violation: &String| violation.contains("alone has") || violation.contains(" lacks ");
    let find =
        |seed| (RepairTrouble::of(seed) == trouble).then(|| violations(Some(flaw), seed))?.into_iter().find(is_loss);
    let (seed, _) = crate::recorded_seeds::search(&format!("{flaw:?}"), SEEDS, find);
    assert_eq!(violations(None, seed), [""; 0]);
}

macro_rules! found {
    ($($test:ident: $flaw:ident in $trouble:ident,)*) => {$(
        #[test]
        fn $test() {
            check(Flaw::$flaw, RepairTrouble::$trouble);
        }
    )*};
}

found! {
    ignore_trimmed_journal: IgnoreTrimmedJournal in FullJournals,
    trim_before_invalidating: TrimBeforeInvalidating in FullJournals,
    summary_spans_sync_point: SummarySpansSyncPoint in FullJournalsOfTimeSeries,
    session_outlives_summary: SessionOutlivesSummary in FullJournalsOfTimeSeries,
    survey_ignores_own_writes: SurveyIgnoresOwnWrites in SlowMessages,
    survey_trusts_initiator: SurveyTrustsInitiator in Aborts,
    survey_ignores_withdrawal: SurveyIgnoresWithdrawal in SlowMessages,
    journal_omits_ranges: JournalOmitsRanges in LostRanges,
    hash_cache_omits_ranges: HashCacheOmitsRanges in LostRanges,
    sync_point_covers_new_ranges: SyncPointCoversNewRanges in LostRangesAndPauses,
    trust_own_sync_point: TrustOwnSyncPoint in OldDisks,
    ignore_peer_restart: IgnorePeerRestart in RestartsInSessions,
    sync_point_keeps_its_order: SyncPointKeepsItsOrder in Upgrade,
    receipt_skips_own_writes: ReceiptSkipsOwnWrites in Moves,
    inspection_ignores_differences: InspectionIgnoresDifferences in Moves,
    rebalance_moves_nothing: RebalanceMovesNothing in Aborts,
    abort_moves_nothing: AbortMovesNothing in Aborts,
    census_trusts_one_source: CensusTrustsOneSource in LostDisk,
    journal_hashes_only_keys: JournalHashesOnlyKeys in Overwrites,
    journal_trusts_old_writes: JournalTrustsOldWrites in LateWrites,
    purge_without_comparison: PurgeWithoutComparison in FutureDeletions,
    scrub_without_comparison: ScrubWithoutComparison in VanishedRows,
    absence_covers_own_ranges: AbsenceCoversOwnRanges in Absences,
    hint_outlives_purge: HintOutlivesPurge in Absences,
}
