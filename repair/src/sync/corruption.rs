//! Isolates data that cannot be read, so that the rest of an interval can be compared.

use bytes::Bytes;
use starling_storage::store::Store;
use starling_storage::trees::Interval;

use super::message::DIGESTS_MAX;
use super::{SyncError, SyncScope};

/// Maximum number of rows that are read to find the unreadable data. It is more than one request covers.
const ROWS_READ_MAX: usize = 4 * DIGESTS_MAX;

/// The leaf boundary at which to split an interval that contains unreadable data; `None` if the interval lies within
/// one leaf.
pub(super) fn split_at_corruption(
    store: &Store,
    scope: SyncScope,
    interval: &Interval,
) -> Result<Option<Bytes>, SyncError> {
    let (mut last, mut rows_read) = (interval.start.clone(), 0);
    let visited = store.trees().visit_items(scope.table, interval, scope.purge_before_s, |item| {
        last = Bytes::copy_from_slice(item.position());
        rows_read += 1;
        rows_read < ROWS_READ_MAX
    });
    match visited {
        Err(error) if !error.is_damage() => return Err(error.into()),
        _ => {}
    }
    let leaf = store.trees().leaf_of(scope.table, &last)?;
    Ok([leaf.start, leaf.end].into_iter().find(|at| *at > interval.start && interval.contains(at)))
}
