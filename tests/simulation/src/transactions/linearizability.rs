//! Checks that the history of an object is linearizable: some order of its operations respects real time and gives each
//! operation the answer of a sequential [`Model`].
//!
//! The search is depth first, as in Wing and Gong's algorithm, and visits each pair of contents and placed operations once.
//! It checks *strict* linearizability: a write with an unknown outcome takes effect before its coordinator gave up or died,
//! or never. So a write that a later serial read has not seen must stay invisible.

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::Hash;

use super::model::{Answer, Contents, Operation};

/// Number of search states after which the check fails. It never passes a history that it could not finish.
const STATES_MAX: usize = 1_000_000;

/// The contents of an object, which is empty by default.
pub(crate) trait Model: Clone + Debug + Default + Eq + Hash {
    type Operation: Debug;
    type Answer: Debug + PartialEq;

    fn answer(&self, operation: &Self::Operation) -> Self::Answer;
    /// Whether an operation with this answer changes the contents.
    fn is_applied(answer: &Self::Answer) -> bool;
    fn apply(&mut self, operation: &Self::Operation);
}

impl Model for Contents {
    type Operation = Operation;
    type Answer = Answer;

    fn answer(&self, operation: &Operation) -> Answer {
        Contents::answer(self, operation)
    }

    fn is_applied(answer: &Answer) -> bool {
        *answer == Answer::Applied
    }

    fn apply(&mut self, operation: &Operation) {
        Contents::apply(self, operation);
    }
}

type EntryOf<M> = Entry<<M as Model>::Operation, <M as Model>::Answer>;

/// One operation of a history. Refused operations are left out, so any trace of them fails the check.
#[derive(Clone, Debug)]
pub struct Entry<O = Operation, A = Answer> {
    /// What the client asked for.
    pub operation: O,
    /// When the client sent it.
    pub began: u64,
    /// When the client got an answer or an error. `None`: the coordinator may still be working on it.
    pub ended: Option<u64>,
    /// `None` if the outcome is unknown.
    pub answer: Option<A>,
    /// How the operation relates to plain reads.
    pub visibility: Visibility,
}

/// How an operation relates to plain reads at QUORUM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// Only later serial operations must see it.
    Serial,
    /// A write whose commit level is a quorum: once it is answered as applied, plain reads must see it too.
    Quorum,
    /// A plain read. It may miss earlier writes that were not committed at a quorum.
    PlainRead,
}

/// Whether every valid order has an operation before `later`, or leaves that operation out.
fn precedes<M: Model>(entry: &EntryOf<M>, later: &EntryOf<M>) -> bool {
    let is_visible = entry.visibility == Visibility::Quorum && entry.answer.as_ref().is_some_and(M::is_applied);
    entry.ended.is_some_and(|ended| ended < later.began) && (is_visible || later.visibility != Visibility::PlainRead)
}

/// A set of entries, by their indexes.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Set(Vec<u64>);

impl Set {
    fn of<E>(history: &[E], is_member: impl Fn(&E) -> bool) -> Self {
        let mut set = Set(vec![0; history.len().div_ceil(64)]);
        (0..history.len()).filter(|index| is_member(&history[*index])).for_each(|index| set.insert(index));
        set
    }

    fn insert(&mut self, index: usize) {
        self.0[index / 64] |= 1 << (index % 64);
    }

    fn contains(&self, index: usize) -> bool {
        self.0[index / 64] & (1 << (index % 64)) != 0
    }

    fn includes(&self, other: &Set) -> bool {
        self.0.iter().zip(&other.0).all(|(own, other)| other & !own == 0)
    }

    fn add(&mut self, other: &Set) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own |= other);
    }

    fn intersection(&self, other: &Set) -> Set {
        Set(self.0.iter().zip(&other.0).map(|(own, other)| own & other).collect())
    }

    fn count(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }
}

/// A prefix of an order: the entries that are placed or left out for good, and the contents after them.
#[derive(Clone, PartialEq, Eq, Hash)]
struct State<M> {
    settled: Set,
    contents: M,
}

