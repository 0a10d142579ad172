//! The record of keys that a store has lost with a damaged block.

use starling_model::model::TableRef;
use starling_ring::Token;

/// Prefix of the records' metadata keys. Both bounds follow it.
/// Each bound is the first 16 bytes of a row's key, and the value is empty. The node has yet to prepare the repair of the rows between
/// them.
pub(crate) const PREFIX: &[u8] = b"lost/";

/// Two inclusive bounds. Each is the start of a stored key: the table, the incarnation or window, and the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LostSpan(u128, u128);

impl LostSpan {
    pub fn between(first: &[u8], last: &[u8]) -> LostSpan {
        let bound = |key: &[u8]| u128::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)));
        LostSpan(bound(first), bound(last))
    }

    pub fn meta_key(self) -> Vec<u8> {
        [PREFIX, &self.0.to_be_bytes(), &self.1.to_be_bytes()].concat()
    }

    pub fn parse(meta_key: &[u8]) -> Option<LostSpan> {
        let (first, last) = meta_key.strip_prefix(PREFIX)?.split_at_checked(size_of::<u128>())?;
        Some(Self::between(first, last))
    }

    /// The tokens `start < token <= end` that the span has of a table or a window.
    pub fn tokens_of(self, part: TableRef) -> Option<(Token, Token)> {
        let lowest = u128::from(part.id.0) << 96 | u128::from(part.incarnation) << 64;
        let (first, last) = (self.0.max(lowest), self.1.min(lowest | u128::from(u64::MAX)));
        let token = |bound: u128| bound as i64 ^ i64::MIN;
        (first <= last).then(|| (Token(token(first).saturating_sub(1)), Token(token(last))))
    }
}
