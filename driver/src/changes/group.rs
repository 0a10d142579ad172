//! A consumer's membership in its group, and the group's rows in `NAME_cursors`.
//!
//! Each member renews its entry in the set `members`, which has a TTL. Shards are dealt out to the members in the order of their ids. A
//! member claims a shard once its owner has released it or has expired, and raises its fencing token. Every later write to that cursor
//! has the token as its condition.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;
use uuid::Uuid;

use super::cursor::{Cursor, Position};
use super::tables::{milliseconds, quorum, quoted};
use super::{ChangeError, Settings};
use crate::{Batch, BatchKind, DriverError, Row, Session, Value};

/// A member that has not renewed its entry for this many seconds loses its shards.
const MEMBER_TTL_S: u64 = 10;
/// A member delivers events only for this long after it has begun a renewal that succeeded.
const LEASE: Duration = Duration::from_secs(MEMBER_TTL_S - 3);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
const COLUMNS: [&str; 9] = [
    "owner",
    "fencing_token",
    "sequence",
    "complete_until",
    "started_at",
    "scan_from",
    "truncations",
    "is_waiting",
    "began_with",
];

/// What a member needs for its statements.
#[derive(Clone)]
struct Member {
    session: Session,
    /// The name of `NAME_cursors` in CQL.
    table: String,
    group: String,
    id: Uuid,
    /// Since when the member has had its lease without a gap, and when its last successful renewal began.
    lease: Arc<Mutex<Option<(Instant, Instant)>>>,
}

impl Member {
    async fn write_entries(&self, ids: Vec<Value>) -> Result<(), DriverError> {
        let update =
            format!("UPDATE {} USING TTL {MEMBER_TTL_S} SET members = members + ? WHERE group_name = ?", self.table);
        let options = quorum().idempotent().timeout_ms(3_000);
        self.session.cql(&update, (Value::Set(ids), &self.group)).options(options).run().await.map(drop)
    }

    async fn renew(&self) -> Result<(), DriverError> {
        let began = Instant::now();
        self.write_entries(vec![Value::Uuid(self.id)]).await?;
        let since = self.leased_since().unwrap_or_else(Instant::now);
        *self.lease.lock().unwrap_or_else(PoisonError::into_inner) = Some((since, began));
        Ok(())
    }

    fn leased_since(&self) -> Option<Instant> {
        let lease = *self.lease.lock().unwrap_or_else(PoisonError::into_inner);
        lease.filter(|(_, renewed_at)| renewed_at.elapsed() < LEASE).map(|(since, _)| since)
    }
}

pub(super) struct Group {
    member: Member,
    renewals: Option<JoinHandle<()>>,
    /// When this member has last shortened the entries of other members.
    shortened_at: Mutex<Option<Instant>>,
}

impl Drop for Group {
    fn drop(&mut self) {
        self.renewals.iter().for_each(JoinHandle::abort);
    }
}

impl Group {
    /// A consumer that is no member yet.
    pub fn new(session: &Session, settings: &Settings, name: &str, id: Uuid) -> Group {
        let table = format!("{}.{}", quoted(&settings.keyspace), quoted(&format!("{}_cursors", settings.table)));
        let member = Member { session: session.clone(), table, group: name.to_owned(), id, lease: Arc::default() };
        Group { member, renewals: None, shortened_at: Mutex::default() }
    }

    pub fn id(&self) -> Uuid {
        self.member.id
    }

    /// Whether the member has not expired since a time, so that no other member can have taken its shards.
    pub fn has_lease_since(&self, time: Instant) -> bool {
        self.member.leased_since().is_some_and(|since| since <= time)
    }

    /// Becomes a member, unless it is one. The membership is renewed until the group is left or dropped.
    pub async fn join(&mut self) -> Result<(), DriverError> {
        if self.member.leased_since().is_none() {
            self.member.renew().await?;
        }
        let member = self.member.clone();
        let renew = async move {
            loop {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                // A consumer that cannot renew finds that out when it checks its lease.
                let _ = member.renew().await;
            }
        };
        self.renewals.get_or_insert_with(|| tokio::spawn(renew));
        Ok(())
    }

