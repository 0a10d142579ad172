//! Scalar quantisation with an error bound. From a vector's code, a search computes an upper bound for the vector's
//! score.
//!
//! The bound holds for [`Similarity::search_score`] as it is computed, including its rounding to 32 bits.
//!
//! # Format
//!
//! A code has three big-endian floats: the value of the component 1, the bound on the error (infinite if there is none) and the
//! vector's length. Then come the sum of the squared components (u32, big-endian) and the components, from -127 to 127, each plus 128
//! in one byte.

use std::ops::RangeInclusive;

use starling_model::index::{Similarity, floats};

/// Size of the scale, the error, the norm and the sum of squares, which precede the components.
const HEAD_BYTES: usize = 16;
/// Components range from -127 to 127. This bias is added to store them as unsigned bytes.
const BIAS: i16 = 128;
/// Scores have a bound only if the vector's norm is in this range. Outside it, 32-bit arithmetic may overflow or
/// underflow.
const BOUNDED_NORMS: RangeInclusive<f64> = 1e-12..=1e12;
/// This fraction of the norm is added to the error bound, because the numbers in a code's head are rounded too.
const ROUNDING: f64 = 1e-6;

/// A vector that is rounded to integers.
struct Quantised {
    components: Vec<i16>,
    /// A rounded component times this scale approximates the real component.
    scale: f32,
    /// The rounded vector is at most this far from the real vector. Infinite if the vector has no bound.
    error: f64,
    /// Length of the real vector.
    norm: f64,
    /// Sum of the squares of the components.
    squares: f64,
}

impl Quantised {
    fn new(wire: &[u8], component_max: i16) -> Quantised {
        let norm = floats(wire).map(|x| f64::from(x).powi(2)).sum::<f64>().sqrt();
        if !BOUNDED_NORMS.contains(&norm) {
            let (error, norm) = if norm == 0.0 { (0.0, 0.0) } else { (f64::INFINITY, 1.0) };
            return Quantised { components: vec![0; wire.len() / 4], scale: 0.0, error, norm, squares: 0.0 };
        }
        let limit = f32::from(component_max);
        let scale = floats(wire).fold(0f32, |largest, x| largest.max(x.abs())) / limit;
        let rounded = |x: f32| (x / scale + 0.5f32.copysign(x)).clamp(-limit, limit) as i16;
        let components: Vec<i16> = floats(wire).map(rounded).collect();
        let (mut errors, mut squares) = (0.0, 0.0);
        for (x, component) in floats(wire).zip(&components) {
            errors += (f64::from(x) - f64::from(scale) * f64::from(*component)).powi(2);
            squares += f64::from(*component).powi(2);
        }
        Quantised { components, scale, error: f64::sqrt(errors) + ROUNDING * norm, norm, squares }
    }
}

/// The code of a vector in CQL's wire form. The same vector always has the same code.
pub(super) fn encode(wire: &[u8]) -> Vec<u8> {
    let Quantised { components, scale, error, norm, squares } = Quantised::new(wire, BIAS - 1);
    let error = if squares > f64::from(u32::MAX) { f64::INFINITY } else { error };
    let mut code = Vec::with_capacity(HEAD_BYTES + components.len());
    code.extend([scale, error as f32, norm as f32].map(f32::to_be_bytes).as_flattened());
    code.extend((squares as u32).to_be_bytes());
    code.extend(components.iter().map(|component| (component + BIAS) as u8));
    code
}

/// The query vector of a search, prepared for comparison with codes.
pub(super) struct Probe {
    similarity: Similarity,
    vector: Quantised,
    /// The part of each dot product that is due to [`BIAS`], and has to be subtracted.
    bias_sum: i32,
    /// The relative error of a score that is computed with 32 bits.
    slack: f64,
}

impl Probe {
    /// Returns `None` if codes give no upper bound for the scores of this query vector.
    pub fn new(wire: &[u8], similarity: Similarity) -> Option<Probe> {
        let dimensions = wire.len() / 4;
        // Choose the largest component with which a dot product still fits into 32 bits.
        let component_max = (i32::MAX as usize / 256 / dimensions.max(1)).min(i16::MAX as usize) as i16;
        let vector = (component_max >= BIAS).then(|| Quantised::new(wire, component_max))?;
        let is_bounded = vector.error.is_finite() && (vector.norm > 0.0 || similarity != Similarity::Cosine);
        let bias_sum = vector.components.iter().map(|component| i32::from(*component) * i32::from(BIAS)).sum();
        let slack = 2.0 * (dimensions + 8) as f64 * f64::from(f32::EPSILON);
        is_bounded.then_some(Probe { similarity, vector, bias_sum, slack })
    }

