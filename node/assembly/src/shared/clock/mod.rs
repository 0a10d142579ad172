//! This node's hybrid logical clock: issues timestamps, and decides whether this node's wall clock is good enough for
//! it to coordinate.

mod far_stamps;
mod seen_stamp;
mod stamp_time;
mod survey;
mod tie;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use starling_cluster::AcceptedClocks;
use starling_coordinate::paxos::timestamp_us;
use starling_cql_lite::protocol::error::CqlError;
use starling_message::{ClockMessage, Destination, PeerMessage, Stamped};
use starling_ordering::time::{ClockError, ClockSettings, HybridClock, PeerClocks, Stamp, Verdict};
use starling_planted::{Bug, is_planted};
use starling_ring::HostId;
use starling_storage::store::{Store, StoreError};

pub use seen_stamp::stored_stamp;
pub(crate) use stamp_time::StampTime;
pub use survey::ClockFinding;

use super::cluster_state::ClusterState;
use super::platform::Platform;
use far_stamps::FarStamps;
use seen_stamp::SeenStamp;

/// Key of the stored clock ceiling, an upper bound of all timestamps issued so far. The value has 8 bytes, big endian.
pub const CEILING_KEY: &[u8] = b"node/clock_ceiling";

/// Interval between comparisons with other nodes' clocks, in microseconds. A shorter one notices a wrong clock sooner.
/// Sensible: 0.1 to 60 s.
const ASK_EVERY_US: u64 = 1_000_000;
/// The same interval while no other node's clock is known yet.
const ASK_SOON_US: u64 = 100_000;
/// How long a node that was the only live member goes on coordinating after others have appeared, in microseconds,
/// until their clocks are known.
const COMPANY_GRACE_US: u64 = 1_000_000;
/// Number of members that are asked for their clock in each comparison.
const ASKED_AT_A_TIME: usize = 3;
/// How long after the last timestamp the stored ceiling is still raised ahead of the clock, in microseconds. The first
/// write after a longer pause waits for the disk once; with a longer time, an idle node writes to its disk for longer.
/// Sensible: 1 s to a minute.
const ACTIVE_FOR_US: i64 = 10_000_000;
/// How far the ceiling is stored ahead at most, in microseconds: after a restart timestamps begin there.
const CEILING_STEP_US_MAX: u64 = 1_000_000;
/// Messages name `starling admin accept-clocks` if the wait for the wall clock is longer than this, in seconds.
const SHORT_WAIT_S: u64 = 5;
/// Value of [`NodeClock::trusted_lead_us`] while the wall clock is not trusted.
const DISTRUSTED: i64 = i64::MIN;

/// The hybrid logical clock of a node, with the verdict on its wall clock from comparing it with other nodes'.
pub struct NodeClock {
    platform: Arc<dyn Platform>,
    hybrid: HybridClock,
    /// The time that `hybrid` follows.
    pub(crate) stamp_time: Arc<StampTime>,
    max_skew_us: u64,
    peers: Mutex<Peers>,
    /// Wall clock minus monotonic clock, in microseconds, when the wall clock was last found to be good; [`DISTRUSTED`]
    /// if it was not.
    trusted_lead_us: AtomicI64,
    /// Stamp time of the last issued timestamp, in microseconds.
    issued_us: AtomicI64,
    /// Held while the ceiling is stored, so that one thread at a time does it.
    raising: Mutex<()>,
    /// Number of timestamps of other nodes that were rejected as beyond the allowed skew.
    beyond: AtomicU64,
    /// The highest of those rejected timestamps.
    highest_rejected: AtomicU64,
    /// Number of requests refused because of the clock.
    refused: AtomicU64,
    /// The timestamp that more than half of the compared nodes have reached. This node may lack it, after a start with an empty disk.
    cluster_stamp: AtomicU64,
    seen: SeenStamp,
    far_stamps: Mutex<FarStamps>,
    /// The highest ballot or restored timestamp that was too far ahead for this node to exceed it.
    needed: AtomicU64,
    /// Whether the last timestamp was too far ahead of the wall clock at the last tick.
    is_waiting: AtomicBool,
    opening: Mutex<Opening>,
}

