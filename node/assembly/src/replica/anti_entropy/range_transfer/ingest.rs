//! Writes streamed blocks on the new replica: collects them in memory, writes them to staged files, and ingests those
//! files into the tables together with the transfers' checkpoints.

use std::collections::BTreeSet;
use std::sync::{Arc, mpsc};

use starling_format::{FormatVersion, record};
use starling_message::{Payload, StreamPart};
use starling_planted::{Bug, is_planted};
use starling_storage::format::FormatError;
use starling_storage::store::stream::{StagedStream, StreamBatch, StreamBlock, StreamPosition};
use starling_storage::store::{Store, StoreError};

use super::range::{Checkpoint, RangeTransfer, TransferredRange};
use super::receiver::RangeReceiver;
use crate::replica::anti_entropy::tick::Tick;
use crate::shared::context::Context;

/// Bytes that are collected in memory and then written as one file. 8 to 128 MiB.
const FILE_BYTES: usize = 32 << 20;
/// Bytes of staged files that are ingested at once. Each ingestion flushes a memtable and brings a compaction closer;
/// but data that was not ingested is streamed again after a restart. 32 MiB to 1 GiB.
const INGEST_BYTES: usize = 256 << 20;

/// Streamed data that has arrived but is not part of its tables yet.
#[derive(Debug, Default)]
pub(super) struct IngestBuffer {
    /// The ranges that have data in the buffer.
    pub ranges: BTreeSet<TransferredRange>,
    /// The data in memory, and whether it is changes rather than a full copy.
    batch: Option<(StreamBatch, bool)>,
    /// Delivers the file that is being written.
    staging: Option<mpsc::Receiver<Result<StagedStream, StoreError>>>,
    /// The files that have been written.
    staged: Vec<StagedStream>,
    /// Size of `staging` and `staged` together, in bytes.
    staged_bytes: usize,
}

impl IngestBuffer {
    /// Writes the batch in memory to a file, in the background while the next blocks arrive.
    fn stage_batch(&mut self, context: &Arc<Context>) -> Result<(), String> {
        let Some((batch, _)) = self.batch.take() else { return Ok(()) };
        debug_assert!(!self.ranges.is_empty(), "buffered data must keep its range from counting as complete");
        self.wait_for_staging()?;
        self.staged_bytes += batch.size_bytes;
        let (sender, receiver) = mpsc::sync_channel(1);
        let writer = context.clone();
        let write = move || _ = sender.send(writer.store.range_transfers().stage_stream(batch));
        self.staging = Some(receiver);
        context.platform.in_background(Box::new(write));
        Ok(())
    }

    /// Waits until the last file is written.
    fn wait_for_staging(&mut self) -> Result<(), String> {
        let Some(staging) = self.staging.take() else { return Ok(()) };
        let staged = staging.recv().map_err(|_| "the background write did not run")?;
        self.staged.push(staged.map_err(|error| error.to_string())?);
        Ok(())
    }
}

