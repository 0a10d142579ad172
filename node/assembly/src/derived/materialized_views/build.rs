//! Builds a view. Each member scans its share of the ring, and then records that range in the epoch log.
//!
//! The scan asks all replicas, because a row that only one replica has can show in a later read.

use std::collections::BTreeMap;

use starling_cluster::ChangeRequest;
use starling_query::plan::ViewPlan;
use starling_ring::{ConsistencyLevel, Token};
use starling_storage::engine::Durability;
use starling_storage::model::TableId;
use starling_storage::walk::TableWalk;

use super::batches::{batch_command, own_share};
use super::work::{Upkeep, Work};
use crate::coordinator::write::entries::EntryLevel;
use crate::shared::background::BuildReading;
use crate::shared::cluster_state::ClusterState;
use crate::shared::context::Context;

/// Key of the builds in flight. Each has five big-endian numbers of 8 bytes: its view's id, its epoch, and its first, its present and
/// its last token.
/// The value is not synced.
const PROGRESS_KEY: &[u8] = b"views/builds";
const NUMBERS: usize = 5;

/// The range that this node builds.
pub(super) struct Build {
    start: Token,
    walk: TableWalk,
    /// Whether the stored progress is outdated.
    has_advanced: bool,
    first: BuildReading,
    entries: u64,
}

impl Build {
    fn new(start: Token, rest: (Token, Token), context: &Context) -> Self {
        let first = BuildReading { at_us: context.now().us, done: 0.0, entries: 0 };
        let build = Build { start, walk: TableWalk::new(rest), has_advanced: false, first, entries: 0 };
        Build { first: build.reading(context), ..build }
    }

    fn reading(&self, context: &Context) -> BuildReading {
        let (reached, end) = self.walk.rest();
        BuildReading {
            at_us: context.now().us,
            done: reached.0.abs_diff(self.start.0) as f64 / end.0.abs_diff(self.start.0).max(1) as f64,
            entries: self.entries,
        }
    }

    pub fn outlook(&self, context: &Context) -> String {
        self.reading(context).outlook_since(self.first)
    }
}

pub(super) fn begin_batch(work: &mut Work<'_>, now_s: i64) {
    if work.upkeep.build.is_none() {
        work.upkeep.build = stored_build(work).or_else(|| {
            let range = work.plan.definition.build.first_gap(own_share(work.cluster, &work.plan.base.keyspace)?)?;
            Some(Build::new(range.0, range, work.context()))
        });
    }
    let Some(Build { start, walk, .. }) = &work.upkeep.build else { return };
    let (reached, end) = walk.rest();
    if reached == end {
        return record(work, (*start, end));
    }
    work.read(batch_command(walk, &work.plan.base, now_s), ConsistencyLevel::All, move |work, found| {
        let entries = work.entries_of(found.partitions, now_s);
        let count = entries.rows.len() as u64;
        work.write(entries.rows, EntryLevel::AllPlaced, move |work| {
            if let Some(build) = &mut work.upkeep.build {
                build.walk.advance(found.truncated_at);
                (build.has_advanced, build.entries) = (true, build.entries + count);
            }
        });
    });
}

fn record(work: &mut Work<'_>, range: (Token, Token)) {
    let (id, since_epoch) = (work.plan.table.table.id, work.upkeep.since_epoch);
    let summary = format!("a range of the view {} is built", work.name());
    let request =
        ChangeRequest::schema(&summary, move |metadata| Ok(metadata.schema.with_built_range(id, since_epoch, range)));
    work.propose(request, |work| work.upkeep.build = None);
}

/// The build that a restart has interrupted, if the epoch log does not have its range yet.
fn stored_build(work: &Work<'_>) -> Option<Build> {
    let stored = work.context().store.meta().get(PROGRESS_KEY).ok()??;
    let numbers: Vec<i64> = stored.as_chunks().0.iter().copied().map(i64::from_be_bytes).collect();
    let own = [work.plan.table.table.id.0.into(), work.upkeep.since_epoch.cast_signed()];
    let &[_, _, start, reached, end] = numbers.as_chunks::<NUMBERS>().0.iter().find(|build| build.starts_with(&own))?;
    work.plan.definition.build.first_gap((Token(start), Token(end)))?;
    Some(Build::new(Token(start), (Token(reached), Token(end)), work.context()))
}

/// Stores how far the builds are, if any has advanced.
pub(super) fn save_progress(context: &Context, views: &mut BTreeMap<TableId, Upkeep>) {
    let (mut numbers, mut has_advanced) = (Vec::new(), false);
    for (id, upkeep) in views {
        let Some(build) = &mut upkeep.build else { continue };
        has_advanced |= std::mem::take(&mut build.has_advanced);
        let (reached, end) = build.walk.rest();
        numbers.extend([id.0.into(), upkeep.since_epoch.cast_signed(), build.start.0, reached.0, end.0]);
    }
    if has_advanced {
        let encoded: Vec<u8> = numbers.into_iter().flat_map(i64::to_be_bytes).collect();
        // If the write fails, a build resumes at an earlier token after a restart.
        let _ = context.store.meta().put_all(&[(PROGRESS_KEY, Some(&encoded))], Durability::NoSync);
    }
}

/// How much of this node's share is built, from 0 to 100.
pub(super) fn percent(cluster: &ClusterState, plan: &ViewPlan, build: Option<&Build>) -> u64 {
    let share = own_share(cluster, &plan.base.keyspace);
    let Some(((start, end), (gap, _))) = share.and_then(|share| Some((share, plan.definition.build.first_gap(share)?)))
    else {
        return 100;
    };
    let reached = build.map_or(gap, |build| build.walk.rest().0).clamp(start, end);
    (start.distance_to(reached) / (start.distance_to(end) / 100).max(1)).min(99)
}