/// Progress towards accepting clients: if other members are alive, the clock has to be compared with theirs first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Opening {
    /// Some live members do not know this node yet.
    NotYet,
    /// All live members know this node; only the clock comparison is missing.
    AwaitsClock,
    Open,
}

#[derive(Default)]
struct Peers {
    clocks: PeerClocks,
    /// The latest timestamp of each node, as of its last answer.
    stamps: BTreeMap<HostId, Stamp>,
    /// The last answer of each node to a [`ClockSurvey`].
    reports: BTreeMap<HostId, survey::Report>,
    verdict: Verdict,
    /// Whether some other member is alive.
    has_company: bool,
    tie: tie::Tie,
    next_ask_us: u64,
    /// Monotonic time when this node was last open for clients with no other member alive, in microseconds.
    alone_us: Option<u64>,
}

/// The clock's figures for the metrics page.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ClockMetrics {
    /// Whether the clock allows this node to coordinate requests.
    pub is_trusted: bool,
    /// Wall clock minus the median of the other nodes' wall clocks, in microseconds.
    pub ahead_us: i64,
    /// How far the hybrid logical clock is ahead of the [stamp time](NodeClock::stamp_now), in microseconds; 0 if it is not ahead.
    pub drawn_us: u64,
    /// Number of other nodes' clocks that were compared.
    pub compared: usize,
    /// Number of other nodes' timestamps that were rejected as beyond the allowed skew.
    pub beyond: u64,
    /// Number of requests refused because of the clock.
    pub refused: u64,
}

impl NodeClock {
    /// The clock of a node that starts with this stored ceiling.
    pub(crate) fn new(platform: Arc<dyn Platform>, store: &Store, max_skew_us: u64, ceiling: Stamp) -> Self {
        let seen = SeenStamp::new(store, ceiling, platform.monotonic_us(), max_skew_us);
        let settings = ClockSettings { max_skew_us, ceiling_step_us: ceiling_step_us(max_skew_us) };
        let ceiling = if is_planted(Bug::ClockRestartsInPast) { 0 } else { seen.stored() };
        NodeClock {
            platform,
            hybrid: HybridClock::new(settings, ceiling),
            max_skew_us,
            peers: Mutex::default(),
            trusted_lead_us: AtomicI64::new(DISTRUSTED),
            issued_us: AtomicI64::new(i64::MIN),
            raising: Mutex::new(()),
            beyond: AtomicU64::new(0),
            highest_rejected: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            cluster_stamp: AtomicU64::new(0),
            stamp_time: Arc::default(),
            seen,
            far_stamps: Mutex::default(),
            needed: AtomicU64::new(0),
            is_waiting: AtomicBool::new(false),
            opening: Mutex::new(Opening::NotYet),
        }
    }

    /// The latest timestamp that this node has issued or received.
    pub fn last_stamp(&self) -> Stamp {
        self.hybrid.last()
    }

    /// The time that timestamps follow (the stamp time). It is the wall clock's time, or later after `starling admin accept-clocks`.
    pub fn stamp_now(&self) -> Stamp {
        u64::try_from(self.stamp_us(self.platform.wall_us())).unwrap_or(0)
    }

    /// How far the stamp time is ahead of the wall clock, in microseconds. The wall clock needs twice as long to catch up.
    pub fn stamp_lead_us(&self) -> u64 {
        let wall_us = self.platform.wall_us();
        self.stamp_us(wall_us).abs_diff(wall_us)
    }

    /// The stamp time when the wall clock shows `wall_us`.
    #[inline]
    pub(crate) fn stamp_us(&self, wall_us: i64) -> i64 {
        self.stamp_time.line().stamp_us(wall_us)
    }

    /// Follows the acceptances in the newest metadata.
    pub(crate) fn adopt(&self, accepted: &AcceptedClocks) {
        if self.stamp_time.adopt(accepted) && self.stamp_lead_us() > 0 {
            tracing::warn!(
                "the clocks were accepted: timestamps are {} s ahead, and replace the timestamps that drivers send",
                self.stamp_lead_us() / 1_000_000
            );
        }
    }

