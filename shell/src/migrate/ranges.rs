//! Cuts the ring into token ranges, and reads a range page by page.

use std::time::Instant;

use starling_driver::{Bytes, DriverError, PreparedStatement, QueryOptions, Session, Value};

use super::layout::{Layout, SelectedRow};
use super::persevere;

/// Number of ranges, which all have the same width.
pub(super) const RANGES: usize = 64;

/// The first and the last token of a range. No key has the lowest token, and as a bound it would mean the end of the ring.
pub(super) fn bounds(range: usize) -> [i64; 2] {
    let start = |range: usize| i128::from(i64::MIN) + (1_i128 << 64) * range as i128 / RANGES as i128;
    [start(range).max(i128::from(i64::MIN) + 1) as i64, (start(range + 1) - 1) as i64]
}

/// Reads the rows of one table between two tokens.
pub(super) struct Scan<'a> {
    pub session: &'a Session,
    pub select: &'a PreparedStatement,
    pub layout: &'a Layout,
    pub bounds: [i64; 2],
}

impl Scan<'_> {
    /// The page at a position, and the position of the next page if there is one.
    pub async fn page(&self, position: Option<Bytes>) -> Result<(Vec<SelectedRow>, Option<Bytes>), DriverError> {
        let (options, bounds) =
            (QueryOptions { paging_state: position, ..QueryOptions::default() }, self.bounds.map(Value::BigInt));
        let attempt = || async { Ok((Instant::now(), self.session.execute(self.select, &bounds, &options).await?)) };
        let (read_at, page) = persevere(attempt).await?;
        let rows = page.wire_rows().iter().map(|row| self.layout.decode(row, read_at)).collect::<Result<_, _>>()?;
        Ok((rows, page.paging_state().cloned()))
    }
}

#[test]
fn the_ranges_cover_the_ring_once() {
    assert_eq!((bounds(0)[0], bounds(RANGES - 1)[1]), (i64::MIN + 1, i64::MAX));
    assert!((1..RANGES).all(|range| bounds(range - 1)[1] + 1 == bounds(range)[0]));
}
