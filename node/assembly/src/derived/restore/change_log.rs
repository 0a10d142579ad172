//! Reads the blocks of a change stream for a restore, from the running cluster or from the checkpoints of a later backup.

use std::sync::Arc;

use starling_cluster::Metadata;
use starling_repair::reconcile;
use starling_storage::changes::block::{Block, Head};
use starling_storage::changes::log;
use starling_storage::model::{ReadCommand, ReadResult, Slice, TableId, TableRef};
use starling_storage::store::Store;
use starling_storage::walk::TableWalk;

use super::unpublished::Unpublished;
use crate::shared::idle_marks::saved_marks;

/// Size of the blocks that are read at a time, in bytes.
const PAGE_BYTES: u32 = 1 << 20;

/// Executes a read of the log.
pub type LogReader<'a> = Box<dyn Fn(ReadCommand) -> Result<ReadResult, String> + Send + 'a>;

/// The log of one change stream.
pub struct ChangeLog<'a> {
    read: LogReader<'a>,
    table: TableRef,
    /// The time for the expiry of blocks, in seconds since 1970.
    now_s: i64,
    idle_marks: Box<dyn Fn() -> Vec<u64> + Send + 'a>,
    pub(super) unpublished: Option<Unpublished>,
}

/// Reads from all these stores, and merges their answers.
///
/// # Errors
/// If a store cannot be read.
pub fn read_merged<'a>(
    stores: impl IntoIterator<Item = &'a Store>,
    command: &ReadCommand,
) -> Result<ReadResult, String> {
    let pages = stores.into_iter().map(|store| store.read(command)).collect::<Result<Vec<_>, _>>();
    Ok(reconcile(command, pages.map_err(|error| error.to_string())?.into_iter().enumerate().collect()).result)
}

fn damaged(error: impl std::fmt::Display) -> String {
    format!("the change stream is damaged: {error}")
}

impl<'a> ChangeLog<'a> {
    /// The log of the stream with this id. Blocks that have expired by `now_s` are not read.
    pub fn new(stream: TableId, now_s: i64, read: LogReader<'a>) -> Self {
        ChangeLog {
            read,
            table: TableRef { id: stream, incarnation: 0 },
            now_s,
            idle_marks: Box::new(Vec::new),
            unpublished: None,
        }
    }

    /// Adds the changes that the metadata at the log's end knows, and that may not be published yet.
    #[doc(hidden)]
    pub fn ending_in(self, metadata: Arc<Metadata>) -> Self {
        ChangeLog { unpublished: Unpublished::new(metadata, self.table.id), ..self }
    }

    /// After [`ChangeLog::ending_in`]: adds the unpublished changes in the automatic snapshot of the DROP at this stamp. The
    /// checkpoints must cover a majority of each range's replicas.
    #[doc(hidden)]
    pub fn dropped_at(self, stamp: u64, checkpoints: Arc<[Store]>) -> Self {
        let unpublished = self.unpublished.map(|rest| rest.dropped(stamp, checkpoints));
        ChangeLog { unpublished, ..self }
    }

    /// Raises the mark of each shard to the stamp that `marks` gives before its head is read.
    #[doc(hidden)]
    pub fn with_idle_marks(self, marks: impl Fn() -> Vec<u64> + Send + 'a) -> Self {
        ChangeLog { idle_marks: Box::new(marks), ..self }
    }

    /// The latest idle marks of a stream in the checkpoints of one snapshot. A snapshot is a consistent cut, so it has all appends that
    /// came before any of these marks. A mark after `taken_at` comes from a wrong clock.
    #[doc(hidden)]
    pub fn saved_idle_marks<'s>(
        stream: TableId,
        taken_at: u64,
        stores: impl IntoIterator<Item = &'s Store>,
    ) -> Result<Vec<u64>, String> {
        let mut latest = Vec::new();
        for store in stores {
            let marks = saved_marks(store).map_err(damaged)?.remove(&stream).unwrap_or_default();
            latest.resize(latest.len().max(marks.len()), 0);
            latest
                .iter_mut()
                .zip(marks)
                .filter(|(_, mark)| mark.stamp <= taken_at)
                .for_each(|(stamp, mark)| *stamp = mark.stamp.max(*stamp));
        }
        Ok(latest)
    }

    fn command(&self, shard: u16, slice: Slice) -> ReadCommand {
        ReadCommand { size_limit_bytes: PAGE_BYTES, ..log::read_command(self.table, shard, vec![slice], self.now_s) }
    }

    /// The head of a shard; the default head before the first append.
    pub(super) fn head(&self, shard: u16) -> Result<Head, String> {
        let idle = (self.idle_marks)().get(usize::from(shard)).copied().unwrap_or(0);
        let found = (self.read)(self.command(shard, log::no_blocks()))?;
        let head = found.partitions.first().map(log::head).transpose().map_err(damaged)?.flatten().unwrap_or_default();
        Ok(Head { mark: if head.mark > 0 { head.mark.max(idle) } else { 0 }, ..head })
    }

    /// The next blocks that have not expired, at most so many, beginning with the block of a sequence number or a later one.
    fn blocks(&self, shard: u16, sequence: u64, count_max: u32) -> Result<Vec<Block>, String> {
        let command = ReadCommand { row_limit: count_max, ..self.command(shard, log::blocks_from(sequence)) };
        let mut walk = TableWalk::whole(None);
        loop {
            let page = walk.next_page(|resume| (self.read)(ReadCommand { resume, ..command.clone() }))?;
            let blocks = page.iter().flat_map(|partition| log::blocks(partition, self.now_s));
            let blocks: Vec<Block> = blocks.collect::<Result<_, _>>().map_err(damaged)?;
            if !blocks.is_empty() || walk.is_done() {
                return Ok(blocks);
            }
        }
    }

    /// The sequence number of the first change that was appended at this stamp or later. `None` if such a change has expired.
    pub(super) fn first_since(&self, shard: u16, head: &Head, stamp: u64) -> Result<Option<u64>, String> {
        if head.last_block_at < stamp {
            return Ok(Some(head.last_sequence + 1));
        }
        let (mut low, mut high) = (1, head.last_sequence);
        while low <= high {
            let middle = low.midpoint(high);
            match self.blocks(shard, middle, 1)?.first() {
                Some(block) if block.appended_at < stamp => low = block.last_sequence() + 1,
                Some(block) if block.previous_at < stamp => return Ok(Some(block.first_sequence)),
                Some(block) if block.first_sequence <= middle => high = block.first_sequence - 1,
                _ => break,
            }
        }
        Ok(None)
    }

    /// The sequence number after `last`; `None` if that change has expired.
    pub(super) fn first_after(&self, shard: u16, head: &Head, last: u64) -> Result<Option<u64>, String> {
        let is_kept = head.last_sequence == last
            || self.blocks(shard, last + 1, 1)?.first().is_some_and(|block| block.first_sequence == last + 1);
        Ok(is_kept.then_some(last + 1))
    }

    /// Visits the blocks with the sequence numbers `first..=last`.
    pub(super) fn visit(
        &self,
        shard: u16,
        (first, last): (u64, u64),
        visit: &mut dyn FnMut(&Block) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut next = first;
        while next <= last {
            let blocks = self.blocks(shard, next, u32::MAX)?;
            if blocks.first().is_none_or(|block| block.first_sequence != next) {
                return Err(format!("change {next} of shard {shard} has expired or is missing"));
            }
            for block in &blocks {
                if block.first_sequence == next && next <= last {
                    visit(block)?;
                    next = block.last_sequence() + 1;
                }
            }
        }
        Ok(())
    }
}
