//! A set of places, as a bounded number of ranges.

use std::ops::Range;

use super::time::Place;

/// Beyond this number, the two nearest ranges are joined, so the set grows by the places between them.
const RANGES_MAX: usize = 128;

/// The ranges ascend, and do not touch each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Spans(pub Vec<Range<Place>>);

impl Spans {
    /// The first range that ends after a place.
    fn at_or_after(&self, place: Place) -> Option<&Range<Place>> {
        self.0.get(self.0.partition_point(|range| range.end <= place))
    }

    pub fn around(&self, place: Place) -> Option<&Range<Place>> {
        self.at_or_after(place).filter(|range| range.start <= place)
    }

    pub fn overlaps(&self, places: &Range<Place>) -> bool {
        self.at_or_after(places.start).is_some_and(|range| range.start < places.end)
    }

    pub fn add(&mut self, places: Range<Place>) {
        self.0.insert(self.0.partition_point(|range| range.start < places.start), places);
        self.0.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            kept.end = if touches { kept.end.max(next.end) } else { kept.end };
            touches
        });
        if self.0.len() > RANGES_MAX
            && let Some(index) = (1..self.0.len()).min_by_key(|index| self.0[*index].start - self.0[index - 1].end)
        {
            self.0[index - 1].end = self.0.remove(index).end;
        }
    }
}
