//! The queue in which other threads leave messages and outcomes for a background job.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::background::NodeJob;
use super::depths::Depth;
use super::platform::Platform;

/// The items that wait for a job's next step, oldest first.
pub(crate) struct Mailbox<T> {
    /// The job that a new item wakes, unless the job polls.
    woken: Option<(Arc<dyn Platform>, NodeJob)>,
    queue: Mutex<Queue<T>>,
}

struct Queue<T> {
    /// Each item, and whether it counts against the limit.
    items: VecDeque<(T, bool)>,
    counted: usize,
}

impl<T> Queue<T> {
    fn push(&mut self, item: T, counts: bool) {
        self.items.push_back((item, counts));
        self.counted += usize::from(counts);
    }
}

impl<T> Mailbox<T> {
    /// A mailbox that wakes its job for each new item.
    pub fn new(platform: Arc<dyn Platform>, job: NodeJob) -> Self {
        Mailbox { woken: Some((platform, job)), ..Mailbox::polled() }
    }

    /// A mailbox for a job that collects many items at short intervals.
    pub fn polled() -> Self {
        Mailbox { woken: None, queue: Mutex::new(Queue { items: VecDeque::new(), counted: 0 }) }
    }

    /// Queues a message that its sender repeats if it is lost. Returns false, and drops it, if `limit` such messages wait.
    pub fn offer(&self, message: T, limit: usize) -> bool {
        let mut queue = self.queue.lock();
        let has_room = queue.counted < limit;
        if has_room {
            queue.push(message, true);
        }
        drop(queue);
        self.wake();
        has_room
    }

    /// Queues the outcome of a request of the job. It needs no limit, because the job limits its requests in flight.
    pub fn post(&self, outcome: T) {
        self.queue.lock().push(outcome, false);
        self.wake();
    }

    /// Takes the oldest item.
    pub fn pop(&self) -> Option<T> {
        let mut queue = self.queue.lock();
        let (item, counts) = queue.items.pop_front()?;
        queue.counted -= usize::from(counts);
        Some(item)
    }

    /// Takes all items.
    pub fn take(&self) -> Vec<T> {
        let taken = std::mem::replace(&mut *self.queue.lock(), Queue { items: VecDeque::new(), counted: 0 });
        taken.items.into_iter().map(|(item, _)| item).collect()
    }

    /// The number of waiting messages that count against `limit`.
    pub fn depth(&self, limit: usize) -> Depth {
        Depth::new(self.queue.lock().counted, limit)
    }

    fn wake(&self) {
        if let Some((platform, job)) = &self.woken {
            platform.wake_job(*job);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_mailbox_drops_messages_and_keeps_outcomes() {
        let mailbox = Mailbox::polled();
        mailbox.post("early outcome");
        assert_eq!(["first", "second", "third"].map(|message| mailbox.offer(message, 2)), [true, true, false]);
        mailbox.post("late outcome");
        assert_eq!((mailbox.pop(), mailbox.depth(2).now), (Some("early outcome"), 2));
        assert_eq!((mailbox.pop(), mailbox.depth(2).now), (Some("first"), 1));
        assert!(mailbox.offer("fourth", 2));
        assert_eq!(mailbox.take(), ["second", "late outcome", "fourth"]);
        assert_eq!((mailbox.pop(), mailbox.depth(2).now), (None, 0));
    }
}
