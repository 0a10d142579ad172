//! Gets the data that can be merged, once the first answers of the replicas have differed.
//!
//! A first answer has only a sum of the dead rows, and a queue has thousands of dead rows. The replicas list the dead rows only if
//! their sums differ too.

use starling_planted::{Limit, limit};

use super::{Contact, ContactState, Instant, ReadCoordination, Round};
use crate::Order;
use crate::received::Received;

/// Fewer dead rows are listed at once, which can save a round trip.
const UNLISTED_ROWS_MIN: u32 = 32;

impl ReadCoordination {
    fn replies(&self) -> impl Iterator<Item = &Received> {
        self.contacts.iter().filter_map(|contact| match &contact.state {
            ContactState::Replied(received) => Some(received),
            _ => None,
        })
    }

    /// Asks the replicas for more data. Returns false if their answers can be merged as they are.
    pub(super) fn ask_for_more(&mut self, now: Instant, orders: &mut Vec<Order>) -> bool {
        if self.replies().all(|received| matches!(received, Received::Data(_))) {
            return false;
        }
        self.mismatched = true;
        // A digest does not tell the dead rows.
        let dead_rows = Vec::from_iter(self.replies().map(|received| received.data().map(|read| read.dead_rows)));
        let first = dead_rows.iter().copied().flatten().next().unwrap_or_default();
        if dead_rows.iter().all(|other| *other == Some(first)) {
            self.unlisted_rows = first.count;
            return false;
        }
        let may_be_equal = dead_rows.iter().flatten().all(|other| *other == first);
        if may_be_equal && first.count >= limit(Limit::BriefRows, UNLISTED_ROWS_MIN) && !self.has_asked_for_live_rows {
            self.has_asked_for_live_rows = true;
            self.ask_again(now, Contact::has_sent_data, orders);
        } else {
            self.round = Round::Data;
            self.ask_again(now, |contact| matches!(contact.state, ContactState::Replied(Received::Data(_))), orders);
        }
        true
    }

    /// Asks the replicas for their data again, except those whose answers still count.
    fn ask_again(&mut self, now: Instant, counts: impl Fn(&Contact) -> bool, orders: &mut Vec<Order>) {
        self.begin_tally();
        let mut ask = Vec::new();
        for contact in self.contacts.iter_mut().filter(|contact| !matches!(contact.state, ContactState::Failed)) {
            self.tally.contacted(&contact.replica);
            if counts(contact) {
                self.tally.succeeded(&contact.replica);
            } else {
                (contact.state, contact.digest_only) = (ContactState::Asked { since_us: now.us }, false);
                ask.push(contact.replica.host);
            }
        }
        orders.extend(ask.into_iter().map(|host| self.order(host, false)));
    }
}
