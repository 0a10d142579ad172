//! Finds where the bytes lie within a heavy piece of the ring. Otherwise the planner would try to split a large partition.

use std::collections::BTreeMap;

use starling_ring::Token;
use starling_ring::rebalance::Piece;

/// Ascending tokens that end with a piece's last token, each with the fraction of the piece's bytes since the token before it.
pub(super) type Shape = Vec<(Token, f64)>;

/// Halves a piece until each part is a single token, or has at most `fraction_max` of the bytes. `size` measures the tokens `start < token <= end`.
pub(super) fn measure(start: Token, end: Token, fraction_max: f64, size: impl Fn(Token, Token) -> f64) -> Shape {
    let (whole, mut shape, mut parts) = (size(start, end).max(1.0), Shape::new(), vec![(start, end, 1.0)]);
    while let Some((start, end, fraction)) = parts.pop() {
        let middle = start.advanced_by(start.distance_to(end) / 2);
        if fraction <= fraction_max || middle == start {
            shape.push((end, fraction));
        } else {
            let first = (size(start, middle) / whole).min(fraction);
            parts.extend([(middle, end, fraction - first), (start, middle, first)]);
        }
    }
    shape
}

/// Divides the pieces that have shapes. `shapes` has them by the first bound of their pieces.
pub(super) fn divide(pieces: &[Piece], shapes: &BTreeMap<Token, Shape>) -> Vec<Piece> {
    let mut divided = Vec::new();
    for &(mut start, end, bytes) in pieces {
        for &(last, fraction) in shapes.get(&start).map_or(&[(end, 1.0)][..], Vec::as_slice) {
            divided.push((std::mem::replace(&mut start, last), last, (bytes as f64 * fraction) as u64));
        }
    }
    divided
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_partition_gets_a_piece_of_its_own() {
        let (start, partition, end) = (Token(-1 << 60), Token(12_345), Token(1 << 59));
        let size = |start: Token, end: Token| {
            start.distance_to(end) as f64 / 1e15 + if start < partition && partition <= end { 9_000.0 } else { 0.0 }
        };
        let (bytes, next) = (size(start, end) as u64, (end, Token::MAX, 7));
        let shapes = BTreeMap::from([(start, measure(start, end, 0.1, size))]);
        let pieces = divide(&[(start, end, bytes), next], &shapes);
        assert!(pieces.len() < 70 && pieces.last() == Some(&next), "{pieces:?}");
        assert!(pieces.array_windows().all(|[before, after]| before.1 == after.0), "{pieces:?}");
        let own = pieces.iter().find(|(start, end, _)| (*start, *end) == (Token(partition.0 - 1), partition));
        assert!(own.is_some_and(|(.., bytes)| (8_990..=9_000).contains(bytes)), "{pieces:?}");
    }
}
