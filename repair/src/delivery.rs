//! Hinted handoff, the sending side: delivers the hints of one replica in order, at a limited rate, and tells which
//! ones can be removed.
//!
//! The rate follows from the time in which the hints accumulated: they are delivered in two thirds of it. So a replica
//! catches up in less time than it was down, and gets two and a half times its normal write load at most. The rate is
//! reduced while the replica refuses hints or does not answer. Slow answers do not reduce it, because a busy replica has to
//! catch up too; the limit on hints in flight protects that replica.

use std::collections::VecDeque;

use starling_storage::hints::StoredHint;

use crate::pace::{Pace, Pacer};

/// Settings of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliverySettings {
    /// Maximum rate, in bytes per second. A higher one catches up sooner, and takes more from client requests.
    pub bytes_per_s_max: u64,
    /// Maximum number of hints that are sent and not answered. From a few syncs' worth to the size of the replica's
    /// queue.
    pub under_way_max: usize,
    /// Maximum size of the hints held in memory, in bytes; one hint is always held.
    pub held_bytes_max: u64,
    /// Time after which an unanswered hint is sent again, in microseconds.
    pub timeout_us: u64,
}

impl Default for DeliverySettings {
    fn default() -> Self {
        DeliverySettings {
            bytes_per_s_max: 64 << 20,
            under_way_max: 512,
            held_bytes_max: 8 << 20,
            timeout_us: 5_000_000,
        }
    }
}

/// Minimum rate, in bytes per second, so that few hints are delivered at once.
const BYTES_PER_S_MIN: u64 = 256 << 10;
/// Pause after a refusal, in microseconds.
const REFUSED_PAUSE_US: u64 = 100_000;
/// Delivered hints are removed in batches of this size, or when none are left: each removal leaves a range tombstone
/// that later reads of hints have to skip.
const FORGOTTEN_AT_ONCE: usize = 2_048;
/// Minimum of `backoff`.
const BACKOFF_MIN: f64 = 1.0 / 16.0;

/// The outcome of sending a hint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryOutcome {
    /// Delivered, or not needed any more.
    Done,
    /// Refused for now; it is sent again.
    Refused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum SlotState {
    Waiting(StoredHint),
    Sent { at_us: u64, hint: StoredHint },
    Done,
}

#[derive(Debug)]
struct Slot {
    number: u64,
    size_bytes: u64,
    state: SlotState,
}

/// Delivered hints that can be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveredHints {
    /// All hints with lower numbers.
    pub before: u64,
    /// Their number.
    pub count: u64,
    /// Their size, in bytes.
    pub size_bytes: u64,
}

/// The delivery of hints to one replica, after its return.
#[derive(Debug)]
pub struct HintDelivery {
    settings: DeliverySettings,
    /// Hints that were read and not removed, in order.
    slots: VecDeque<Slot>,
    /// Number and size of those that are not delivered yet.
    open: usize,
    open_bytes: u64,
    /// Number of the next hint to read.
    next: u64,
    under_way: usize,
    /// The rate before the limit is applied.
    wanted_bytes_per_s: u64,
    /// Factor on the rate, from `BACKOFF_MIN` to 1: reduced by refusals and timeouts.
    backoff: f64,
    pacer: Pacer,
    paused_until_us: u64,
}

impl HintDelivery {
    /// Begins at `now_us`. `pending_bytes` of hints have accumulated in `away_us`.
    pub fn new(settings: DeliverySettings, now_us: u64, pending_bytes: u64, away_us: u64) -> Self {
        let in_two_thirds = u128::from(pending_bytes) * 1_500_000 / u128::from(away_us.max(1));
        let bytes_per_s = u64::try_from(in_two_thirds).unwrap_or(u64::MAX).max(BYTES_PER_S_MIN);
        HintDelivery {
            wanted_bytes_per_s: bytes_per_s,
            slots: VecDeque::new(),
            open: 0,
            open_bytes: 0,
            next: 0,
            under_way: 0,
            backoff: 1.0,
            pacer: Pacer::default(),
            settings,
            paused_until_us: now_us,
        }
    }

    /// Changes the limit of the rate.
    pub fn set_rate_limit(&mut self, bytes_per_s: u64) {
        self.settings.bytes_per_s_max = bytes_per_s;
    }

