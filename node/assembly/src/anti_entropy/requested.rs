//! Repairs that an operator has requested. The node repeats a request until it is done: it may be lost on its way to the
//! replica that leads a comparison, or reach one that is still starting, and the result may be lost on its way back.

use std::collections::{BTreeMap, BTreeSet};

use starling_storage::model::TableRef;

use super::super::View;
use super::{AntiEntropy, is_alive};

/// Age at which a request is repeated first, in microseconds. From then on it is repeated whenever its age has doubled,
/// so that a comparison that keeps failing still backs off.
const FIRST_REPEAT_US: u64 = 5_000_000;

/// The latest request for a table. Times are monotonic microseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestedRepair {
    asked_us: u64,
    repeat_at_us: u64,
}

impl AntiEntropy {
    /// As [`AntiEntropy::repair_now`], for a caller that does not ask again.
    pub fn begin_repair(&self, tables: &[TableRef]) -> u64 {
        let asked_us = self.repair_now(None, |table| tables.contains(&table));
        let request = RequestedRepair { asked_us, repeat_at_us: asked_us + FIRST_REPEAT_US };
        self.known.lock().requested.extend(tables.iter().map(|table| (*table, request)));
        asked_us
    }

    /// Repeats the requests that are due, and forgets those that no longer wait for a live replica.
    pub(super) fn repeat_repairs(&self, view: &View, now_us: u64) {
        let mut known = self.known.lock();
        let due: BTreeMap<TableRef, RequestedRepair> =
            known.requested.extract_if(.., |_, request| request.repeat_at_us <= now_us).collect();
        if due.is_empty() {
            return;
        }
        let mut unfinished: BTreeMap<u64, BTreeSet<TableRef>> = BTreeMap::new();
        for (pair, status) in known.pairs.iter().filter(|(pair, _)| is_alive(view, pair.peer)) {
            if let Some(request) = due.get(&pair.table).filter(|request| status.level_us < Some(request.asked_us)) {
                unfinished.entry(request.asked_us).or_default().insert(pair.table);
            }
        }
        for (&asked_us, tables) in &unfinished {
            let request = RequestedRepair { asked_us, repeat_at_us: now_us + (now_us - asked_us) };
            known.requested.extend(tables.iter().map(|table| (*table, request)));
        }
        drop(known);
        for (asked_us, tables) in unfinished {
            self.repair_now(Some(asked_us), |table| tables.contains(&table));
        }
    }
}
