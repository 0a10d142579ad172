//! Checks logged batches by the final reads. Each batch is whole or absent. It is whole if it was acknowledged, or failed with
//! the write type BATCH, and absent if it was refused. A replay does not bring back a row that was deleted meanwhile.

use std::collections::BTreeMap;

use starling_cql_lite::protocol::error::WriteType;

use super::calls::Call;
use super::reply::Reply;
use super::request::Work;

/// The first wrong batch. The calls from `first_final` on are the reads after the replicas have converged.
pub fn problem(calls: &[Call], first_final: usize) -> Option<String> {
    let places = calls[first_final..].iter().filter_map(|read| match (&read.request.work, read.success()?) {
        (Work::ReadPlace(place), (_, Reply::Values(rows))) => Some((*place, rows)),
        _ => None,
    });
    let rows: BTreeMap<i32, &BTreeMap<i32, i64>> = places.collect();
    let deletions: Vec<&Call> = calls.iter().filter(|call| matches!(call.request.work, Work::DeletePart(..))).collect();
    calls.iter().find_map(|batch| {
        let Work::Batch(number, places) = &batch.request.work else { return None };
        let (mut present, mut missing) = (Vec::new(), Vec::new());
        for place in places {
            let mut deletions = deletions.iter().filter(|call| call.request.work == Work::DeletePart(*number, *place));
            if rows.get(place).is_some_and(|rows| rows.get(number) == Some(&i64::from(*number))) {
                if deletions.any(|deletion| deletion.success().is_some()) {
                    return Some(format!("the deleted row of batch {number} is back in place {place}: {batch:?}"));
                }
                present.push(place);
            } else if deletions.all(|deletion| deletion.began().is_none()) {
                missing.push(place);
            }
        }
        let is_wrong = match present.is_empty() {
            true => !missing.is_empty() && (batch.success().is_some() || batch.has_failed_as(WriteType::Batch)),
            false => !missing.is_empty() || batch.began().is_none(),
        };
        is_wrong.then(|| format!("batch {number} is in the places {present:?} and not in {missing:?}: {batch:?}"))
    })
}
