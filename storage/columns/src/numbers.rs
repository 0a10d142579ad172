//! Series of numbers. A series is stored as its difference from an earlier series, from its own previous number, from both or from
//! neither. What is left is packed into few bits. All arithmetic wraps, so any series comes back.

use crate::bits::{BitReader, BitWriter, code_bits, unzigzag, width, zigzag};

/// The conversions from one series to another: of milliseconds and of a timeuuid's ticks to microseconds, in ascending and descending
/// order, and of microseconds to milliseconds and seconds. Their order is part of the format.
const SCALES: [fn(i64) -> i64; 7] = [
    |same| same,
    |ms| ms.wrapping_mul(1_000),
    |ms| ms.wrapping_mul(-1_000),
    |ticks| ticks / 10,
    |ticks| !ticks / 10,
    |us| us / 1_000,
    |us| us / 1_000_000,
];
/// The encoder decides by this many numbers of a series, and tries this many earlier series.
const SAMPLES: usize = 15;
const REFERENCES_MAX: usize = 4;
/// The order of the code for the distance between two exceptions.
const GAP_ORDER: u32 = 4;

/// How the distances from a base are stored.
#[derive(Clone, Copy)]
enum Packing {
    /// Each with this many bits. The base is the lowest number.
    Fixed(u32),
    /// Each as a code of this order. The base is a median.
    Codes(u32),
    /// The same, but only the distances that are not 0, each after the number of zeros before it.
    Exceptions(u32),
}

/// A series, and the cheapest way that was found to store it.
pub(crate) struct Plan {
    values: Vec<i64>,
    /// The index of the earlier series, and of its scale.
    reference: Option<(usize, usize)>,
    /// The first number, if the later numbers are stored as differences.
    first: Option<i64>,
    base: i64,
    /// A common factor of the distances.
    factor: i64,
    packing: Packing,
    distances: Vec<u64>,
    /// The approximate size.
    pub bits: usize,
}

/// Positions from 1 to `count - 1`, which follow no period of the data.
fn sample_positions(count: usize) -> [usize; SAMPLES] {
    std::array::from_fn(|index| 1 + (((index + 1) * 40_503 % 65_536 * (count - 1)) >> 16))
}

fn median(mut sample: [i64; SAMPLES]) -> i64 {
    *sample.select_nth_unstable(SAMPLES / 2).1
}

/// The bits that a sample needs for its distances from its median.
fn spread(sample: [i64; SAMPLES]) -> u32 {
    let median = median(sample);
    sample.iter().map(|value| width(zigzag(value.wrapping_sub(median)))).sum()
}

fn common_factor(distances: &[i64]) -> i64 {
    let mut factor = 0;
    for distance in distances {
        let mut other = distance.unsigned_abs();
        while factor != 0 && other != 0 {
            (factor, other) = (other % factor, factor);
        }
        factor |= other;
        if factor == 1 {
            break;
        }
    }
    i64::try_from(factor).unwrap_or(1).max(1)
}

/// The best order of codes for numbers with these counts by width, and the bits that they then take.
fn best_order(counts: &[usize; 65]) -> (usize, u32) {
    let used = Vec::from_iter((0..).zip(counts).filter(|(_, count)| **count > 0));
    let bits = |order| used.iter().map(|(width, count)| code_bits(*width, order) as usize * **count).sum();
    used.iter()
        .flat_map(|(width, _)| [width.saturating_sub(1), 63.min(*width)])
        .map(|order| (bits(order), order))
        .min()
        .unwrap_or_default()
}

impl Plan {
    fn new(values: Vec<i64>, mut rest: Vec<i64>, reference: Option<(usize, usize)>) -> Plan {
        let (mut first, mut base) = (None, rest.first().copied().unwrap_or(0));
        if rest.iter().all(|value| *value == base) {
            let (packing, bits) = (Packing::Fixed(0), width(zigzag(base)) as usize);
            return Plan { values, reference, first, base, factor: 1, packing, distances: Vec::new(), bits };
        }
        let positions = sample_positions(rest.len());
        let (plain, steps) = (positions.map(|at| rest[at]), positions.map(|at| rest[at].wrapping_sub(rest[at - 1])));
        base = median(plain);
        if spread(steps) <= spread(plain) {
            (first, base) = (Some(rest[0]), median(steps));
            rest = rest.windows(2).map(|pair| pair[1].wrapping_sub(pair[0])).collect();
        }
        rest.iter_mut().for_each(|value| *value = value.wrapping_sub(base));
        let factor = common_factor(&rest);
        if factor > 1 {
            rest.iter_mut().for_each(|value| *value /= factor);
        }
        let (mut counts, mut lowest, mut highest) = ([0; 65], 0, 0);
        for value in &rest {
            counts[width(zigzag(*value)) as usize] += 1;
            (lowest, highest) = (lowest.min(*value), highest.max(*value));
        }
        let (fixed, (code_bits, order)) = (width(i64::abs_diff(highest, lowest)), best_order(&counts));
        let exceptions = rest.len() - std::mem::take(&mut counts[0]);
        let (exception_bits, exception_order) = best_order(&counts);
        let mut best = (fixed as usize * rest.len(), Packing::Fixed(fixed));
        let gap_bits = exceptions * (GAP_ORDER as usize + 2);
        for other in
            [(code_bits, Packing::Codes(order)), (exception_bits + gap_bits, Packing::Exceptions(exception_order))]
        {
            best = if other.0 < best.0 { other } else { best };
        }
        let distances = if let Packing::Fixed(_) = best.1 {
            base = base.wrapping_add(lowest.wrapping_mul(factor));
            rest.into_iter().map(|value| value.abs_diff(lowest)).collect()
        } else {
            rest.into_iter().map(zigzag).collect()
        };
        Plan { values, reference, first, base, factor, packing: best.1, distances, bits: best.0 + 64 }
    }
}

