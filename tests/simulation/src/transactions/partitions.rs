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
    let mut histories: BTreeMap<i32, Vec<Entry>> = BTreeMap::new();
    for call in calls {
        if let Work::Partition(key, operation) = &call.request.work {
            histories.entry(*key).or_default().extend(entry(call, operation));
        }
    }
    histories.iter_mut().find_map(|(key, history)| {
        history.extend(further(*key));
        linearizability::check(history).err().map(|problem| format!("the history of partition {key} {problem}"))
    })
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
