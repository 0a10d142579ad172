//! A transaction that only reads takes no locks. It reads each partition serially, and then checks that no partition has changed.
//! All values were then current at the moment between the two passes.

use std::sync::atomic::Ordering;

use starling_planted::Flaw;
use starling_query::plan::transaction::Reading;

use super::{Request, Results, Versions, join, state};
use crate::coordinator::dispatcher::turn::WorkBatch;
use crate::coordinator::paxos::Proposer;
use crate::coordinator::paxos::step::Action;

/// After this many attempts have met changes, the transaction takes read locks.
const CONFLICTS_MAX: u32 = 2;

struct Attempt {
    request: Request,
    reading: Reading,
    versions: Versions,
    /// Whether the last pass has begun.
    is_checked: bool,
    conflicts: u32,
}

impl Proposer {
    pub(super) fn read_twice(&self, request: Request, conflicts: u32, turn: &mut WorkBatch) {
        if conflicts >= CONFLICTS_MAX {
            return self.begin_locking(request, state::CONFLICTS_MAX, turn);
        }
        let (reading, count) =
            (Reading::new(&request.bound, self.read_time_s(&request)), request.bound.participants().len());
        let is_checked = count <= 1 || Flaw::ReadOnlyReadsOnce.is_planted();
        let limits = (if conflicts == 0 { count } else { 0 }, request.deadline_ms);
        let mut attempt = Box::new(Attempt { request, reading, versions: Versions::new(count), is_checked, conflicts });
        self.when_admitted(limits, turn, |this, room, turn| match room {
            Ok(room) => {
                attempt.request.room = room;
                this.next_pass(attempt, turn);
            }
            Err(error) => this.answer(attempt.request, Err(error)),
        });
    }

    /// Tries once without locks, and then takes them.
    pub(super) fn read_once_more(&self, request: Request, turn: &mut WorkBatch) {
        self.read_twice(request, CONFLICTS_MAX - 1, turn);
    }

    fn next_pass(&self, mut attempt: Box<Attempt>, turn: &mut WorkBatch) {
        let all = 0..attempt.request.bound.participants().len();
        let mut commands =
            Vec::from_iter(all.clone().filter_map(|at| Some((at, Some(attempt.reading.next_command(at)?)))));
        // The check does not wait for a write lock, because the write would fail it. The first attempt at several partitions does not
        // wait either, so that a reader of busy partitions has time left for locks.
        let waits = !commands.is_empty() && (attempt.conflicts > 0 || all.len() == 1);
        if commands.is_empty() {
            if attempt.reading.is_outdated_at(self.read_time_s(&attempt.request)) {
                return self.read_again(*attempt, turn);
            }
            if std::mem::replace(&mut attempt.is_checked, true) {
                self.leave_window(&mut attempt.request, turn);
                let Attempt { request, reading, .. } = *attempt;
                request.charge(&reading);
                // After a long pause of this process, the Paxos state of a write may be purged.
                let effects = match self.dispatcher.now_ms()
                    < request.deadline_ms + self.context.settings.write_request_timeout.get().ms
                {
                    true => request.bound.evaluate(&reading, 0, 0, 0),
                    false => Err(request.timeout()),
                };
                return self.answer(request, effects.map(|effects| (true, effects.cells)));
            }
            commands.extend(all.map(|at| (at, None)));
        }
        let steps = Vec::from_iter(
            commands.into_iter().map(|(at, command)| (at, attempt.request.step(at, Action::Read(command)))),
        );
        let after = join(steps.len(), |this, results, turn| this.on_pass(attempt, results, turn));
        for (at, step) in steps {
            let mut read = step(after(at));
            read.set_waits(waits);
            self.enqueue(read, turn);
        }
    }

    fn on_pass(&self, mut attempt: Box<Attempt>, results: Results, turn: &mut WorkBatch) {
        let mut has_changed = false;
        for (at, ended) in results {
            let fed = ended.and_then(|seen| {
                has_changed |= seen.is_blocked || attempt.versions.has_changed(at, &seen);
                attempt.versions.note(at, &seen);
                seen.data.map_or(Ok(()), |data| attempt.reading.feed(at, data))
            });
            if let Err(error) = fed {
                self.leave_window(&mut attempt.request, turn);
                return self.answer(attempt.request, Err(error));
            }
        }
        if has_changed || attempt.versions.tables().any(|table| self.is_gone(table)) {
            return self.read_again(*attempt, turn);
        }
        self.next_pass(attempt, turn);
    }

    fn read_again(&self, Attempt { mut request, reading, conflicts, .. }: Attempt, turn: &mut WorkBatch) {
        self.leave_window(&mut request, turn);
        request.charge(&reading);
        self.context.attempts.restarts.fetch_add(1, Ordering::Relaxed);
        self.read_twice(request, conflicts + 1, turn);
    }
}