    /// The clock's figures, for the metrics page.
    pub fn metrics(&self) -> ClockMetrics {
        let (now_us, wall_us) = (self.platform.monotonic_us(), self.platform.wall_us());
        let is_trusted = self.trusted_wall_us().is_some() && self.beyond_us(wall_us).is_none();
        let peers = self.peers.lock();
        ClockMetrics {
            is_trusted,
            ahead_us: peers.clocks.ahead_us(now_us, wall_us),
            drawn_us: self.hybrid.last().saturating_sub(self.stamp_now()),
            compared: peers.clocks.known(),
            beyond: self.beyond.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
        }
    }

    /// Whether the node accepts clients' requests.
    pub(crate) fn is_open(&self) -> bool {
        *self.opening.lock() == Opening::Open
    }

    /// Notes that all live members know this node: it accepts clients once its clock has been compared.
    pub(crate) fn on_known_to_all(&self) {
        let mut opening = self.opening.lock();
        if *opening == Opening::NotYet {
            *opening = Opening::AwaitsClock;
        }
    }

    /// Notes that members have come or gone, or that their liveness has changed: the clock is judged again before the
    /// next request.
    pub(crate) fn members_changed(&self, cluster: &ClusterState) {
        // A joining node may die before it has told its time, and must not make this node refuse requests.
        let is_member =
            |index| cluster.topology().member(index).is_some_and(|m| cluster.metadata.member(m.host_id).is_some());
        let is_live_other = |index: u16| index != cluster.local_index && cluster.is_alive(index) && is_member(index);
        let mut peers = self.peers.lock();
        peers.has_company = (0..cluster.topology().members().len() as u16).any(is_live_other);
        peers.tie.has_three_members = cluster.metadata.members.len() >= 3;
        self.trusted_lead_us.store(DISTRUSTED, Ordering::Relaxed);
    }

    /// Adds the clock's latest timestamp to a message that is to be sent.
    pub(crate) fn stamped(&self, message: PeerMessage) -> Stamped {
        Stamped { stamp: self.hybrid.last(), message }
    }

    /// Adopts another node's timestamp, so that those issued here afterwards are greater. Rejects one beyond the
    /// allowed skew.
    pub(crate) fn observe(&self, stamp: Stamp) -> Result<(), ClockError> {
        if stamp <= self.hybrid.last() {
            return Ok(());
        }
        let observed = self.hybrid.observe(self.stamp_us(self.platform.wall_us()), stamp);
        if observed.is_err() {
            self.beyond.fetch_add(1, Ordering::Relaxed);
        }
        observed
    }

    /// Adopts the latest timestamp that a client has seen, so that what it does next is ordered after that.
    pub(crate) fn follow_client(&self, stamp: Stamp) -> Result<(), CqlError> {
        self.observe(stamp).map_err(|error| match error {
            ClockError::Ahead { by_us } | ClockError::Behind { by_us } => {
                if let Some(by_us) = self.beyond_us(self.platform.wall_us()) {
                    return self.refuse_beyond(by_us);
                }
                let by_s = by_us as f64 / 1e6;
                self.refuse(&format!("its clock is {by_s:.1} s behind the stamp that the request brings"))
            }
            ClockError::Ceiling => self.refuse("its clock's ceiling is used up; try again"),
        })
    }

    /// Checks whether this node's clock allows it to coordinate requests.
    pub(crate) fn check(&self) -> Result<(), CqlError> {
        let (now_us, wall_us) = (self.platform.monotonic_us(), self.platform.wall_us());
        if !self.is_as_judged(now_us, wall_us) {
            let verdict = self.judge(now_us, wall_us);
            if verdict != Verdict::Trusted {
                return Err(self.refuse(&format!("its clock {verdict}")));
            }
        }
        self.beyond_us(wall_us).map_or(Ok(()), |by_us| Err(self.refuse_beyond(by_us)))
    }

