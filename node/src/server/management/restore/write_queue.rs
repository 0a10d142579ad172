//! Keeps the writes of one table in flight, as many as the replicas take, and retries those that fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use starling_assembly::client::{ClientResponse, ClientSink, ClientTicket};
use starling_assembly::restore::{split, split_off_half};
use starling_cql_lite::protocol::error::CqlError;
use starling_storage::model::Partition;

/// Maximum number of writes in flight. A higher value restores faster, but leaves less capacity for clients. Sensible
/// range: 16 to 1,024.
const IN_FLIGHT_MAX: usize = 128;
/// Larger partitions and rows are split into mutations of this size, in bytes.
const MUTATION_BYTES_MAX: usize = 512 << 10;
/// The table fails after so many attempts in a row in which no write was acknowledged.
const ATTEMPTS_MAX: u32 = 40;
const RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Responses {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// By request number.
    in_flight: BTreeMap<u64, Partition>,
    /// What has ended since the last wait.
    acknowledged: usize,
    failed: Vec<(Partition, CqlError)>,
}

impl ClientSink for Responses {
    fn respond(&self, request: u64, response: ClientResponse) {
        let mut state = self.state.lock();
        match (state.in_flight.remove(&request), response) {
            (Some(partition), ClientResponse::Error(error)) => state.failed.push((partition, error)),
            (Some(_), _) => state.acknowledged += 1,
            (None, _) => {}
        }
        self.changed.notify_one();
    }
}

impl Responses {
    /// Waits until at most so many writes are in flight. After a failure it waits for all, so that one overload counts once.
    fn wait(&self, in_flight_max: usize) -> (usize, Vec<(Partition, CqlError)>) {
        let mut state = self.state.lock();
        while state.in_flight.len() > if state.failed.is_empty() { in_flight_max } else { 0 } {
            self.changed.wait(&mut state);
        }
        (std::mem::take(&mut state.acknowledged), std::mem::take(&mut state.failed))
    }
}

/// After an error, it must be dropped.
pub(super) struct WriteQueue<'a> {
    /// Sends a write, and returns its size in bytes.
    send: Box<dyn FnMut(ClientTicket, Partition) -> usize + 'a>,
    responses: Arc<Responses>,
    next_number: u64,
    /// Failed writes, which go before any new write.
    retries: Vec<Partition>,
    /// How many writes may be in flight. A failure halves it, and it grows by one for each window of acknowledged writes.
    window: f64,
    failed_attempts: u32,
    retry_delay: Duration,
}

impl<'a> WriteQueue<'a> {
    pub fn new(send: impl FnMut(ClientTicket, Partition) -> usize + 'a) -> Self {
        let (responses, next_number, retries, failed_attempts) = Default::default();
        let (send, window) = (Box::new(send), IN_FLIGHT_MAX as f64);
        WriteQueue { send, responses, next_number, retries, window, failed_attempts, retry_delay: RETRY_DELAY }
    }

    /// Sends a partition as soon as there is room, and returns its size in bytes.
    pub fn write(&mut self, partition: Partition) -> Result<u64, String> {
        let mut size_bytes = 0;
        for piece in split(partition, MUTATION_BYTES_MAX) {
            self.wait_for(IN_FLIGHT_MAX)?;
            size_bytes += self.start(piece);
        }
        Ok(size_bytes as u64)
    }

    /// Waits until all writes are acknowledged.
    pub fn flush(&mut self) -> Result<(), String> {
        self.wait_for(0)
    }

    /// Sends the retries, and waits until the window has room and at most `in_flight_max` writes are in flight.
    fn wait_for(&mut self, in_flight_max: usize) -> Result<(), String> {
        loop {
            let wanted = if self.retries.is_empty() { in_flight_max } else { IN_FLIGHT_MAX };
            let (acknowledged, failed) = self.responses.wait(wanted.min(self.window as usize - 1));
            if acknowledged > 0 {
                self.window = (self.window + acknowledged as f64 / self.window).min(IN_FLIGHT_MAX as f64);
                self.failed_attempts = 0;
            }
            if !failed.is_empty() {
                self.prepare_retries(failed)?;
                continue;
            }
            let Some(retry) = self.retries.pop() else { return Ok(()) };
            self.start(retry);
        }
    }

    fn prepare_retries(&mut self, failed: Vec<(Partition, CqlError)>) -> Result<(), String> {
        let mut last_error = None;
        for (mut partition, error) in failed {
            if is_too_large(&error) {
                // `max_mutation_size` is below the size that the partition was split to.
                let half = split_off_half(&mut partition).ok_or_else(|| format!("{error}: raise max_mutation_size"))?;
                self.retries.push(half);
            } else if matches!(error, CqlError::Invalid(_)) {
                return Err(error.to_string());
            } else {
                last_error = Some(error);
            }
            self.retries.push(partition);
        }
        let Some(error) = last_error else { return Ok(()) };
        (self.window, self.failed_attempts) = ((self.window / 2.0).max(1.0), self.failed_attempts + 1);
        if self.failed_attempts >= ATTEMPTS_MAX {
            return Err(error.to_string());
        }
        tracing::debug!("retrying writes of the restore: {error}");
        std::thread::sleep(self.retry_delay);
        Ok(())
    }

    fn start(&mut self, partition: Partition) -> usize {
        self.next_number += 1;
        self.responses.state.lock().in_flight.insert(self.next_number, partition.clone());
        (self.send)(ClientTicket { sink: self.responses.clone(), request: self.next_number }, partition)
    }
}

/// Whether the coordinator has refused a write because of `max_mutation_size`. The protocol has no error code for that.
fn is_too_large(error: &CqlError) -> bool {
    matches!(error, CqlError::Invalid(message) if message.contains("too large for the maximum size"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use starling_ring::Token;

    use super::*;

    /// Writes 200 partitions to a replica that decides by the number of the request and by the token. Returns the outcome, the
    /// acknowledged tokens and the number of requests.
    fn restore(accepts: impl Fn(u64, i64) -> bool) -> (Result<(), String>, BTreeSet<i64>, u64) {
        let (mut stored, mut requests) = (BTreeSet::new(), 0);
        let mut queue = WriteQueue::new(|ticket, partition| {
            requests += 1;
            let response = if accepts(requests, partition.token.0) {
                stored.insert(partition.token.0);
                ClientResponse::Void
            } else {
                ClientResponse::Error(CqlError::Server("busy".into()))
            };
            ticket.sink.respond(ticket.request, response);
            1
        });
        queue.retry_delay = Duration::ZERO;
        let written =
            (0..200).try_for_each(|token| queue.write(Partition::empty(Token(token), "key".into())).map(drop));
        let outcome = written.and_then(|()| queue.flush());
        drop(queue);
        (outcome, stored, requests)
    }

    #[test]
    fn a_restore_goes_on_while_a_slow_replica_acknowledges_anything() {
        let (outcome, stored, _) = restore(|request, _| request % 30 == 0);
        assert_eq!((outcome, stored), (Ok(()), BTreeSet::from_iter(0..200)));
    }

    #[test]
    fn a_write_that_always_fails_ends_the_table_after_a_limited_number_of_requests() {
        for lost in [0, 199] {
            let (outcome, stored, requests) = restore(|_, token| token != lost);
            assert!(outcome.is_err_and(|error| error.contains("busy")) && !stored.contains(&lost));
            assert!(requests <= 200 + u64::from(ATTEMPTS_MAX), "{requests}");
        }
    }
}
