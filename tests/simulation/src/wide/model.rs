//! The model of a partition: what its client knows about the content.
//!
//! Rows are modelled separately, as read repair may bring them to replicas one by one. Acknowledged writes are merged.
//! A write with an unknown outcome stays open in each row until a read proves it there, or acknowledged writes
//! supersede it.

use std::collections::VecDeque;
use std::fmt::Write as _;

use super::effect::{self, Content, Effect, ExpiryWindow};
use super::restriction::{PartitionSize, Restriction};
use super::table::{Column, Key, Table};
use crate::oracle::Outcome;

/// With more open questions about a row than this, any content is accepted.
const QUESTIONS_MAX: usize = 12;
/// Number of writes that are kept to explain violations.
const HISTORY_MAX: usize = 400;
/// Number of writes in the text of a violation.
const TOLD_MAX: usize = 14;

/// What an effect applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Static,
    Rows(Restriction),
    /// The whole partition, with its static columns.
    Partition,
}

/// When a read took place: a range of seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeWindow {
    pub earliest_s: i64,
    pub latest_s: i64,
    /// Blobs that expired before this second may have become stubs. That matters to a read that is dated in the past.
    pub stubs_before_s: i64,
}

/// The effects of an open write on one row.
#[derive(Debug)]
struct Fragment {
    write: u32,
    effects: Vec<Effect>,
}

#[derive(Debug, Default)]
struct Spot {
    certain: Vec<Effect>,
    open: Vec<Fragment>,
}

struct PastWrite {
    text: String,
    outcome: Outcome,
    targets: Vec<Target>,
}

/// Something unknown: whether a write took effect in a row, whether a cell has expired, or whether its blob has become a stub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    Counts(u32),
    Expired { write: u32, ttl_s: i64 },
    Stub { write: u32, ttl_s: i64 },
}

/// One combination of answers to the questions about a row, as bits, and the content that the row then has.
pub type Possibility = (u32, Content);

/// The possible contents of a row.
pub struct Possibilities {
    pub questions: Vec<Question>,
    /// `None`: there are too many.
    pub shows: Option<Vec<Possibility>>,
}

/// The model of one partition. Index 0 is the static row; the other rows follow in storage order.
pub struct Model {
    pub table: Table,
    keys: Vec<Key>,
    spots: Vec<Spot>,
    /// Open writes that every replica has completely or not at all.
    whole: Vec<u32>,
    history: VecDeque<PastWrite>,
}

impl TimeWindow {
    /// Whether it has expired at that time; `None`: unknown.
    fn is_after(&self, expiry: &ExpiryWindow) -> Option<bool> {
        if self.latest_s < expiry.earliest_s {
            Some(false)
        } else {
            (self.earliest_s >= expiry.latest_s).then_some(true)
        }
    }

    /// The open questions about an effect's expiry during this window.
    fn questions(&self, effect: &Effect) -> [Option<Question>; 2] {
        let Some(expiry @ &ExpiryWindow { write, ttl_s, .. }) = effect.expiry() else { return [None; 2] };
        let has_expired = self.is_after(expiry);
        let may_be_stub = matches!(effect, Effect::Cell { column: Column::B, .. })
            && has_expired != Some(true)
            && expiry.earliest_s < self.stubs_before_s;
        [
            has_expired.is_none().then_some(Question::Expired { write, ttl_s }),
            may_be_stub.then_some(Question::Stub { write, ttl_s }),
        ]
    }
}

impl Target {
    fn includes(&self, key: Option<Key>) -> bool {
        match (self, key) {
            (Target::Static, key) => key.is_none(),
            (Target::Rows(place), Some(key)) => place.contains(key),
            (Target::Rows(_), None) => false,
            (Target::Partition, _) => true,
        }
    }
}

impl Spot {
    fn settle_open(&mut self) {
        let certain = &self.certain;
        self.open.retain_mut(|fragment| {
            fragment.effects.retain(|effect| !certain.iter().any(|known| known.supersedes(effect)));
            !fragment.effects.is_empty()
        });
    }

    fn make_certain(&mut self, write: u32) {
        let Some(at) = self.open.iter().position(|fragment| fragment.write == write) else { return };
        for effect in self.open.remove(at).effects {
            effect::add(&mut self.certain, effect);
        }
        self.settle_open();
    }

    fn questions(&self, now: TimeWindow) -> Vec<Question> {
        let mut questions: Vec<Question> = self.open.iter().map(|f| Question::Counts(f.write)).collect();
        let effects = self.certain.iter().chain(self.open.iter().flat_map(|f| &f.effects));
        for question in effects.flat_map(|effect| now.questions(effect)).flatten() {
            if !questions.contains(&question) {
                questions.push(question);
            }
        }
        questions
    }

    fn shows(&self, questions: &[Question], answers: u32, now: TimeWindow) -> Content {
        let yes = |question: Question| {
            let place = questions.iter().position(|q| *q == question);
            place.is_some_and(|place| answers >> place & 1 == 1)
        };
        let is_alive = |effect: &Effect| {
            effect.expiry().is_none_or(|expiry| now.is_after(expiry) != Some(true))
                && !now.questions(effect).into_iter().flatten().any(yes)
        };
        if self.open.is_empty() {
            return effect::content(&self.certain, is_alive);
        }
        let mut effects = self.certain.clone();
        for fragment in self.open.iter().filter(|fragment| yes(Question::Counts(fragment.write))) {
            fragment.effects.iter().for_each(|effect| effect::add(&mut effects, *effect));
        }
        effect::content(&effects, is_alive)
    }
}