    /// How far the cluster's timestamps are ahead of the stamp time, in microseconds, if that is more than the allowed skew. A write
    /// with an earlier timestamp would be acknowledged, and then lose to the stored data.
    fn beyond_us(&self, wall_us: i64) -> Option<u64> {
        let latest = self.hybrid.last().max(self.cluster_stamp.load(Ordering::Relaxed));
        Some(latest.saturating_sub(u64::try_from(self.stamp_us(wall_us)).unwrap_or(0)))
            .filter(|by_us| *by_us > self.max_skew_us)
    }

    /// Takes the timestamp that a node has sent with its wall clock.
    pub(crate) fn note_stamp(&self, from: HostId, stamp: Stamp) {
        let mut peers = self.peers.lock();
        peers.stamps.insert(from, stamp);
        self.set_cluster_stamp(&peers);
    }

    fn set_cluster_stamp(&self, peers: &Peers) {
        let mut stamps: Vec<Stamp> = peers.stamps.values().copied().collect();
        stamps.sort_unstable();
        self.cluster_stamp.store(stamps.iter().rev().nth(stamps.len() / 2).copied().unwrap_or(0), Ordering::Relaxed);
    }

    /// Stores the latest timestamp if it has advanced, so that a restart does not forget how late the stored data is.
    pub(crate) fn store_seen(&self, store: &Store) -> Result<(), StoreError> {
        self.seen.store(store, self.hybrid.last(), self.platform.monotonic_us())
    }

    /// Stores the latest timestamp if the stored one is so old that a restarted node could issue timestamps below the stored data.
    /// A write may be acknowledged only after this has succeeded.
    pub(crate) fn store_seen_after_jump(&self, store: &Store) -> Result<(), StoreError> {
        if self.hybrid.last().saturating_sub(self.seen.stored()) > self.max_skew_us {
            self.store_seen(store)
        } else {
            Ok(())
        }
    }

    /// The wall clock's time in microseconds since 1970, if it agrees with the other nodes' clocks.
    pub(crate) fn trusted_wall_us(&self) -> Option<i64> {
        let (now_us, wall_us) = (self.platform.monotonic_us(), self.platform.wall_us());
        (self.is_as_judged(now_us, wall_us) || self.judge(now_us, wall_us) == Verdict::Trusted).then_some(wall_us)
    }

    /// The other nodes' time in microseconds since 1970, if they have shown that this node's clock is wrong.
    pub(crate) fn others_wall_us(&self) -> Option<i64> {
        let (now_us, wall_us) = (self.platform.monotonic_us(), self.platform.wall_us());
        let peers = self.peers.lock();
        matches!(peers.verdict, Verdict::Wrong { .. })
            .then(|| wall_us.saturating_sub(peers.clocks.ahead_us(now_us, wall_us)))
    }

    /// The highest timestamp that this clock would adopt now.
    pub(crate) fn reachable(&self) -> Stamp {
        self.stamp_now() + self.max_skew_us
    }

    /// Whether a node with a good clock may have issued this timestamp by now.
    pub(crate) fn is_plausible(&self, stamp: Stamp) -> bool {
        stamp <= self.reachable() + self.max_skew_us
    }

    /// Checks that this clock can soon issue a ballot above one that a replica has promised.
    pub(crate) fn check_can_outbid(&self, ballot: Stamp) -> Result<(), CqlError> {
        if self.is_plausible(ballot) {
            return Ok(());
        }
        self.needed.fetch_max(ballot, Ordering::Relaxed);
        let wait_s = self.wait_s(ballot);
        Err(self.refuse(&format!(
            "conditional writes were made while the clocks were ahead, and later ones have to wait for {wait_s} s more{}",
            remedy(wait_s)
        )))
    }