    /// The highest score that a vector with this code can have. NaN if that vector certainly has no score.
    pub fn score_max(&self, code: &[u8]) -> f32 {
        let Probe { vector: query, slack, .. } = self;
        let Some((head, components)) = code.split_first_chunk::<HEAD_BYTES>() else { return f32::INFINITY };
        let word = |at: usize| head.as_chunks().0[at];
        let [scale, error, norm] = [0, 1, 2].map(|at| f64::from(f32::from_be_bytes(word(at))));
        if components.len() != query.components.len() || !error.is_finite() {
            return f32::INFINITY;
        }
        let (query_scale, squares) = (f64::from(query.scale), f64::from(u32::from_be_bytes(word(3))));
        let dot = f64::from(dot_product(&query.components, components).wrapping_sub(self.bias_sum));
        // A lower bound for the squared distance between the two vectors, after each is multiplied by its factor. It
        // follows from the triangle inequality.
        let distance_min = |query_factor: f64, factor: f64| {
            let (a, b) = (query_scale * query_factor, scale * factor);
            let rounded = (a * a * query.squares + b * b * squares - 2.0 * a * b * dot).max(0.0).sqrt();
            (rounded - query.error * query_factor - error * factor).max(0.0).powi(2)
        };
        match self.similarity {
            Similarity::Euclidean => 1.0 / (1.0 + (distance_min(1.0, 1.0) * (1.0 - slack)) as f32),
            Similarity::Cosine if norm == 0.0 => f32::NAN,
            Similarity::Cosine => ((2.0 + slack - distance_min(1.0 / query.norm, 1.0 / norm) / 2.0) / 2.0) as f32,
            Similarity::DotProduct => {
                let errors = query.norm * (error + slack * norm) + query.error * (norm + error);
                (1.0 + (query_scale * scale * dot + errors) as f32) / 2.0
            }
        }
    }
}

/// The hot loop of a search. In this form the compiler turns it into SIMD instructions.
#[inline(never)]
fn dot_product(query: &[i16], code: &[u8]) -> i32 {
    const LANES: usize = 32;
    let ((query_chunks, query_rest), (code_chunks, code_rest)) =
        (query.as_chunks::<LANES>(), code.as_chunks::<LANES>());
    let mut sum = 0i32;
    for (a, b) in query_chunks.iter().zip(code_chunks) {
        let mut part = 0i32;
        for at in 0..LANES {
            part = part.wrapping_add(i32::from(a[at]) * i32::from(b[at]));
        }
        sum = sum.wrapping_add(part);
    }
    query_rest.iter().zip(code_rest).fold(sum, |sum, (a, b)| sum.wrapping_add(i32::from(*a) * i32::from(*b)))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use starling_model::index::rank;

    const SIMILARITIES: [Similarity; 3] = [Similarity::Cosine, Similarity::DotProduct, Similarity::Euclidean];

    fn wire(vector: impl IntoIterator<Item = f32>) -> Vec<u8> {
        vector.into_iter().flat_map(f32::to_be_bytes).collect()
    }

    /// Generates two vectors whose components are unrelated, nearly equal, exactly representable or arbitrary. Each
    /// vector is then scaled by a factor from tiny to huge.
    fn vectors() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
        let pairs = |pair: BoxedStrategy<(f32, f32)>| prop_oneof![vec(pair.clone(), 1..5), vec(pair, 1..300)];
        let pairs = prop_oneof![
            pairs((-1f32..1.0, -1f32..1.0).boxed()),
            pairs((-1f32..1.0, -1e-6f32..1e-6).prop_map(|(x, offset)| (x, x + offset)).boxed()),
            pairs((-1..2i8, -1..2i8).prop_map(|(x, y)| (f32::from(x), f32::from(y))).boxed()),
            pairs((proptest::num::f32::ANY, proptest::num::f32::ANY).boxed()),
        ];
        let scale = || prop_oneof![3 => Just(1f32), 1 => (-25..25).prop_map(|power| 10f32.powi(power))];
        (pairs, scale(), proptest::option::of(scale())).prop_map(|(pairs, a, b)| {
            (wire(pairs.iter().map(|pair| pair.0 * a)), wire(pairs.iter().map(|pair| pair.1 * b.unwrap_or(a))))
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        #[test]
        fn no_score_exceeds_its_bound((query, stored) in vectors()) {
            for similarity in SIMILARITIES {
                let Some(probe) = Probe::new(&query, similarity) else { continue };
                let (score, bound) = (similarity.search_score(&query, &stored), probe.score_max(&encode(&stored)));
                prop_assert!(rank(score) <= rank(bound), "{:?}: {} exceeds {}", similarity, score, bound);
            }
        }
    }

    #[test]
    fn bounds_are_close_to_the_scores_of_unit_vectors() {
        let unit = |step: f32| wire((0..128u8).map(|at| (f32::from(at) * step).sin() / 8.0));
        let (query, stored) = (unit(1.0), unit(1.01));
        for similarity in SIMILARITIES {
            let bound = Probe::new(&query, similarity).map(|probe| probe.score_max(&encode(&stored)));
            let excess = bound.map(|bound| bound - similarity.score(&query, &stored));
            assert!(excess.is_some_and(|excess| (0.0..0.005).contains(&excess)), "{similarity:?}: {excess:?}");
        }
    }
}