impl Model {
    pub fn new(table: Table, size: PartitionSize) -> Self {
        let mut keys: Vec<Key> = size.keys().collect();
        keys.sort_by(|a, b| table.compare(*a, *b));
        let spots = (0..=keys.len()).map(|_| Spot::default()).collect();
        Model { table, keys, spots, whole: Vec::new(), history: VecDeque::new() }
    }

    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    fn key(&self, spot: usize) -> Option<Key> {
        spot.checked_sub(1).and_then(|place| self.keys.get(place).copied())
    }

    /// A write has completed.
    pub fn written(&mut self, write: u32, text: String, effects: &[(Target, Effect)], outcome: Outcome) {
        let mut targets: Vec<Target> = effects.iter().map(|(target, _)| target.clone()).collect();
        targets.dedup();
        if self.history.len() >= HISTORY_MAX {
            self.history.pop_front();
        }
        self.history.push_back(PastWrite { text, outcome, targets });
        if outcome == Outcome::Refused {
            return;
        }
        for spot in 0..self.spots.len() {
            let key = self.key(spot);
            let here = effects.iter().filter(|(target, _)| target.includes(key)).map(|(_, effect)| *effect);
            let place = &mut self.spots[spot];
            if outcome == Outcome::Acknowledged {
                here.for_each(|effect| effect::add(&mut place.certain, effect));
            } else {
                place.open.push(Fragment { write, effects: here.collect() });
            }
            place.settle_open();
        }
        if outcome == Outcome::Unknown {
            self.whole.push(write);
        }
    }

    /// All open writes.
    pub fn open(&self) -> Vec<u32> {
        let mut open: Vec<u32> = self.spots.iter().flat_map(|s| s.open.iter().map(|f| f.write)).collect();
        open.sort_unstable();
        open.dedup();
        open
    }

    /// Open writes that every replica has completely or not at all, as far as they still matter.
    pub fn whole(&mut self) -> Vec<u32> {
        let open = self.open();
        self.whole.retain(|write| open.contains(write));
        self.whole.clone()
    }

    /// A read of some rows may copy parts of open writes to more replicas.
    pub fn read_in_part(&mut self) {
        self.whole.clear();
    }

    /// The possible contents of a row.
    pub fn possibilities(&self, spot: usize, now: TimeWindow) -> Possibilities {
        let spot = &self.spots[spot];
        let questions = spot.questions(now);
        let few = questions.len() <= QUESTIONS_MAX;
        let shows = few.then(|| {
            (0..1u32 << questions.len()).map(|answers| (answers, spot.shows(&questions, answers, now))).collect()
        });
        Possibilities { questions, shows }
    }

    /// A read returned a row for which `fits` is true. Returns whether that is possible. If the read is monotonic
    /// (`settles`), the writes that it proves become certain.
    pub fn learn(&mut self, spot: usize, now: TimeWindow, settles: bool, fits: impl Fn(&Content) -> bool) -> bool {
        let Possibilities { questions, shows } = self.possibilities(spot, now);
        let Some(shows) = shows else { return true };
        let fitting = shows.iter().filter(|(_, content)| fits(content)).map(|(answers, _)| *answers);
        let Some(always) = fitting.reduce(|a, b| a & b) else { return false };
        if settles {
            self.settle(spot, &questions, always);
        }
        true
    }

    fn settle(&mut self, spot: usize, questions: &[Question], always: u32) {
        for (place, question) in questions.iter().enumerate() {
            if let Question::Counts(write) = question
                && always >> place & 1 == 1
            {
                self.spots[spot].make_certain(*write);
            }
        }
    }

    /// A write has taken effect in all rows.
    pub fn make_certain(&mut self, write: u32) {
        self.spots.iter_mut().for_each(|spot| spot.make_certain(write));
    }

    /// Describes a row for a violation: its possible contents and latest writes.
    pub fn describe(&self, spot: usize, now: TimeWindow) -> String {
        let mut text = match self.key(spot) {
            None => "the static row".to_owned(),
            Some((c, d)) => format!("row ({c}, {d})"),
        };
        match self.possibilities(spot, now).shows {
            None => text.push_str(" may show anything"),
            Some(mut shows) => {
                shows.dedup_by(|a, b| a.1 == b.1);
                let shows: Vec<String> = shows.iter().map(|(_, content)| content.to_string()).collect();
                let _ = write!(text, " should show {}", shows.join(" or "));
            }
        }
        let _ = write!(text, " at {} to {} s; its latest writes:", now.earliest_s, now.latest_s);
        let key = self.key(spot);
        let touching = self.history.iter().rev().filter(|told| told.targets.iter().any(|t| t.includes(key)));
        for told in touching.take(TOLD_MAX) {
            let _ = write!(text, " [{:?}: {}]", told.outcome, told.text);
        }
        text
    }
}
