//! Finds the entries that only one of two journals has, in bounded memory.
//!
//! Replicas get their writes in nearly the same order. So the matcher reads both journals side by side, by the issue stamps, and keeps
//! only a few pages of each. An entry whose partner is further away counts as unmatched, which only costs the comparison of its rows.

use std::collections::{HashSet, VecDeque};
use std::ops::Range;

use starling_planted::{Limit, limit};

use super::message::Page;
use super::{INITIATOR, RESPONDER};
use crate::sync::message::DIGESTS_MAX;

/// Number of pages of each journal that wait for their partners.
const PAGES_MAX: usize = 4;

/// The size of the records of a page, in bytes: 512 KiB.
pub(super) fn page_bytes() -> u64 {
    256 * limit(Limit::RepairDigests, DIGESTS_MAX) as u64
}

/// The matcher's next request to one replica.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// The page with these offsets.
    Page(Range<u64>),
    /// A comparison of the rows of this page's entries that have these ascending hashes, or no hash.
    Comparison(Range<u64>, Vec<u64>),
}

#[derive(Debug, Default)]
struct Side {
    unread: Range<u64>,
    /// The stamp of the last page.
    stamp: u64,
    pages: VecDeque<(Range<u64>, Page)>,
    unmatched: HashSet<u64>,
}

/// The state of both journals.
#[derive(Debug, Default)]
pub(super) struct Matcher([Side; 2]);

impl Matcher {
    pub fn new(offsets: [Range<u64>; 2]) -> Self {
        Matcher(offsets.map(|unread| Side { unread, ..Side::default() }))
    }

    /// The offsets before which all entries are matched, or were handed out for a comparison.
    pub fn reached(&self) -> [u64; 2] {
        self.0.each_ref().map(|side| side.pages.front().map_or(side.unread.start, |(offsets, _)| offsets.start))
    }

    /// The next need, and the side that it is about; `None` at the end of both journals.
    pub fn next(&mut self) -> Option<(usize, Need)> {
        for number in [INITIATOR, RESPONDER] {
            let may_find_partners = !self.0[1 - number].unread.is_empty();
            let Side { pages, unmatched, .. } = &mut self.0[number];
            loop {
                let must_go = !may_find_partners || pages.len() > PAGES_MAX;
                let is_done = |page: &Page| must_go || !page.hashes.iter().rev().any(|hash| unmatched.contains(hash));
                let Some((offsets, mut page)) = pages.pop_front_if(|(_, page)| is_done(page)) else { break };
                page.hashes.retain(|hash| unmatched.remove(hash));
                if page.has_unique || !page.hashes.is_empty() {
                    page.hashes.sort_unstable();
                    return Some((number, Need::Comparison(offsets, page.hashes)));
                }
            }
        }
        let unread = self.0.iter().enumerate().filter(|(_, side)| !side.unread.is_empty());
        let (number, Side { unread, .. }) = unread.min_by_key(|(_, side)| side.stamp)?;
        Some((number, Need::Page(unread.start..unread.end.min(unread.start.saturating_add(page_bytes())))))
    }

    /// Takes the page that [`Matcher::next`] has asked for.
    pub fn add(&mut self, number: usize, offsets: Range<u64>, mut page: Page) {
        page.hashes.retain(|hash| !self.0[1 - number].unmatched.remove(hash));
        let side = &mut self.0[number];
        side.unmatched.extend(&page.hashes);
        (side.unread.start, side.stamp) = (offsets.end, page.stamp);
        side.pages.push_back((offsets, page));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_journals_line_up_again_after_a_long_gap() {
        // Each number is a write's stamp and its hash. A page has ten writes.
        let journals: [Vec<u64>; 2] = [(0..1_000).collect(), (0..105).chain(805..1_000).collect()];
        let mut matcher = Matcher::new(journals.each_ref().map(|journal| 0..journal.len() as u64 / 10 * page_bytes()));
        let mut compared = Vec::new();
        while let Some((side, need)) = matcher.next() {
            match need {
                Need::Page(offsets) => {
                    let hashes = journals[side][(offsets.start / page_bytes() * 10) as usize..][..10].to_vec();
                    matcher.add(side, offsets, Page { stamp: hashes[9], hashes, has_unique: false });
                }
                Need::Comparison(_, hashes) => compared.extend(hashes),
            }
            assert!(matcher.0.iter().all(|side| side.unmatched.len() <= 10 * (PAGES_MAX + 1)));
        }
        assert_eq!(compared, Vec::from_iter(105..805));
    }
}
