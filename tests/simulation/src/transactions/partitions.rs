//! Builds the history of each partition from the calls, and checks that it is linearizable.

use std::collections::BTreeMap;

use starling_cql_lite::protocol::error::WriteType;

use super::calls::Call;
use super::linearizability::{self, Entry, Visibility};
use super::model::{Answer, Operation};
use super::reply::Reply;
use super::request::Work;

/// The first partition whose history is not linearizable.
pub(super) fn problem(calls: &[Call]) -> Option<String> {
    problem_with(calls, |_| None)
}

/// Like [`problem`], with one more entry for each partition.
pub(super) fn problem_with(calls: &[Call], further: impl Fn(i32) -> Option<Entry>) -> Option<String> {
    histories(calls).into_iter().find_map(|(key, history)| check(key, history, further(key)))
}

/// Like [`problem_with`], for a read after a rollback. The rolled back cluster may finish a write of unknown outcome that the original
/// cluster gave up after the snapshot. So the read may also fit the history as a power cut would have left it, at any time since the
/// read's beginning.
pub(super) fn problem_after_rollback(calls: &[Call], read: impl Fn(i32) -> Option<Entry>) -> Option<String> {
    histories(calls).into_iter().find_map(|(key, history)| {
        let read = read(key)?;
        let problem = check(key, history.clone(), Some(read.clone()))?;
        let later = history.iter().filter_map(|entry| entry.ended).filter(|ended| *ended > read.began);
        let fits = |at_us| check(key, until_power_cut(&history, at_us), Some(read.clone())).is_none();
        (![read.began].into_iter().chain(later).any(fits)).then_some(problem)
    })
}

/// The history up to a time. The writes that were in flight then have unknown outcomes.
fn until_power_cut(history: &[Entry], at_us: u64) -> Vec<Entry> {
    let cut = |entry: &Entry| match entry.ended {
        Some(ended) if ended < at_us => Some(entry.clone()),
        _ => (entry.began < at_us && entry.operation.is_write()).then(|| Entry {
            ended: None,
            answer: None,
            visibility: Visibility::Serial,
            ..entry.clone()
        }),
    };
    history.iter().filter_map(cut).collect()
}

fn histories(calls: &[Call]) -> BTreeMap<i32, Vec<Entry>> {
    let mut histories: BTreeMap<i32, Vec<Entry>> = BTreeMap::new();
    for call in calls {
        if let Work::Partition(key, operation) = &call.request.work {
            histories.entry(*key).or_default().extend(entry(call, operation));
        }
    }
    histories
}

fn check(key: i32, mut history: Vec<Entry>, further: Option<Entry>) -> Option<String> {
    history.extend(further);
    linearizability::check(&history).err().map(|problem| format!("the history of partition {key} {problem}"))
}

/// `None` for a call that tells nothing and changes nothing: a refused request or a failed read.
fn entry(call: &Call, operation: &Operation) -> Option<Entry> {
    let answer = match call.success() {
        Some((_, Reply::Answer(answer))) => Some(answer.clone()),
        // This timeout tells the client that the write is decided, and has only missed the level of its commit.
        _ if call.has_failed_as(WriteType::Simple) => Some(Answer::Applied),
        _ if operation.is_write() => None,
        _ => return None,
    };
    let visibility = match operation {
        Operation::ReadValue(_) if !call.request.is_serial_read() => Visibility::PlainRead,
        _ if call.has_quorum() && call.success().is_some() => Visibility::Quorum,
        _ => Visibility::Serial,
    };
    Some(Entry { operation: operation.clone(), began: call.began()?, ended: call.ended(), answer, visibility })
}

#[cfg(test)]
mod tests {
    use super::super::calls::Attempt;
    use super::super::model::Contents;
    use super::super::request::Request;
    use super::super::restores::snapshot_read;
    use super::*;

    fn contents(writes: &[&Operation]) -> Contents {
        let mut contents = Contents::default();
        writes.iter().for_each(|write| contents.apply(write));
        contents
    }

    #[test]
    fn a_rollback_may_finish_an_abandoned_write_but_skips_no_write() {
        let [first, lost, second, third] = [0, 1, 2, 3].map(|row| Operation::Insert(row, 7));
        let applied = || Reply::Answer(Answer::Applied);
        let timeline = [
            (10, first.clone(), applied()),
            (20, lost.clone(), Reply::Lost),
            (40, Operation::Read, Reply::Answer(Answer::Contents(contents(&[&first])))),
            (50, second.clone(), applied()),
            (60, third.clone(), applied()),
        ];
        let calls = timeline.map(|(began, operation, reply)| Call {
            request: Request::new(Work::Partition(0, operation)),
            attempts: vec![Attempt { began, end: Some((began + 5, reply)) }],
        });
        let fits = |writes: &[&Operation]| {
            problem_after_rollback(&calls, |_| Some(snapshot_read(30, contents(writes)))).is_none()
        };
        assert!(fits(&[&first]) && fits(&[&first, &lost]) && fits(&[&first, &second]));
        assert!(!fits(&[]) && !fits(&[&first, &third]) && !fits(&[&first, &lost, &second]));
    }
}
