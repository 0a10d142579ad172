//! The bugs, each one that peers have had or that is easily made.

/// Which simulation finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// Whole nodes: `data`.
    Data,
    /// The epoch log alone: `log`.
    Log,
    /// Conditional writes, counters and logged batches: `transactions`.
    Transactions,
    /// Queries by index and vector search: `indexes`.
    Indexes,
    /// Any workloads, operations and faults together: `mixed`.
    Mixed,
}

/// What has to happen for it to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// A node crashes, loses its disk or its disk fails.
    Crash,
    /// Messages or operations meet in a certain order.
    Interleaving,
}

macro_rules! bugs {
    ($($(#[doc = $what:literal])+ $bug:ident = $name:literal, $scenario:ident, $needs:ident, $class:literal;)+) => {
        /// A bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Bug {
            $($(#[doc = $what])+ $bug,)+
        }

        impl Bug {
            /// All of them.
            pub const ALL: &'static [Bug] = &[$(Bug::$bug,)+];

            /// As `--plant` takes it.
            pub const fn name(self) -> &'static str {
                match self { $(Bug::$bug => $name,)+ }
            }

            /// The simulation that finds it.
            pub const fn scenario(self) -> Scenario {
                match self { $(Bug::$bug => Scenario::$scenario,)+ }
            }

            /// What has to happen for it to show.
            pub const fn needs(self) -> Needs {
                match self { $(Bug::$bug => Needs::$needs,)+ }
            }

            /// The class of failures of such databases that it belongs to, in few words.
            pub const fn class(self) -> &'static str {
                match self { $(Bug::$bug => $class,)+ }
            }
        }
    };
}

bugs! {
    /// A promise is not stored: after a restart the voter has made none.
    ForgetPromise = "forget-promise", Log, Crash, "two schema changes at once";
    /// A voter accepts whatever ballot asks.
    AcceptLowerBallot = "accept-lower-ballot", Log, Interleaving, "two schema changes at once";
    /// A voter whose disk has lost the end of its log goes on deciding.
    ForgetfulDecides = "forgetful-decides", Log, Crash, "a damaged log's end";
    /// A proposer proposes its own entry, whatever the promises say was accepted before.
    IgnoreAccepted = "ignore-accepted", Log, Interleaving, "two schema changes at once";
    /// A proposer asks the voters of the entry before the last.
    WrongDeciders = "wrong-deciders", Log, Interleaving, "two topology changes at once";
    /// A decided entry that arrives again is applied again.
    ApplyTwice = "apply-twice", Log, Interleaving, "one message, two effects";
    /// A decided entry of another node is adopted and told of, and not stored.
    ForgetEntry = "forget-entry", Log, Crash, "a restart goes back";
    /// A node that died on its way in is never forgotten.
    JoinNeverExpires = "join-never-expires", Log, Crash, "a joiner dies half-way";
    /// A table is made while a node is joining or leaving.
    TableWhileJoining = "table-while-joining", Log, Interleaving, "a range moves under writes";
    /// A node with an empty disk is let in under the address of a member.
    WipedNodeLetIn = "wiped-node-let-in", Log, Crash, "a wiped node rejoins under its old address";

    /// A stamp from a clock that is minutes ahead is adopted.
    AcceptSkew = "accept-skew", Data, Interleaving, "last write wins under clock skew";
    /// A node that starts again does not heed what its clock had come to.
    ClockRestartsInPast = "clock-restarts-in-past", Data, Crash, "last write wins under clock skew";
    /// A received timestamp's lead is subtracted from the allowed skew, which overflows when a clock is minutes off.
    SkewMarginOverflows = "skew-margin-overflows", Data, Interleaving, "integer overflow under clock skew";

    /// A replica acknowledges a write before it has applied it.
    AcknowledgeBeforeApplying = "acknowledge-before-applying", Data, Crash, "acknowledged, not done";
    /// A commit is acknowledged without having been synced.
    LoseUnsyncedTail = "lose-unsynced-tail", Data, Crash, "a sync that is none";
    /// A write that the disk has failed counts as applied.
    IgnoreDiskError = "ignore-disk-error", Data, Crash, "a failing disk";
    /// A write for which there was no space counts as applied.
    IgnoreFullDisk = "ignore-full-disk", Data, Crash, "a full disk";
    /// A value that is damaged on disk counts as not there.
    DamagedIsAbsent = "damaged-is-absent", Data, Crash, "a damaged file";
    /// A coordinator is content with one answer too few.
    OneAnswerTooFew = "one-answer-too-few", Data, Interleaving, "the effective level falls";
    /// An answer that arrives twice counts twice.
    CountTwice = "count-twice", Data, Interleaving, "the effective level falls";
    /// A coordinator that starts again does not know what it had kept for others.
    ForgetHints = "forget-hints", Data, Crash, "a returned replica lacks what it missed";
    /// What a replica missed is written to it with the time at which it is delivered.
    HintWithNewStamp = "hint-with-new-stamp", Data, Interleaving, "a returned replica lacks what it missed";
    /// Writes do not say that the trees are out of date.
    ForgetMarks = "forget-marks", Data, Interleaving, "replicas that never become equal";
    /// What was written and not hashed yet counts as hashed after a restart.
    ForgetMarksAtStart = "forget-marks-at-start", Data, Crash, "replicas that never become equal";
    /// A mark is taken away while later writes still count on it.
    ClearMarksTooEarly = "clear-marks-too-early", Data, Interleaving, "replicas that never become equal";
    /// What has expired by a replica's own clock counts in none of its leaves.
    HashByTheClock = "hash-by-the-clock", Data, Interleaving, "differences that are none";
    /// Deletions are purged after `gc_grace_seconds`, whether or not all replicas have them.
    PurgeByTimeAlone = "purge-by-time-alone", Data, Crash, "deleted data that comes back";
    /// What is written to a range while it is copied does not follow the copy.
    ForgetChangedKeys = "forget-changed-keys", Data, Interleaving, "a new replica that lacks data";
    /// What is written to a range while it is copied counts as known at the new replica.
    TakeChangesAsKnown = "take-changes-as-known", Data, Interleaving, "a new replica that lacks data";
    /// The first part of a range that is copied is taken for all of it.
    CopyFirstPartOnly = "copy-first-part-only", Data, Interleaving, "a new replica that lacks data";
    /// A snapshot has the files, and not what is only in the log.
    SnapshotWithoutLog = "snapshot-without-log", Data, Interleaving, "a backup that lacks the last writes";
    /// Replicas that are compared take what they lack, and do not give what the other lacks.
    SyncOneWay = "sync-one-way", Data, Interleaving, "replicas that never become equal";
    /// Ranges are compared as their owners were before each got one replica more.
    SyncFormerOwners = "sync-former-owners", Data, Interleaving, "a new replica that lacks data";
    /// Deletions are not sent to a replica that lacks them.
    SyncWithoutDeletions = "sync-without-deletions", Data, Interleaving, "deleted data comes back";
    /// A replica whose log has lost its end answers reads as if it had not.
    LostTailCounts = "lost-tail-counts", Data, Crash, "a power failure under periodic syncs";
    /// Replicas that disagree are merged for the answer, and not repaired.
    NoReadRepair = "no-read-repair", Data, Interleaving, "quorum reads that go back";
    /// The answer does not wait for the repair.
    AnswerBeforeRepair = "answer-before-repair", Data, Interleaving, "quorum reads that go back";
    /// What a repair writes is older than what was read.
    RepairWithOlderData = "repair-with-older-data", Data, Interleaving, "quorum reads that go back";
    /// Digests are not compared: the first data is the answer.
    IgnoreDigests = "ignore-digests", Data, Interleaving, "digests that say nothing";
    /// Deletions are left out of repairs.
    RepairWithoutDeletions = "repair-without-deletions", Data, Interleaving, "deleted data comes back";
    /// Folding drops deletions.
    FoldDropsDeletions = "fold-drops-deletions", Data, Interleaving, "a deletion is collected too early";
    /// Reads skip rows that were dead once, although a repair has brought a live one.
    SkipWhatIsRepaired = "skip-what-is-repaired", Data, Interleaving, "a row that is not seen";
    /// A write that timed out is answered as refused.
    TimeoutIsRefusal = "timeout-is-refusal", Data, Interleaving, "a write that timed out";
    /// A write that failed at some replicas is answered as Unavailable.
    FailureIsUnavailable = "failure-is-unavailable", Data, Crash, "Unavailable, and visible later";
    /// Of two cells of one timestamp the one that came first stays.
    FirstOfEqualStays = "first-of-equal-stays", Data, Interleaving, "equal timestamps";
    /// An answer that stopped at a limit counts as all there is.
    IgnoreShortReads = "ignore-short-reads", Data, Interleaving, "a limit met with rows that another replica has deleted";
    /// Elements that two coordinators add to a list at nearly the same time get one position: one replaces the other.
    SharedListPositions = "shared-list-positions", Data, Interleaving, "concurrent additions to a collection";
    /// Of two replicas' range deletions only one's are kept.
    LoseRangeDeletions = "lose-range-deletions", Data, Interleaving, "range deletions merged wrongly";
    /// Replicas leave deletions, and what has expired, out of their answers.
    AnswerWithoutDeletions = "answer-without-deletions", Data, Interleaving, "what is deleted shadows nothing";
    /// TRUNCATE is acknowledged although some node does not know of it.
    TruncateOfSome = "truncate-of-some", Data, Interleaving, "TRUNCATE races with writes";
    /// A node that is to become a replica says at once that it holds all data.
    ReadFromPending = "read-from-pending", Data, Interleaving, "a new replica that lacks data";
    /// While a range moves, writes need their level among the new replicas only.
    QuorumOfNewOnly = "quorum-of-new-only", Data, Interleaving, "the effective level falls while a replica is pending";
    /// A write from before a TRUNCATE goes into the table after it.
    LateWriteAfterTruncate = "late-write-after-truncate", Data, Interleaving, "TRUNCATE races with writes";
    /// A joining node that is down for long is forgotten although it is a replica of some ranges.
    ExpireJoinerWithData = "expire-joiner-with-data", Data, Crash, "a joiner dies half-way";
    /// A snapshot leaves out the joining nodes, even those that are replicas of some ranges.
    SnapshotWithoutJoiners = "snapshot-without-joiners", Data, Interleaving, "a backup that lacks a range";
    /// A replica promises a ballot that is lower than one that it has promised.
    PromiseLowerBallot = "promise-lower-ballot", Transactions, Interleaving, "Paxos: prepare";
    /// A proposer ignores a proposal that was accepted and is not known to be decided.
    IgnoreUnfinished = "ignore-unfinished", Transactions, Interleaving, "Paxos: prepare";
    /// A replica accepts a proposal although it has promised a higher ballot.
    AcceptBelowPromise = "accept-below-promise", Transactions, Interleaving, "Paxos: accept";
    /// A proposer goes on although the last decided write has not reached a quorum.
    SkipRefresh = "skip-refresh", Transactions, Interleaving, "Paxos: commit";
    /// A serial read or a false condition leaves an unfinished round alone, whose write may show later.
    LeaveRoundOpen = "leave-round-open", Transactions, Interleaving, "Paxos: serial reads";
    /// A proposer does not notice that a rival has completed its proposal, and evaluates its condition again.
    ForgetOwnProposal = "forget-own-proposal", Transactions, Interleaving, "Paxos: a rival completes a proposal";
    /// Promises, proposals and counters are acknowledged before they are synced.
    GroupNotSynced = "group-not-synced", Transactions, Crash, "Paxos: promises lost with the power";
    /// A retry runs again although its request id has an outcome.
    IgnoreRequestId = "ignore-request-id", Transactions, Interleaving, "a retry applies twice";
    /// All leaders of a counter write the same cell.
    SharedCounterCell = "shared-counter-cell", Transactions, Interleaving, "increments are lost";
    /// A batch is removed from the batch log although its write has failed.
    UnlogFailedBatch = "unlog-failed-batch", Transactions, Interleaving, "half of a logged batch";
    /// A node forgets its batch log when it restarts.
    ForgetBatchLog = "forget-batch-log", Transactions, Crash, "half of a logged batch";

    /// The repair watermark stays in the future after the clocks were corrected, and commits leave out their mutations.
    WatermarkStaysAhead = "watermark-stays-ahead", Mixed, Interleaving, "acknowledged, and dropped after wrong clocks";
    /// The parts of a page may show different states of their partition.
    SerialReadInParts = "serial-read-in-parts", Mixed, Interleaving, "Paxos: a read that is not atomic";
    /// A round of Paxos uses a plain write that only some of its replicas have, and does not repair the others.
    SerialReadWithoutRepair = "serial-read-without-repair", Mixed, Interleaving, "serial reads that go back";
    /// A node that has not taken its checkpoint yet acts on the messages of nodes that have.
    SnapshotIsNoCut = "snapshot-is-no-cut", Mixed, Interleaving, "a backup with half of a batch";
    /// A new replica takes the place of an old replica in another datacenter, and the replicas that stay get nothing.
    MoveAcrossDatacenters = "move-across-datacenters", Mixed, Interleaving, "a local quorum that lacks data";

    /// The coordinator trusts the index: it does not apply the indexed predicate to the merged row.
    StaleMatch = "stale-match", Indexes, Interleaving, "index: a stale replica matches";
    /// A row is a candidate only if it matches on each replica by itself, although its cells may be split over replicas.
    SplitMatch = "split-match", Indexes, Interleaving, "index: only the merged row matches";
    /// Candidates that the coordinator rejects count towards LIMIT.
    LimitCountsCandidates = "limit-counts-candidates", Indexes, Interleaving, "index: a short result";
    /// A read of listed rows leaves out the partition and range tombstones that shadow those rows.
    ShadowedEntry = "shadowed-entry", Indexes, Interleaving, "index: a deleted row matches";
    /// A vector search runs at consistency level ONE, whatever level the client asked for.
    NearestAtOne = "nearest-at-one", Indexes, Interleaving, "vector search: the effective level falls";
    /// A vector search takes its first candidates as final, although some of them were stale.
    NearestStopsEarly = "nearest-stops-early", Indexes, Interleaving, "vector search: stale candidates";
    /// A replica answers from an index that it has not finished building.
    UseUnbuiltIndex = "use-unbuilt-index", Indexes, Interleaving, "index: a partial answer during the build";
    /// Rows that arrive by streaming get no index entries.
    StreamWithoutIndexing = "stream-without-indexing", Indexes, Interleaving, "index: a new replica lacks entries";
    /// The removal of stale index entries also removes live ones: those of values with a TTL, and of further elements.
    SweepLiveEntry = "sweep-live-entry", Indexes, Interleaving, "index: cleanup removes too much";
    /// After a restart, a vector index forgets the marks that an interrupted sweep had yet to pack.
    ForgetOldMarks = "forget-old-marks", Indexes, Crash, "vector search: a vector is lost in a restart";
    /// A sweep keeps the code of a vector that was replaced.
    KeepOldCode = "keep-old-code", Indexes, Interleaving, "vector search: a row is ranked by its old vector";
    /// The coordinator unites the candidates of replicas that have chosen different indexes.
    MixedDrivers = "mixed-drivers", Indexes, Interleaving, "index: replicas plan differently";
    /// An exact vector search applies its filter on each replica, although other replicas may have newer cells.
    FilterOnOneReplica = "filter-on-one-replica", Indexes, Interleaving, "vector search: only the merged row matches";
    /// A row whose vector is replaced leaves its old list, and joins no other list.
    ReplacedVectorHasNoList = "replaced-vector-has-no-list", Indexes, Interleaving, "vector search: a row is in no list";
    /// The coordinator takes a replica's silence about its later ranges for an answer without rows.
    UnreadRangeIsEmpty = "unread-range-is-empty", Indexes, Interleaving, "scan: rows are skipped at a limit";
    /// A replica that has not learned of ALTER TYPE ADD indexes a value with the new field under a term that no lookup asks for.
    IndexTermsOfOlderType = "index-terms-of-older-type", Mixed, Interleaving, "index: a write is newer than the schema";
    /// A publisher appends an entry although an entry of its partition with a lower stamp has to wait.
    PublishOutOfOrder = "publish-out-of-order", Mixed, Interleaving, "change stream: a later write appears first";
    /// A publisher appends a write that only a minority of the replicas has.
    PublishWithoutQuorum = "publish-without-quorum", Mixed, Interleaving, "change stream: a change cannot be read";
    /// A publisher has the entries removed from the outboxes before their append has succeeded.
    RemoveBeforeAppend = "remove-before-append", Mixed, Interleaving, "change stream: a change is lost";
    /// A publisher advances `complete_until` although only a minority of the replicas has answered.
    MinorityIsComplete = "minority-is-complete", Mixed, Interleaving, "change stream: the mark passes a missing change";
    /// A publisher takes an entry from before a change of replicas as proof that its node has the row.
    TrustMovedOutbox = "trust-moved-outbox", Mixed, Interleaving, "change stream: a change that the table lacks";
    /// A coordinator writes a row without waiting for its entry in a view.
    RowBeforeEntry = "row-before-entry", Mixed, Interleaving, "view: a row is missing";
    /// A read shows a row at the position of its entry, whatever key the row has now.
    TrustViewEntry = "trust-view-entry", Mixed, Interleaving, "view: a row under its old key";
    /// An entry has only the client's timestamp, so the deletion of an earlier entry can hide it.
    EntryHasClientTimestamp = "entry-has-client-timestamp", Mixed, Interleaving, "view: a late write is hidden";
    /// An entry with a TTL replaces an entry without one, although its write may fail.
    EntryTakesTtl = "entry-takes-ttl", Mixed, Interleaving, "view: an entry expires before its row";
    /// The sweep removes every entry whose row does not match, although its write may be in flight.
    SweepUnmatchedEntry = "sweep-unmatched-entry", Mixed, Interleaving, "view: cleanup removes too much";
    /// A read uses the entries of a view that is not built.
    UseUnbuiltView = "use-unbuilt-view", Mixed, Interleaving, "view: a partial answer during the build";
    /// A conditional write makes no entries.
    ProposeWithoutEntries = "propose-without-entries", Mixed, Interleaving, "view: a conditional write is missing";
    /// A read shows an entry that has no row.
    ShowEntryWithoutRow = "show-entry-without-row", Mixed, Interleaving, "view: a row that the table lacks";
    /// The deletion of a stale entry also covers the entries of later writes.
    DeleteEntryForGood = "delete-entry-for-good", Mixed, Interleaving, "view: a key that comes back is hidden";
    /// A write of a column that the view does not select makes no entry.
    SkipUnselectedColumns = "skip-unselected-columns", Mixed, Interleaving, "view: a row with only unselected values is missing";
    /// A view ignores the TTL of its key column.
    KeyNeverExpires = "key-never-expires", Mixed, Interleaving, "view: a row under an expired key";
    /// A coordinator's replica accepts although another round has changed its state since its deferred promise.
    DeferredPromiseUnchecked = "deferred-promise-unchecked", Transactions, Interleaving, "Paxos: a deferred promise";
    /// A coordinator whose replica has stored neither promise nor proposal asks the other voters to accept.
    ProposeWithoutOwnPromise = "propose-without-own-promise", Transactions, Interleaving, "Paxos: a deferred promise";
    /// A coordinator records a round as clean without confirming its deferred promise.
    ReleaseWithoutOwnPromise = "release-without-own-promise", Transactions, Interleaving, "Paxos: a deferred promise";
    /// A replica forgets its deferred promise when the write of the accept fails, although that write may be in the commit log.
    ForgetFailedAccept = "forget-failed-accept", Transactions, Interleaving, "Paxos: a deferred promise";
}

impl Bug {
    /// Whether a scripted scenario checks the bug. The searches through random seeds skip it.
    pub const fn is_scripted(self) -> bool {
        matches!(
            self,
            Bug::DeleteEntryForGood
                | Bug::KeyNeverExpires
                | Bug::ShowEntryWithoutRow
                | Bug::SkipUnselectedColumns
                | Bug::TrustMovedOutbox
                | Bug::DeferredPromiseUnchecked
                | Bug::ProposeWithoutOwnPromise
                | Bug::ReleaseWithoutOwnPromise
                | Bug::ForgetFailedAccept
        )
    }

    /// Whether the bug is an integer overflow. An overflow check finds such a bug; an oracle must find every other bug.
    pub const fn is_overflow(self) -> bool {
        matches!(self, Bug::SkewMarginOverflows)
    }
}