    /// Checks that new writes would win over restored data whose timestamps go up to `stamp`.
    ///
    /// # Errors
    /// A message for the operator. `starling admin accept-clocks` then lets timestamps continue above `stamp`.
    pub fn check_restorable(&self, stamp: Stamp) -> Result<(), String> {
        if self.is_plausible(stamp) {
            return Ok(());
        }
        self.needed.fetch_max(stamp, Ordering::Relaxed);
        let by_s = stamp.saturating_sub(self.reachable()).div_ceil(1_000_000);
        Err(format!(
            "the snapshot's timestamps are {by_s} s ahead of this cluster's, so new writes would lose to the restored data. Nothing \
             was written. If the clocks are right now, run `starling admin accept-clocks`, and restore again"
        ))
    }

    /// The time until this clock can adopt a timestamp, in seconds.
    fn wait_s(&self, stamp: Stamp) -> u64 {
        let until_us = self.stamp_time.line().wall_us(timestamp_us(stamp.saturating_sub(self.max_skew_us)));
        u64::try_from(until_us.saturating_sub(self.platform.wall_us())).unwrap_or(0).div_ceil(1_000_000)
    }

    /// The timestamp that would be issued next, without issuing it.
    pub(crate) fn peek(&self) -> Stamp {
        self.hybrid.last().saturating_add(1).max(self.stamp_now())
    }

    /// Adopts the write timestamp of stored data, unless it is more than half of the allowed skew ahead: clients choose it, and
    /// must not push the clock to where other nodes reject it. Returns whether later timestamps are greater.
    pub(crate) fn follow_data(&self, timestamp: Stamp) -> bool {
        timestamp <= self.hybrid.last().max(self.stamp_now() + self.max_skew_us / 2) && self.observe(timestamp).is_ok()
    }

    /// Checks that another node's clock agrees with this one. A node also trusts its clock when it is alone or wins a tie, which is
    /// not enough for a ballot: repair would spread the node's own promise, and block the partition until that time.
    pub(crate) fn check_confirmed(&self) -> Result<(), CqlError> {
        if self.is_confirmed() { Ok(()) } else { Err(self.refuse("no other node's clock agrees with its clock")) }
    }

    /// Whether another node's clock agrees with this node's clock.
    pub(super) fn is_confirmed(&self) -> bool {
        let (now_us, wall_us) = (self.platform.monotonic_us(), self.platform.wall_us());
        self.peers.lock().clocks.is_confirmed(now_us, wall_us, self.max_skew_us)
    }

    /// Issues the timestamp of a client's write.
    pub(crate) fn issue(&self) -> Result<Stamp, CqlError> {
        self.check()?;
        let stamp_us = self.stamp_us(self.platform.wall_us());
        let mut issued = self.hybrid.issue(stamp_us);
        if issued == Err(ClockError::Ceiling) {
            self.raise_ceiling(stamp_us)?;
            issued = self.hybrid.issue(stamp_us);
        }
        match issued {
            Ok(stamp) => {
                self.issued_us.store(stamp_us, Ordering::Relaxed);
                Ok(stamp)
            }
            Err(ClockError::Behind { by_us } | ClockError::Ahead { by_us }) => Err(self.refuse_beyond(by_us)),
            Err(ClockError::Ceiling) => Err(self.refuse("its clock's ceiling is used up; try again")),
        }
    }

    /// Compares clocks with other members, and judges this node's. To be called every 50 to 200 ms.
    pub(crate) fn tick(&self, cluster: Option<&ClusterState>) {
        let (now_us, wall_us) = (self.platform.monotonic_us(), self.platform.wall_us());
        if let Some(cluster) = cluster {
            self.ask_for_clocks(cluster, now_us);
        }
        let verdict = self.judge(now_us, wall_us);
        self.log_wait(wall_us);
        self.open_if_compared(verdict);
    }

    /// Raises the stored ceiling before writes have to wait for that. To be called every 50 to 200 ms, on a thread that may wait for
    /// the disk.
    pub fn keep_ceiling_ahead(&self) {
        let (now_us, wall_us) = (self.platform.monotonic_us(), self.platform.wall_us());
        let stamp_us = self.stamp_us(wall_us);
        let rested_us = stamp_us.saturating_sub(self.issued_us.load(Ordering::Relaxed));
        let is_due = self.is_as_judged(now_us, wall_us) && (0..ACTIVE_FOR_US).contains(&rested_us);
        if is_due && self.hybrid.ceiling_due(stamp_us).is_some() {
            // A write that needs a higher ceiling tries again itself, and reports the error to its client.
            let _ = self.raise_ceiling(stamp_us);
        }
    }