struct Search<'a, M: Model> {
    history: &'a [EntryOf<M>],
    /// The entries with an answer. An order must have all of them.
    answered: Set,
    /// By entry: the entries that precede it, and those of them that have an answer.
    before: Vec<(Set, Set)>,
}

impl<M: Model> Search<'_, M> {
    /// The entries that real time allows next.
    fn candidates<'s>(&'s self, state: &'s State<M>) -> impl Iterator<Item = usize> + 's {
        (0..self.history.len())
            .filter(|index| !state.settled.contains(*index) && state.settled.includes(&self.before[*index].1))
    }

    /// The state with this entry placed next; `None` if the model gives another answer. An unknown write with a false
    /// condition is never placed, because leaving it out has the same effect.
    fn place(&self, state: &State<M>, index: usize) -> Option<State<M>> {
        let entry = &self.history[index];
        let answer = state.contents.answer(&entry.operation);
        if !entry.answer.as_ref().map_or(M::is_applied(&answer), |given| *given == answer) {
            return None;
        }
        let mut next = state.clone();
        next.settled.insert(index);
        // Unknown writes that had ended before this entry began, and are not placed yet, never take effect.
        next.settled.add(&self.before[index].0);
        if M::is_applied(&answer) {
            next.contents.apply(&entry.operation);
        }
        Some(next)
    }

    /// The states to try after this one, the most likely last.
    fn successors(&self, state: &State<M>) -> Vec<State<M>> {
        // An entry that changes nothing and excludes no unknown write can be placed at once without losing an order.
        let is_free = |index: &usize| {
            self.history[*index].answer.as_ref().is_some_and(|answer| !M::is_applied(answer))
                && state.settled.includes(&self.before[*index].0)
        };
        let (free, mut others): (Vec<usize>, Vec<usize>) = self.candidates(state).partition(is_free);
        others.sort_by_key(|index| self.history[*index].answer.is_none());
        match free.into_iter().find_map(|index| self.place(state, index)) {
            Some(next) => vec![next],
            None => others.into_iter().rev().filter_map(|index| self.place(state, index)).collect(),
        }
    }

    fn explain(&self, furthest: &State<M>) -> String {
        let stuck = self.candidates(furthest).map(|index| &self.history[index]).filter(|entry| entry.answer.is_some());
        let stuck: Vec<&EntryOf<M>> = stuck.collect();
        format!("is not linearizable: the longest order leads to {:?}, which fits none of {stuck:?}", furthest.contents)
    }
}

/// Checks the history of a partition that was empty at first.
///
/// # Errors
/// If no order explains the answers. The message has the contents and the operations at which the search got stuck.
pub fn check(history: &[Entry]) -> Result<(), String> {
    check_against::<Contents>(history)
}

/// Like [`check`], for any object.
pub(crate) fn check_against<M: Model>(history: &[EntryOf<M>]) -> Result<(), String> {
    let answered = Set::of(history, |entry| entry.answer.is_some());
    let before = history.iter().map(|later| {
        let all = Set::of(history, |entry| precedes::<M>(entry, later));
        let required = all.intersection(&answered);
        (all, required)
    });
    let search = Search::<M> { history, before: before.collect(), answered };
    let start = State { settled: Set::of(history, |_| false), contents: M::default() };
    let mut furthest = (0, start.clone());
    let (mut stack, mut seen) = (vec![start], HashSet::new());
    while let Some(state) = stack.pop() {
        if state.settled.includes(&search.answered) {
            return Ok(());
        }
        if seen.len() > STATES_MAX {
            return Err(format!("has more than {STATES_MAX} possible orders, so the check cannot finish"));
        }
        stack.extend(search.successors(&state).into_iter().filter(|next| seen.insert(next.clone())));
        let placed = state.settled.intersection(&search.answered).count();
        if placed > furthest.0 {
            furthest = (placed, state);
        }
    }
    Err(search.explain(&furthest.1))
}
