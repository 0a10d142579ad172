//! Delivers the messages of a lane to the node. On a machine with many cores, a lane that is behind gives its reads and answers to
//! further tasks. So the traffic from one node is not limited to one core.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use starling_message::{PeerMessage, ReplicaRequest, Stamped};
use starling_ring::HostId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::compression::LaneReader;
use crate::{Inbox, Links, wakeups};

/// Number of messages that a lane delivers between two looks at the time. Each may read many rows. 8 to 32.
const MESSAGES_PER_LOOK: u32 = 16;
/// Time after which a lane's turn ends. Chunks that have come are read without a pause, so an overloaded lane would keep
/// its thread, also from the task that sends its answers. Longer than a client's turn, so that what other nodes have begun goes before
/// new requests: with equal turns, goodput was half of the peak. 2 to 10 ms.
const TURN: Duration = Duration::from_millis(2);
const READ_CHUNK_MAX_BYTES: usize = 256 << 10;
/// With fewer cores, the lanes and the clients keep all cores busy without further tasks.
const SHARING_CORES_MIN: usize = 8;

/// Limits the further tasks of all lanes. At the limit, a lane delivers its messages itself.
pub(super) struct DeliveryTasks {
    permits: Arc<Semaphore>,
    limit: usize,
}

/// Whether later messages may overtake a message. Writes and steps of Paxos keep their order, which saves retries.
fn may_be_overtaken(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::Answer { .. }
            | PeerMessage::Request { request: ReplicaRequest::Read { .. } | ReplicaRequest::ReadLive(_), .. }
    )
}

impl Links {
    /// Sizes the delivery for the machine. Without this call, each lane delivers all its messages in order.
    #[doc(hidden)]
    pub fn set_cores(&self, cores: usize) {
        if cores >= SHARING_CORES_MIN {
            self.delivery_tasks
                .get_or_init(|| DeliveryTasks { permits: Arc::new(Semaphore::new(cores)), limit: cores });
        }
    }

    /// The number of further tasks that have messages to deliver.
    #[doc(hidden)]
    pub fn delivery_tasks(&self) -> usize {
        self.delivery_tasks.get().map_or(0, |tasks| tasks.limit - tasks.permits.available_permits())
    }

    pub(super) async fn read_lane(&self, from: HostId, mut stream: quinn::RecvStream) -> Result<()> {
        let (mut reader, mut worked) = (LaneReader::default(), Duration::ZERO);
        while let Some(chunk) = stream.read_chunk(READ_CHUNK_MAX_BYTES, true).await? {
            reader.add(&chunk.bytes);
            let tasks = self.delivery_tasks.get();
            // The messages that have arrived before an error are still delivered.
            let added = if tasks.is_some() { add_arrived(&mut reader, &mut stream).await } else { Ok(()) };
            let Some(inbox) = self.inbox() else { bail!("shutting down") };
            let (mut has_more, mut is_behind) = (true, false);
            while has_more {
                let began = Instant::now();
                let permit =
                    tasks.filter(|_| is_behind).and_then(|tasks| tasks.permits.clone().try_acquire_owned().ok());
                (has_more, is_behind) = (self.deliver_some(&inbox, from, &mut reader, permit)?, true);
                worked += began.elapsed();
                if worked >= TURN {
                    worked = Duration::ZERO;
                    tokio::task::yield_now().await;
                }
            }
            reader.shrink();
            added?;
        }
        Ok(())
    }

    /// Delivers the first messages that have arrived; with a permit, partly in a further task. Returns whether there may be more.
    fn deliver_some(
        &self,
        inbox: &Arc<dyn Inbox>,
        from: HostId,
        reader: &mut LaneReader,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<bool> {
        let (mut count, mut shared) = (0, Vec::new());
        while count < MESSAGES_PER_LOOK
            && let Some((message, size_bytes)) = reader.next_message()?
        {
            count += 1;
            let kind = message.message.kind();
            self.figures.received[kind].fetch_add(1, Ordering::Relaxed);
            self.figures.received_bytes[kind].fetch_add(size_bytes as u64, Ordering::Relaxed);
            if permit.is_some() && may_be_overtaken(&message.message) {
                shared.push(message);
            } else {
                inbox.on_peer_message(from, message);
            }
        }
        if !shared.is_empty() {
            tokio::spawn(deliver_shared(inbox.clone(), from, shared, permit));
        }
        Ok(count == MESSAGES_PER_LOOK)
    }
}

async fn deliver_shared(
    inbox: Arc<dyn Inbox>,
    from: HostId,
    messages: Vec<Stamped>,
    _permit: Option<OwnedSemaphorePermit>,
) {
    wakeups::gather(|| messages.into_iter().for_each(|message| inbox.on_peer_message(from, message)));
}

/// Adds the chunks that have arrived already. A chunk is usually one packet, which has too few messages to share.
async fn add_arrived(reader: &mut LaneReader, stream: &mut quinn::RecvStream) -> Result<()> {
    let mut room_bytes = READ_CHUNK_MAX_BYTES;
    while room_bytes > 0 {
        let arrived = tokio::select! {
            biased;
            chunk = stream.read_chunk(room_bytes, true) => chunk?,
            () = std::future::ready(()) => None,
        };
        let Some(chunk) = arrived else { break };
        room_bytes -= chunk.bytes.len();
        reader.add(&chunk.bytes);
    }
    Ok(())
}
