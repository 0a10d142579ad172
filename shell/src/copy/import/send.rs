//! Sends the writes of a chunk, in unlogged batches that each go to a replica of their rows.

use std::sync::Arc;

use starling_driver::{Batch, BatchKind, CqlError, DriverError, QueryOptions, Session, Value};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::writes::{Repetition, Write, Writes, now_us};
use crate::copy::Job;
use crate::copy::pace::Attempts;
use crate::error_text::Failure;

/// Cassandra refuses batches over several partitions from 50 KiB. Its measure includes some overhead for each value.
const BATCH_BYTES: usize = 24 << 10;
const VALUE_OVERHEAD_BYTES: usize = 16;

/// The index of a record in its chunk, and why the cluster has not written it.
type Refused = Vec<(usize, String)>;

struct Shared {
    session: Session,
    request: QueryOptions,
    repetition: Repetition,
    attempts_max: Option<u64>,
    /// Without timestamps, the last of several rows with one key wins only if a partition's rows are written one after the other.
    keeps_order: bool,
    in_flight: Semaphore,
}

pub(super) struct Sender {
    shared: Arc<Shared>,
    keyspace: String,
    batch_rows: usize,
}

/// The batches of one chunk. Dropping it stops them.
pub(super) struct Sending(JoinSet<Result<Refused, DriverError>>);

impl Sender {
    pub fn new(Job { session, table, options, request, .. }: &Job, writes: &Writes) -> Sender {
        let shared = Shared {
            session: session.clone(),
            request: request.clone(),
            repetition: writes.repetition,
            attempts_max: options.attempts_max,
            keeps_order: table.rules.is_transactional,
            in_flight: Semaphore::new(options.requests_max.unwrap_or(64).min(4_096) as usize),
        };
        // A batch can fail for some of its partitions, and a counter must not be added to twice.
        let batch_rows =
            if writes.repetition == Repetition::Never { 1 } else { options.batch_rows.unwrap_or(200).min(65_535) };
        Sender { shared: Arc::new(shared), keyspace: table.keyspace.clone(), batch_rows: batch_rows as usize }
    }

    pub fn send(&self, mut writes: Vec<Write>) -> Sending {
        let cluster = self.shared.session.cluster();
        let replica =
            |write: &Write| write.token.and_then(|token| cluster.replicas(&self.keyspace, token).first().copied());
        writes.sort_by_cached_key(|write| (replica(write), write.token));
        let (mut tasks, mut batch, mut bytes) = (JoinSet::new(), Vec::<Write>::new(), 0);
        for write in writes {
            let size = write.bytes + write.values.len() * VALUE_OVERHEAD_BYTES;
            let is_elsewhere = |last: &Write| last.token != write.token && replica(last) != replica(&write);
            let ends_batch = |last: &Write| match self.shared.keeps_order {
                true => last.token != write.token,
                false => batch.len() >= self.batch_rows || bytes + size > BATCH_BYTES || is_elsewhere(last),
            };
            if batch.last().is_some_and(ends_batch) {
                tasks.spawn(self.shared.clone().write(std::mem::take(&mut batch)));
                bytes = 0;
            }
            bytes += size;
            batch.push(write);
        }
        if !batch.is_empty() {
            tasks.spawn(self.shared.clone().write(batch));
        }
        Sending(tasks)
    }
}

impl Sending {
    /// Waits for all batches. An error means that the cluster does not take writes, so that going on is useless.
    pub async fn finish(mut self) -> Result<Refused, String> {
        let mut refused = Vec::new();
        while let Some(ended) = self.0.join_next().await {
            refused.extend(ended.map_err(|error| error.to_string())?.map_err(|error| Failure::from(error).message)?);
        }
        Ok(refused)
    }
}

/// Whether an error is about the values of a row.
fn blames_row(error: &DriverError) -> bool {
    matches!(error, DriverError::Value(_) | DriverError::Server(CqlError::Invalid(_)))
}

impl Shared {
    async fn write(self: Arc<Self>, mut writes: Vec<Write>) -> Result<Refused, DriverError> {
        let _permit = self.in_flight.acquire().await;
        if writes.len() > 1 && !self.keeps_order {
            match self.attempt_until_done(&mut writes).await {
                // Each row is sent by itself, to find the wrong ones.
                Err(error) if blames_row(&error) => {}
                result => return result.map(|()| Vec::new()),
            }
        }
        let mut refused = Vec::new();
        for write in writes.chunks_mut(1) {
            match self.attempt_until_done(write).await {
                Err(error) if blames_row(&error) => refused.push((write[0].record, error.to_string())),
                Err(error) if error.is_outcome_unknown() && self.repetition == Repetition::Never => {
                    refused.push((
                        write[0].record,
                        format!("this row may have been written; check it before you load it again: {error}"),
                    ));
                }
                result => result?,
            }
        }
        Ok(refused)
    }

    async fn attempt_until_done(&self, writes: &mut [Write]) -> Result<(), DriverError> {
        let mut attempts = Attempts::new(self.attempts_max);
        loop {
            let Err(error) = self.attempt(writes).await else { return Ok(()) };
            let may_repeat = !error.is_outcome_unknown() || self.repetition != Repetition::Never;
            let Some(pause) = attempts.pause_after(&error).filter(|_| may_repeat) else { return Err(error) };
            tokio::time::sleep(pause).await;
            if self.repetition == Repetition::WithNewTimestamp {
                self.renew_timestamps(writes);
            }
        }
    }

    fn renew_timestamps(&self, writes: &mut [Write]) {
        let mut timestamp_us = now_us(&self.session);
        for write in writes {
            if let Some(Value::BigInt(old)) = write.values.get_mut(write.timestamp_index) {
                timestamp_us = timestamp_us.max(*old) + 1;
                *old = timestamp_us;
            }
        }
    }

    async fn attempt(&self, writes: &[Write]) -> Result<(), DriverError> {
        if let [write] = writes {
            return self.session.execute(&write.statement, &write.values, &self.request).await.map(drop);
        }
        let mut batch = Batch::new(BatchKind::Unlogged);
        for write in writes {
            batch.push_prepared(&write.statement, &write.values);
        }
        self.session.batch(&batch, &self.request).await.map(drop)
    }
}