    /// Answers another node's question for this node's wall clock, or takes another node's answer.
    pub(crate) fn on_message(&self, from: HostId, message: ClockMessage) {
        match message {
            ClockMessage::Ask { asked_us } => {
                let answer = ClockMessage::Answer { asked_us, wall_us: self.platform.wall_us() };
                self.platform.send(Destination::Host(from), self.stamped(PeerMessage::Clock(answer)));
            }
            ClockMessage::Survey(asked_us) => self.answer_survey(from, asked_us),
            ClockMessage::Report(report) => self.note_report(from, report),
            ClockMessage::Answer { asked_us, wall_us } => {
                let now_us = self.platform.monotonic_us();
                let taken = self.peers.lock().clocks.answered(from, asked_us, now_us, wall_us);
                if taken {
                    self.judge(now_us, self.platform.wall_us());
                }
            }
        }
    }

    /// Whether the wall clock has kept step with the monotonic clock since it was found to be good; if so, a request
    /// needs no new judgement.
    fn is_as_judged(&self, now_us: u64, wall_us: i64) -> bool {
        let judged_us = self.trusted_lead_us.load(Ordering::Relaxed);
        judged_us != DISTRUSTED && lead_us(now_us, wall_us).abs_diff(judged_us) <= self.max_skew_us / 2
    }

    fn judge(&self, now_us: u64, wall_us: i64) -> Verdict {
        let mut peers = self.peers.lock();
        let has_company = peers.has_company;
        let mut verdict = peers.clocks.verdict(now_us, wall_us, self.max_skew_us, has_company);
        if !has_company && self.is_open() {
            peers.alone_us = Some(now_us);
        }
        let was_alone = |at_us: u64| now_us.saturating_sub(at_us) < COMPANY_GRACE_US;
        if verdict == Verdict::Unknown && peers.alone_us.is_some_and(was_alone) {
            verdict = Verdict::Trusted;
        }
        let Peers { tie, clocks, .. } = &mut *peers;
        if tie.must_wait(clocks, verdict, (now_us, wall_us), self.max_skew_us) {
            verdict = Verdict::Unknown;
        }
        let lead_us = if verdict == Verdict::Trusted { lead_us(now_us, wall_us) } else { DISTRUSTED };
        self.trusted_lead_us.store(lead_us, Ordering::Relaxed);
        let before = std::mem::replace(&mut peers.verdict, verdict);
        drop(peers);
        match (before, verdict) {
            (Verdict::Wrong { .. }, Verdict::Wrong { .. }) => {}
            (_, Verdict::Wrong { .. }) => tracing::error!("this node coordinates nothing: its clock {verdict}"),
            (Verdict::Wrong { .. }, _) => tracing::info!("this node coordinates again: its clock {verdict}"),
            _ => {}
        }
        verdict
    }

    fn open_if_compared(&self, verdict: Verdict) {
        let mut opening = self.opening.lock();
        if verdict != Verdict::Unknown && *opening == Opening::AwaitsClock {
            *opening = Opening::Open;
            drop(opening);
            self.platform.on_ready();
        }
    }

    /// Stores a higher ceiling. A restarted node begins above it, so that no timestamp is issued twice.
    fn raise_ceiling(&self, stamp_us: i64) -> Result<(), CqlError> {
        let _one = self.raising.lock();
        let Some(ceiling) = self.hybrid.ceiling_due(stamp_us) else { return Ok(()) };
        let record = (CEILING_KEY.to_vec(), Some(ceiling.to_be_bytes().to_vec()));
        self.platform
            .persist(vec![record])
            .map_err(|reason| self.refuse(&format!("its clock's ceiling cannot be stored: {reason}")))?;
        self.hybrid.raised(ceiling);
        Ok(())
    }

