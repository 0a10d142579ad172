//! Decides what a list on the target lacks. CQL cannot address a list's cells, so writing a list twice would double it. The copy
//! therefore reads the target's list first, and prepends only the missing elements.

use starling_driver::{DriverError, Value};

use super::cells::{EXPIRY_TOLERANCE_S, Times, UNKNOWN_WRITTEN_US, element_times};
use super::layout::Stored;

/// An element on the target that is this much newer than all elements on the source was written by the application after the source
/// was read. In microseconds. The margin covers the write times that earlier replacements have used.
const NEWER_US: i64 = 1_000;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Changes {
    /// The write time at which the target's list is deleted first.
    pub deleted_at_us: Option<i64>,
    /// Runs of elements to prepend one after the other.
    pub prepended: Vec<(Times, Vec<Value>)>,
}

type Element<'a> = (Times, &'a Value);

/// Whether the last elements of `wanted` are `present`. An element does not count if the source has written it again with another TTL.
fn ends_with(wanted: &[Element<'_>], present: &[Element<'_>]) -> bool {
    let is_copy = |((ours, value), (theirs, copy)): (&Element<'_>, &Element<'_>)| {
        let has_same_ttl =
            (ours.ttl_s == 0) == (theirs.ttl_s == 0) && ours.ttl_s.abs_diff(theirs.ttl_s) <= EXPIRY_TOLERANCE_S;
        value == copy && (has_same_ttl || ours.written_us <= theirs.written_us)
    };
    present.len() <= wanted.len() && wanted.iter().rev().zip(present.iter().rev()).all(is_copy)
}

fn elements(stored: &Stored) -> Result<Vec<Element<'_>>, DriverError> {
    let values = if let Value::List(values) = &stored.value { &values[..] } else { &[] };
    Ok(element_times(stored, values.len())?.into_iter().zip(values).collect())
}

pub(super) fn changes(source: &Stored, target: Option<&Stored>) -> Result<Changes, DriverError> {
    let (mut wanted, mut present) = (elements(source)?, target.map(elements).transpose()?.unwrap_or_default());
    let written = |elements: &[Element<'_>]| elements.iter().map(|(times, _)| times.written_us).collect::<Vec<i64>>();
    let Some(newest_wanted) = written(&wanted).into_iter().max() else { return Ok(Changes::default()) };
    if wanted.len() == present.len() && ends_with(&wanted, &present) {
        return Ok(Changes::default());
    }
    // Without the source's write times, an element that the application has appended to both lists would count as newer.
    let has_times = newest_wanted != UNKNOWN_WRITTEN_US;
    present.retain(|(times, _)| !has_times || times.written_us <= newest_wanted.saturating_add(NEWER_US));
    let newest_present = written(&present).into_iter().max();
    let deleted_at_us = newest_present.filter(|_| !ends_with(&wanted, &present));
    // No element may be hidden by this deletion, or by the deletion of an earlier copy.
    let earliest_us = match deleted_at_us {
        Some(at_us) => at_us.saturating_add(1),
        None => {
            wanted.truncate(wanted.len() - present.len());
            written(&present).into_iter().min().filter(|_| !has_times).unwrap_or(i64::MIN)
        }
    };
    wanted.iter_mut().for_each(|(times, _)| times.written_us = times.written_us.max(earliest_us));
    let runs = wanted.chunk_by(|first, second| first.0 == second.0).rev();
    let prepended = runs.map(|run| (run[0].0, run.iter().map(|(_, value)| (*value).clone()).collect())).collect();
    Ok(Changes { deleted_at_us, prepended })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each element is a value and its write time.
    fn list(elements: &[(i32, i64)]) -> Stored {
        let value = Value::List(elements.iter().map(|(value, _)| Value::Int(*value)).collect());
        let write_time = Value::List(elements.iter().map(|(_, time)| Value::BigInt(*time)).collect());
        Stored { value, write_time, ttl: Value::Null }
    }

    fn run(written_us: i64, values: &[i32]) -> (Times, Vec<Value>) {
        (Times { written_us, ttl_s: 0 }, values.iter().copied().map(Value::Int).collect())
    }

    #[test]
    fn only_missing_elements_are_prepended() {
        let source = list(&[(1, 10), (2, 10), (3, 20)]);
        let prepended = |target: &[(i32, i64)]| {
            let changes = changes(&source, Some(&list(target))).unwrap();
            assert_eq!(changes.deleted_at_us, None);
            changes.prepended
        };
        assert_eq!(prepended(&[]), [run(20, &[3]), run(10, &[1, 2])]);
        assert_eq!(prepended(&[(3, 20)]), [run(10, &[1, 2])]);
        assert_eq!(prepended(&[(1, 10), (2, 10), (3, 20)]), []);
        assert_eq!(prepended(&[(1, 10), (2, 10), (3, 20), (4, 9_000)]), [], "the application has appended meanwhile");
    }

    #[test]
    fn a_list_without_write_times_does_not_repeat_the_elements_that_the_application_has_appended() {
        let source = list(&[(1, UNKNOWN_WRITTEN_US), (2, UNKNOWN_WRITTEN_US)]);
        assert_eq!(changes(&source, Some(&list(&[(2, 9_000)]))).unwrap().prepended, [run(9_000, &[1])]);
    }

    #[test]
    fn a_list_with_other_old_elements_is_replaced() {
        let found = changes(&list(&[(1, 10), (2, 20)]), Some(&list(&[(9, 15), (4, 9_000)]))).unwrap();
        assert_eq!(found, Changes { deleted_at_us: Some(15), prepended: vec![run(20, &[2]), run(16, &[1])] });
    }

    #[test]
    fn a_list_that_was_written_again_without_its_ttl_is_replaced() {
        let expiring = Stored { ttl: Value::List(vec![Value::Int(60)]), ..list(&[(1, 10)]) };
        let found = changes(&list(&[(1, 20)]), Some(&expiring)).unwrap();
        assert_eq!(found, Changes { deleted_at_us: Some(10), prepended: vec![run(20, &[1])] });
    }
}