/// Writes the series of one block.
#[derive(Default)]
pub(crate) struct NumberWriter {
    pub bits: BitWriter,
    written: Vec<Vec<i64>>,
}

impl NumberWriter {
    pub fn plan(&self, values: Vec<i64>) -> Plan {
        let (rest, reference) = match self.best_reference(&values) {
            Some((index, scale)) => {
                let pairs = values.iter().zip(&self.written[index]);
                (pairs.map(|(value, other)| value.wrapping_sub(SCALES[scale](*other))).collect(), Some((index, scale)))
            }
            None => (values.clone(), None),
        };
        Plan::new(values, rest, reference)
    }

    /// The earlier series whose steps explain the steps of this series best, if that saves a bit for each number.
    fn best_reference(&self, values: &[i64]) -> Option<(usize, usize)> {
        let positions = (values.len() > SAMPLES).then(|| sample_positions(values.len()))?;
        let steps = |series: &[i64], scale: fn(i64) -> i64| {
            positions.map(|at| scale(series[at]).wrapping_sub(scale(series[at - 1])))
        };
        let own = steps(values, SCALES[0]);
        let (mut least, mut best) = (spread(own).checked_sub(SAMPLES as u32)?, None);
        let varies =
            |series: &[i64]| series.len() == values.len() && positions.iter().any(|at| series[*at] != series[at - 1]);
        for (index, series) in
            self.written.iter().enumerate().rev().filter(|(_, series)| varies(series)).take(REFERENCES_MAX)
        {
            for (number, scale) in SCALES.into_iter().enumerate() {
                let left = own
                    .iter()
                    .zip(steps(series, scale))
                    .map(|(own, other)| width(zigzag(own.wrapping_sub(other))))
                    .sum();
                if left < least {
                    (least, best) = (left, Some((index, number)));
                }
            }
        }
        best
    }

    pub fn put_series(&mut self, values: Vec<i64>) {
        self.put(self.plan(values));
    }

    pub fn put(&mut self, plan: Plan) {
        let bits = &mut self.bits;
        bits.put_small(plan.reference.map_or(0, |(index, scale)| 1 + index * SCALES.len() + scale));
        bits.put(plan.first.is_some().into(), 1);
        plan.first.into_iter().chain([plan.base, plan.factor - 1]).for_each(|number| bits.put_wide(number));
        let (kind, parameter) = match plan.packing {
            Packing::Fixed(width) => (0, width),
            Packing::Codes(order) => (1, order),
            Packing::Exceptions(order) => (2, order),
        };
        bits.put(kind, 2);
        bits.put_small(parameter as usize);
        match plan.packing {
            Packing::Fixed(width) => plan.distances.iter().for_each(|distance| bits.put(*distance, width)),
            Packing::Codes(order) => plan.distances.iter().for_each(|distance| bits.put_code(*distance, order)),
            Packing::Exceptions(order) => {
                for run in plan.distances.split_inclusive(|distance| *distance != 0) {
                    let exception = run.last().filter(|distance| **distance != 0);
                    bits.put_code(run.len() as u64 - u64::from(exception.is_some()), GAP_ORDER);
                    exception.into_iter().for_each(|distance| bits.put_code(*distance, order));
                }
            }
        }
        self.written.push(plan.values);
    }
}

/// Reads the series of one block.
pub(crate) struct NumberReader<'a> {
    pub bits: BitReader<'a>,
    pub series: Vec<Vec<i64>>,
    /// How many more numbers the block may have.
    pub numbers_left: usize,
}

impl NumberReader<'_> {
    /// Reads the next series, and adds it to `series`.
    pub fn take_series(&mut self, count: usize) -> Option<&[i64]> {
        self.numbers_left = self.numbers_left.checked_sub(count)?;
        let bits = &mut self.bits;
        let reference = bits.take_small(self.series.len() * SCALES.len())?.checked_sub(1);
        let first = if bits.take(1) == 1 { Some(bits.take_wide()?) } else { None };
        let (base, factor) = (bits.take_wide()?, bits.take_wide()?.wrapping_add(1));
        let mut values = vec![base; count];
        let mut packed = values.get_mut(usize::from(first.is_some())..)?;
        let at = |distance: i64| base.wrapping_add(distance.wrapping_mul(factor));
        match (bits.take(2), bits.take_small(64)? as u32) {
            (0, 0) => {}
            (0, width) => packed.fill_with(|| at(bits.take(width).cast_signed())),
            (1, order @ ..64) => packed.fill_with(|| at(unzigzag(bits.take_code(order)))),
            (2, order @ ..64) => {
                while !packed.is_empty() {
                    packed = packed.get_mut(usize::try_from(bits.take_code(GAP_ORDER)).ok()?..)?;
                    packed
                        .split_off_first_mut()
                        .into_iter()
                        .for_each(|value| *value = at(unzigzag(bits.take_code(order))));
                }
            }
            _ => return None,
        }
        if let Some(mut sum) = first {
            values[0] = 0;
            for value in &mut values {
                sum = sum.wrapping_add(*value);
                *value = sum;
            }
        }
        if let Some(reference) = reference {
            let (earlier, scale) = (&self.series[reference / SCALES.len()], SCALES[reference % SCALES.len()]);
            values.iter_mut().zip(earlier).for_each(|(value, other)| *value = value.wrapping_add(scale(*other)));
        }
        self.series.push(values);
        self.series.last().map(Vec::as_slice)
    }
}