    /// Reads the live members in their order, and the cursors. A new group has no cursors.
    pub async fn read(&self) -> Result<(Vec<Uuid>, Vec<Cursor>), ChangeError> {
        let Member { session, table, group, .. } = &self.member;
        let columns =
            format!("members, ttl(members) AS ttls, toTimestamp(now()) AS now, shard, {}", COLUMNS.join(", "));
        let select = format!("SELECT {columns} FROM {table} WHERE group_name = ?");
        let rows: Vec<Row> = session.cql(&select, (group,)).options(quorum()).all().await?;
        let cursor = |(shard, row): (i32, &Row)| {
            if row.get::<i32>("shard")? != shard {
                return Err(ChangeError::CursorLost(format!("The group {group} has no cursor for shard {shard}")));
            }
            let position = Position {
                sequence: row.get("sequence")?,
                // A time in the future comes from clocks that were wrong.
                complete_until: milliseconds(row, "complete_until")
                    .filter(|at_ms| Some(*at_ms) <= milliseconds(row, "now")),
                started_at: milliseconds(row, "started_at").unwrap_or(0),
                began_with: milliseconds(row, "began_with").unwrap_or(0),
                scan_from: row.get("scan_from")?,
                truncations: row.get("truncations")?,
                is_waiting: row.get("is_waiting")?,
            };
            Ok(Cursor { owner: row.get("owner")?, fencing_token: row.get("fencing_token")?, position })
        };
        let members: Option<Vec<Uuid>> = rows.first().map(|row| row.get("members")).transpose()?.flatten();
        if let (Some(members), Some(Value::List(ttls))) = (&members, rows.first().and_then(|row| row.value("ttls"))) {
            self.shorten_entries(members, ttls).await?;
        }
        let cursors = (0..).zip(rows.iter().filter(|row| row.value("shard") != Some(&Value::Null))).map(cursor);
        Ok((members.unwrap_or_default(), cursors.collect::<Result<_, _>>()?))
    }

    /// Renews the entries that were written while a clock was ahead. A dead member would otherwise keep its shards for as long as that
    /// clock's error.
    async fn shorten_entries(&self, members: &[Uuid], ttls: &[Value]) -> Result<(), DriverError> {
        let is_long =
            |ttl: &Value| matches!(ttl, Value::Int(ttl_s) if u64::from(ttl_s.unsigned_abs()) > 2 * MEMBER_TTL_S);
        let long =
            Vec::from_iter(members.iter().zip(ttls).filter(|(_, ttl)| is_long(ttl)).map(|(id, _)| Value::Uuid(*id)));
        let shortened_at = || self.shortened_at.lock().unwrap_or_else(PoisonError::into_inner);
        // The pause lets an entry expire even if the nodes disagree about its TTL.
        let is_due = shortened_at().is_none_or(|at| at.elapsed().as_secs() >= 3 * MEMBER_TTL_S);
        if is_due && !long.is_empty() {
            self.member.write_entries(long).await?;
            *shortened_at() = Some(Instant::now());
        }
        Ok(())
    }

    /// Writes some cursors, each with its shard and the fencing token that it must have; `None` for a new cursor. Returns whether all were
    /// written. Otherwise none was.
    pub async fn write(&self, cursors: &[(usize, Option<i64>, Cursor)]) -> Result<bool, DriverError> {
        let Member { session, table, group, .. } = &self.member;
        let assignments = COLUMNS.map(|column| format!("{column} = ?")).join(", ");
        let update = session
            .prepare(&format!(
                "UPDATE {table} SET {assignments} WHERE group_name = ? AND shard = ? IF fencing_token = ?"
            ))
            .await?;
        let mut batch = Batch::new(BatchKind::Logged);
        for (shard, expected, Cursor { owner, fencing_token, position }) in cursors {
            let Position { sequence, complete_until, started_at, began_with, scan_from, truncations, is_waiting } =
                *position;
            let (complete_until, started_at) = (complete_until.map(Value::Timestamp), Value::Timestamp(started_at));
            let values = (
                owner,
                fencing_token,
                sequence,
                complete_until,
                started_at,
                scan_from,
                truncations,
                is_waiting,
                Value::Timestamp(began_with),
                group,
                *shard as i32,
                expected,
            );
            batch.push_values(&update, values)?;
        }
        // Each write may be repeated, so the cluster need not keep its outcome.
        Ok(batch.is_empty() || session.without_request_ids().batch(&batch, &quorum()).await?.was_applied()?)
    }

    /// Ends the membership, so that the other members need not wait for its expiry.
    pub async fn leave(&mut self) -> Result<(), DriverError> {
        self.renewals.iter().for_each(JoinHandle::abort);
        let Member { session, table, group, id, .. } = &self.member;
        let update = format!("UPDATE {table} SET members = members - ? WHERE group_name = ?");
        session
            .cql(&update, (Value::Set(vec![Value::Uuid(*id)]), group))
            .options(quorum().idempotent())
            .run()
            .await
            .map(drop)
    }
}