    fn refuse_beyond(&self, by_us: u64) -> CqlError {
        self.refuse(&self.describe_wait(by_us))
    }

    fn describe_wait(&self, by_us: u64) -> String {
        let (by_s, wait_s) = (by_us as f64 / 1e6, self.wait_s(self.stamp_now().saturating_add(by_us)));
        format!(
            "its clock is {by_s:.1} s behind timestamps that the cluster has used, and catches up with them in {wait_s} s{}",
            remedy(wait_s)
        )
    }

    /// Why this node's clock keeps it from coordinating, if it does.
    pub fn problem(&self) -> Option<String> {
        let verdict = self.peers.lock().verdict;
        match verdict {
            Verdict::Wrong { .. } => Some(format!("its clock {verdict}")),
            _ => self.beyond_us(self.platform.wall_us()).map(|by_us| self.describe_wait(by_us)),
        }
    }

    /// Logs when the node begins and ends to wait for its wall clock.
    fn log_wait(&self, wall_us: i64) {
        let beyond_us = self.beyond_us(wall_us);
        match (self.is_waiting.swap(beyond_us.is_some(), Ordering::Relaxed), beyond_us) {
            (false, Some(by_us)) => tracing::error!("this node coordinates nothing: {}", self.describe_wait(by_us)),
            (true, None) => tracing::info!("this node's clock has caught up with the cluster's timestamps"),
            _ => {}
        }
    }

    /// The error for a request refused because of the clock; drivers try another node. Nothing was done.
    fn refuse(&self, why: &str) -> CqlError {
        self.refused.fetch_add(1, Ordering::Relaxed);
        let max_s = self.max_skew_us as f64 / 1e6;
        CqlError::IsBootstrapping(format!(
            "This node does not coordinate now: {why} (max_clock_skew is {max_s} s). Nothing was done"
        ))
    }

    fn ask_for_clocks(&self, cluster: &ClusterState, now_us: u64) {
        let mut peers = self.peers.lock();
        if now_us < peers.next_ask_us {
            return;
        }
        peers.next_ask_us = now_us + if peers.clocks.known() == 0 { ASK_SOON_US } else { ASK_EVERY_US };
        let members = cluster.topology().members();
        peers.clocks.forget(now_us, |host| cluster.topology().index_of(host).is_some());
        peers.reports.retain(|host, _| cluster.topology().index_of(*host).is_some());
        // A single node may be the only one that had a wrong clock, so its timestamp counts only while it is alive.
        let is_single = peers.stamps.len() == 1;
        peers
            .stamps
            .retain(|host, _| cluster.topology().index_of(*host).is_some_and(|at| !is_single || cluster.is_alive(at)));
        self.set_cluster_stamp(&peers);
        let others = members
            .iter()
            .enumerate()
            .filter(|(index, m)| m.host_id != cluster.local && cluster.is_alive(*index as u16));
        let others: Vec<HostId> = others.map(|(_, member)| member.host_id).collect();
        let first = self.platform.random() as usize % others.len().max(1);
        for step in 0..others.len().min(ASKED_AT_A_TIME) {
            let host = others[(first + step) % others.len()];
            peers.clocks.ask(host, now_us);
            let ask = PeerMessage::Clock(ClockMessage::Ask { asked_us: now_us });
            self.platform.send(Destination::Host(host), self.stamped(ask));
        }
    }
}

/// The end of a message about a wait for the wall clock.
fn remedy(wait_s: u64) -> &'static str {
    match wait_s > SHORT_WAIT_S {
        true => ". If the clocks are right now, run `starling admin accept-clocks` to end the wait",
        false => "",
    }
}

/// How far ahead of the latest timestamp the ceiling is stored, in microseconds.
pub fn ceiling_step_us(max_skew_us: u64) -> u64 {
    (max_skew_us / 2).min(CEILING_STEP_US_MAX)
}

/// How far the wall clock is ahead of the monotonic one, in microseconds.
fn lead_us(now_us: u64, wall_us: i64) -> i64 {
    wall_us.saturating_sub(i64::try_from(now_us).unwrap_or(i64::MAX))
}