    /// The number of the next hint to read, and how many, if there is room.
    pub fn to_read(&self) -> Option<(u64, usize)> {
        let room = self.settings.under_way_max.saturating_sub(self.open);
        let has_room = room * 4 >= self.settings.under_way_max && self.open_bytes < self.settings.held_bytes_max;
        has_room.then_some((self.next, room))
    }

    /// Adds the hints that were read.
    pub fn add(&mut self, hints: Vec<StoredHint>) {
        for hint in hints {
            let (number, size_bytes) = (hint.number, hint.size_bytes());
            (self.next, self.open, self.open_bytes) = (number + 1, self.open + 1, self.open_bytes + size_bytes);
            self.slots.push_back(Slot { number, size_bytes, state: SlotState::Waiting(hint) });
        }
    }

    /// The hints to send now, in order, including those that timed out.
    pub fn to_send(&mut self, now_us: u64) -> Vec<StoredHint> {
        let bytes_per_s = self.wanted_bytes_per_s.min(self.settings.bytes_per_s_max) as f64 * self.backoff;
        let pace = Pace { cpu_percent: None, bytes_per_s: Some(bytes_per_s as u64), pause_max_us: u64::MAX };
        let mut due = Vec::new();
        if now_us < self.paused_until_us.max(self.pacer.next_step_us(pace)) {
            return due;
        }
        self.pacer.charge(pace, now_us, 0, 0);
        let timeout_us = self.settings.timeout_us;
        for slot in &mut self.slots {
            if now_us < self.pacer.next_step_us(pace) {
                break;
            }
            let hint = match &slot.state {
                SlotState::Waiting(hint) => {
                    self.under_way += 1;
                    hint.clone()
                }
                SlotState::Sent { at_us, hint } if now_us.saturating_sub(*at_us) >= timeout_us => {
                    self.backoff = (self.backoff / 2.0).max(BACKOFF_MIN);
                    hint.clone()
                }
                SlotState::Sent { .. } | SlotState::Done => continue,
            };
            self.pacer.add_bytes(slot.size_bytes);
            slot.state = SlotState::Sent { at_us: now_us, hint: hint.clone() };
            due.push(hint);
        }
        due
    }

    /// A hint was answered.
    pub fn ended(&mut self, now_us: u64, number: u64, how: DeliveryOutcome) {
        let Ok(place) = self.slots.binary_search_by_key(&number, |slot| slot.number) else { return };
        let slot = &mut self.slots[place];
        let SlotState::Sent { hint, .. } = &slot.state else { return };
        self.under_way -= 1;
        match how {
            DeliveryOutcome::Done => {
                slot.state = SlotState::Done;
                (self.open, self.open_bytes) = (self.open - 1, self.open_bytes - slot.size_bytes);
                self.backoff = (self.backoff * 1.01).min(1.0);
            }
            DeliveryOutcome::Refused => {
                slot.state = SlotState::Waiting(hint.clone());
                self.backoff = (self.backoff / 2.0).max(BACKOFF_MIN);
                self.paused_until_us = now_us + REFUSED_PAUSE_US;
            }
        }
    }

    /// The delivered hints that can be removed, if there are enough of them.
    pub fn finished(&self) -> Option<DeliveredHints> {
        let is_worth_it = self.slots.len() - self.open >= FORGOTTEN_AT_ONCE || self.open == 0;
        let done = self.slots.iter().take_while(|slot| is_worth_it && slot.state == SlotState::Done);
        done.fold(None, |finished, slot| {
            let (count, size_bytes) = finished.map_or((0, 0), |f: DeliveredHints| (f.count, f.size_bytes));
            Some(DeliveredHints { before: slot.number + 1, count: count + 1, size_bytes: size_bytes + slot.size_bytes })
        })
    }

    /// They have been removed from the store.
    pub fn forget(&mut self, finished: DeliveredHints) {
        while self.slots.front().is_some_and(|slot| slot.number < finished.before) {
            self.slots.pop_front();
        }
    }

    /// Whether it holds no hint.
    pub fn is_idle(&self) -> bool {
        self.slots.is_empty()
    }

    /// Number of hints that are sent and not answered.
    pub fn under_way(&self) -> usize {
        self.under_way
    }
}
