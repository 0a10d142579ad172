//! Reads a time from the start of a clustering key. Only the creation of a window needs that, so a wrong guess costs no row.

use std::ops::Range;

/// The first nine bytes of a clustering key as a number, padded with zeros. Places have the order of their keys.
pub(super) type Place = u128;

pub(super) const ALL_PLACES: Range<Place> = 0..1 << 72;
/// Descending components have the places from here on.
const HALF: Place = ALL_PLACES.end / 2;

const DAY_S: i64 = 86_400;
/// Numbers count as times from 2005 to 2099, in seconds since 1970. No number is then such a time in two units.
const YEARS_S: Range<i64> = 12_784 * DAY_S..47_482 * DAY_S;
/// The place of an ascending component whose bytes are all zero, and of the number 0.
const ASCENDING: Place = 0x40 << 64;
const ZERO: Place = ASCENDING | 1 << 63;

/// A way to write times.
#[derive(Clone, Copy)]
struct Unit {
    /// The place of 1970.
    epoch: Place,
    places_per_day: u128,
    /// Windows are multiples of so many seconds.
    step_s: i64,
}

const fn unit(epoch: Place, places_per_s: u128) -> Unit {
    Unit { epoch, places_per_day: places_per_s * DAY_S as u128, step_s: 1 }
}

/// In the order of their places: a timeuuid; a bigint of seconds; a timestamp; a date; bigints of microseconds and of nanoseconds; an int.
const UNITS: [Unit; 7] = [
    unit(ASCENDING | 0x11B2_1DD2_1381_4000, 10_000_000),
    unit(ZERO, 1),
    unit(ZERO, 1_000),
    Unit { epoch: ZERO, places_per_day: 1 << 32, step_s: DAY_S },
    unit(ZERO, 1_000_000),
    unit(ZERO, 1_000_000_000),
    unit(ZERO, 1 << 32),
];

impl Unit {
    fn places(self, times_s: &Range<i64>) -> Range<Place> {
        let place = |at_s: i64| self.epoch + at_s as u128 * self.places_per_day / DAY_S as u128;
        place(times_s.start)..place(times_s.end)
    }
}

#[inline]
pub(super) fn place_of(clustering: &[u8]) -> Place {
    let (mut bytes, length) = ([0; 16], clustering.len().min(9));
    bytes[7..7 + length].copy_from_slice(&clustering[..length]);
    Place::from_be_bytes(bytes)
}

/// The first clustering key at a place.
pub(super) fn first_key(place: Place) -> Vec<u8> {
    let mut key = place.min(ALL_PLACES.end - 1).to_be_bytes()[7..].to_vec();
    while key.pop_if(|byte| *byte == 0).is_some() {}
    key
}

/// The unit of a place that is a time, and otherwise the places up to the next times.
fn unit_of(place: Place) -> Result<usize, Range<Place>> {
    let mut after = 0;
    for (index, unit) in UNITS.iter().enumerate() {
        let years = unit.places(&YEARS_S);
        if place < years.end {
            return if place < years.start { Err(after..years.start) } else { Ok(index) };
        }
        after = years.end;
    }
    Err(after..HALF)
}

/// A number for the way in which a place writes its time.
pub(super) fn spelling_of(place: Place) -> Option<usize> {
    unit_of(place.min(ALL_PLACES.end - 1 - place)).ok()
}

/// The places of the times that `choose` returns for the time at a place, and for the step of its unit. For a place that is no time, all
/// places up to the next times.
fn around(place: Place, choose: impl Fn(i64, i64) -> Range<i64>) -> (Range<Place>, Option<Range<i64>>) {
    // A descending component is inverted.
    let ascending = place.min(ALL_PLACES.end - 1 - place);
    let (places, times_s) = match unit_of(ascending).map(|index| UNITS[index]) {
        Ok(unit) => {
            let at_s = ((ascending - unit.epoch) * DAY_S as u128 / unit.places_per_day) as i64;
            let Range { start, end } = choose(at_s, unit.step_s);
            let times_s = start.max(YEARS_S.start)..end.min(YEARS_S.end);
            (unit.places(&times_s), Some(times_s))
        }
        Err(places) => (places, None),
    };
    (if place < HALF { places } else { ALL_PLACES.end - places.end..ALL_PLACES.end - places.start }, times_s)
}

fn period(at_s: i64, length_s: i64, step_s: i64) -> Range<i64> {
    let length_s = (length_s / step_s).max(1) * step_s;
    at_s - at_s % length_s..at_s - at_s % length_s + length_s
}

/// The period of `length_s` around a place, with its times.
pub(super) fn period_around(place: Place, length_s: i64) -> (Range<Place>, Option<Range<i64>>) {
    around(place, |at_s, step_s| period(at_s, length_s, step_s))
}

/// The same places, but a period beyond `near_s` extends over all times on that side. Each random id would otherwise have its own period.
pub(super) fn span_around(place: Place, length_s: i64, near_s: &Range<i64>) -> Range<Place> {
    let extended = |at_s: i64, step_s: i64| {
        let period_at = |at_s: i64| period(at_s.clamp(0, YEARS_S.end), length_s, step_s);
        match at_s {
            _ if at_s < near_s.start => 0..period_at(near_s.start).end,
            _ if at_s >= near_s.end => period_at(near_s.end).start..YEARS_S.end,
            _ => period_at(at_s),
        }
    };
    around(place, extended).0
}

#[cfg(test)]
mod tests {
    use super::*;
    use starling_model::key::{KeyComponent, compose};

    #[test]
    fn each_way_to_write_a_time_is_read_in_both_orders() {
        const AT_S: u64 = 20_000 * 86_400 + 500;
        let (long, short) = (
            |number: u64| (number | 1 << 63).to_be_bytes().to_vec(),
            |number: u64| (number as u32 | 1 << 31).to_be_bytes().to_vec(),
        );
        let uuid = [((AT_S + 12_219_292_800) * 10_000_000 + (1 << 60)).to_be_bytes(), [7; 8]].concat();
        let numbers = [1, 1_000, 1_000_000, 1_000_000_000].map(|scale| long(AT_S * scale));
        for bytes in numbers.into_iter().chain([uuid, short(AT_S), short(20_000)]) {
            for reversed in [false, true] {
                let key = compose(&[KeyComponent { bytes: &bytes, fixed_length: Some(bytes.len()), reversed }]);
                let (places, times_s) = period_around(place_of(&key), DAY_S);
                assert_eq!(times_s, Some(20_000 * DAY_S..20_001 * DAY_S), "{key:x?}");
                assert!(first_key(places.start) <= key && key < first_key(places.end), "{key:x?}");
            }
        }
    }
}