impl RangeReceiver {
    /// Adds a block to the buffer and requests the next block. Writes a file, or ingests, once there is enough data.
    pub(super) fn on_block(
        &mut self,
        tick: &mut Tick,
        range: TransferredRange,
        part: StreamPart,
    ) -> Result<(), String> {
        let Tick { context, shared, .. } = *tick;
        let (tokens, text) = ((range.start, range.end), |error: StoreError| error.to_string());
        let now_us = context.now().us;
        let next = StreamPosition::decode(&part.next.0).map_err(|error| error.to_string())?;
        let mut block = StreamBlock { entries: part.entries.0, next };
        // The range may have left the plan while the request was in flight.
        let Some(transfer) = self.transfers.get_mut(&range) else { return Ok(()) };
        transfer.failures = 0;
        let only_changed = transfer.only_changed;
        if only_changed {
            let Some(values) = resolve_changes(&context.store, range, transfer, block).map_err(text)? else {
                self.failures = 0;
                self.request_next(tick);
                return Ok(());
            };
            block = values;
        } else if is_planted(Bug::CopyFirstPartOnly) {
            block.next = StreamPosition::END;
        }
        transfer.advance(block.next.clone());
        self.queue.update(range, transfer);
        self.buffer.ranges.insert(range);
        shared.transfer_progress.block_repair(range.table);
        self.failures = 0;
        // The source reads the next block while this node processes this one.
        self.request_next(tick);
        let fits =
            |(batch, changes): &(StreamBatch, bool)| *changes == only_changed && batch.takes(range.table, tokens);
        if !self.buffer.batch.as_ref().is_none_or(fits) {
            self.buffer.stage_batch(context)?;
        }
        let (batch, _) = self.buffer.batch.get_or_insert_with(|| (StreamBatch::new(range.table), only_changed));
        batch.add(tokens, &block).map_err(text)?;
        let is_full = batch.size_bytes >= FILE_BYTES;
        shared.transfer_progress.count_block(self, range.table, block.entries.len() as u64, context.now().us);
        let continues_batch = |(next, transfer): (&TransferredRange, &RangeTransfer)| {
            next.table == range.table && transfer.only_changed == only_changed
        };
        let is_last = !self.next_range(now_us).is_some_and(continues_batch);
        if is_full {
            self.buffer.stage_batch(context)?;
        }
        if is_last || self.buffer.staged_bytes >= INGEST_BYTES { self.ingest_buffer(tick) } else { Ok(()) }
    }

    /// Ingests all buffered data into its tables, and stores the checkpoints of its transfers.
    pub(super) fn ingest_buffer(&mut self, tick: &Tick) -> Result<(), String> {
        self.buffer.stage_batch(tick.context)?;
        self.buffer.wait_for_staging()?;
        let IngestBuffer { ranges, batch, staging, staged, .. } = std::mem::take(&mut self.buffer);
        debug_assert!(batch.is_none() && staging.is_none(), "a checkpoint must not be ahead of the ingested data");
        let mut checkpoints = Vec::new();
        for range in &ranges {
            let RangeTransfer { source, only_changed, at, .. } =
                self.transfers.get(range).expect("`replan` drops the buffer when one of its ranges leaves the plan");
            let at = Payload(at.encode());
            let checkpoint = Checkpoint { since: range.since, source: *source, only_changed: *only_changed, at };
            let encoded = record::encode(FormatVersion::OLDEST, &checkpoint).map_err(|error| error.to_string())?;
            checkpoints.push((range.key(), encoded));
        }
        let outboxes = tick.context.store.outboxes();
        if ranges.iter().any(|range| outboxes.of(range.table.id).is_some()) {
            outboxes.before_ingest(tick.context.clock.latest_received()).map_err(|error| error.to_string())?;
        }
        tick.context.store.range_transfers().ingest_stream(staged, &checkpoints).map_err(|error| error.to_string())?;
        let is_done = |range: &TransferredRange| self.transfers.get(range).is_some_and(RangeTransfer::is_done);
        tick.shared.transfer_progress.add_complete(ranges.into_iter().filter(is_done));
        Ok(())
    }
}

/// Handles a block of changes. Returns the values to write; `None` if they must be requested first. The source sends
/// digests before values, because most writes during the copy have reached this node directly.
fn resolve_changes(
    store: &Store,
    range: TransferredRange,
    transfer: &mut RangeTransfer,
    block: StreamBlock,
) -> Result<Option<StreamBlock>, StoreError> {
    let Some((mut missing, next)) = transfer.missing.take() else {
        let missing = store.range_transfers().lacking_keys(range.table, (range.start, range.end), &block)?;
        if missing.is_empty() || is_planted(Bug::TakeChangesAsKnown) {
            return Ok(Some(StreamBlock::empty(block.next)));
        }
        transfer.missing = Some((missing, block.next));
        return Ok(None);
    };
    if !missing.remove_up_to(&block.next) {
        return Err(StoreError::Corrupt(FormatError::Malformed("values that were not requested")));
    }
    if missing.is_empty() {
        return Ok(Some(StreamBlock { next, ..block }));
    }
    transfer.missing = Some((missing, next));
    Ok(Some(StreamBlock { next: transfer.at.clone(), ..block }))
}
