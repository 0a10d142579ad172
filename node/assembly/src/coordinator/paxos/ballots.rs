//! Chooses ballots. A ballot is usually a stamp of the hybrid clock. On a partition with ballots or data from the future, it is just
//! above those, and the clock does not follow it.

use std::ops::RangeInclusive;

use starling_catalog::schema::{Table, TableRole};
use starling_cql_lite::protocol::error::CqlError;
use starling_message::Ballot;
use starling_query::plan::for_each_conflict;
use starling_storage::canonical::newest_timestamp_us;
use starling_storage::model::{Mutation, Partition, ReadResult};

use super::{Proposer, Transaction};

/// A ballot from the future exceeds its rival by a random amount below this, so that two proposers seldom choose the same ballot.
const SPREAD_US: u64 = 16;
/// The distance between the timestamps of two writes. Some deletions of a write are one microsecond older than its timestamp.
pub(super) const STAMP_STEP: u64 = 2;

impl Proposer {
    /// The timestamps for the writes of a transaction's next round, and the present time in seconds since 1970. The last timestamp
    /// is the round's ballot.
    pub(super) fn next_ballot(&self, transaction: &mut Transaction) -> Result<(RangeInclusive<Ballot>, i64), CqlError> {
        let clock = &self.context.clock;
        let stamp = if transaction.promises { clock.issue()? } else { clock.peek() };
        let writers = || transaction.riders.iter().filter(|rider| !rider.purpose.is_read());
        let first = writers().map(|rider| rider.ballot_min).fold(stamp.max(transaction.ballot_min), Ballot::max);
        let ballot = first.saturating_add(STAMP_STEP * writers().count() as u64);
        if ballot > first {
            clock.follow_data(ballot);
        }
        transaction.ballot_min = ballot.saturating_add(1);
        Ok((first..=ballot, clock.stamp_time.issued_s(stamp)))
    }

    /// The highest ballot or timestamp that a transaction may exceed. No client depends on the timestamps of a change stream's log.
    pub(super) fn exceedable(&self, table: &Table) -> Ballot {
        match table.role() {
            TableRole::ChangeLog => Ballot::MAX,
            _ => self.context.clock.reachable().max(self.context.clock.future_until().unwrap_or(0)),
        }
    }

    /// Makes a transaction's next ballot higher than a ballot or a timestamp. Returns whether that is allowed.
    pub(super) fn outbid(&self, transaction: &mut Transaction, rival: Ballot) -> bool {
        transaction.has_met_wrong_clock = rival > self.exceedable(&transaction.table);
        if !transaction.has_met_wrong_clock {
            let above = rival.saturating_add(STAMP_STEP);
            let spread =
                if self.context.clock.follow_data(above) { 0 } else { self.context.platform.random() % SPREAD_US };
            transaction.ballot_min = transaction.ballot_min.max(above.saturating_add(spread));
        }
        !transaction.has_met_wrong_clock
    }

    /// The newest timestamp of the data, if the round's ballot does not exceed it and another ballot may.
    pub(super) fn newer_than_ballot(&self, table: &Table, ballot: Ballot, data: &ReadResult) -> Option<Ballot> {
        let newest = Ballot::try_from(newest_timestamp_us(data.partitions.first()?)).ok()?;
        (newest >= ballot && newest <= self.exceedable(table)).then_some(newest)
    }

    /// The newest timestamp of the data that would hide a part of a conditional write.
    ///
    /// # Errors
    /// If a client has given that data a timestamp from the future.
    pub(super) fn hiding_timestamp<'a>(
        &self,
        table: &Table,
        data: impl Iterator<Item = &'a Partition>,
        write: &Mutation,
    ) -> Result<Option<Ballot>, CqlError> {
        let mut newest_us = None;
        for stored in data {
            for_each_conflict(table, stored, write, |_, stored_us| newest_us = newest_us.max(Some(stored_us)));
        }
        match newest_us.map(i64::unsigned_abs) {
            Some(newest) if newest > self.exceedable(table) => Err(CqlError::Invalid(format!(
                "The conditional write was not applied: it would lose to a stored value or deletion whose timestamp {newest} is {:.1} s \
                 in the future. Check USING TIMESTAMP and the clocks of the clients",
                newest.saturating_sub(self.context.clock.stamp_now()) as f64 / 1e6
            ))),
            newest => Ok(newest),
        }
    }

    /// The error of a transaction whose time is up.
    pub(super) fn timeout_of(&self, transaction: &Transaction) -> CqlError {
        match transaction.has_met_wrong_clock {
            true => self.context.clock.refuse("its clock is behind a replica's clock by more than max_clock_skew"),
            false => transaction.timeout(),
        }
    }
}
