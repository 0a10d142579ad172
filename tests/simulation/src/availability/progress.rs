//! During an incident, background work advances, or the nodes name a faulty node that it waits for.

use std::collections::BTreeMap;

use starling_assembly::Node;

use crate::world::World;

/// How long work may stand still without a named cause, in microseconds.
const PATIENCE_US: u64 = 30_000_000;

/// For each node and kind of work: how far the work was, and when it last advanced or had a named cause, in simulated microseconds.
#[derive(Default)]
pub(super) struct Progress(BTreeMap<(usize, &'static str), (Option<u64>, u64)>);

/// A number for each kind of work that changes as the work advances; `None` if nothing has to advance.
fn measures(node: &Node, repairs_often: bool) -> [(&'static str, Option<u64>); 3] {
    let unbuilt = node.views.status().into_iter().find(|view| view.table.name == "probe_view" && !view.is_built);
    let stream = node.streams.status().into_iter().find(|stream| stream.table.name == "probe_events");
    let table = node.cluster_state().and_then(|cluster| Some(cluster.schema().table("sim", "probe_items")?.table.id));
    [
        ("the build of a view", unbuilt.map(|view| view.build_percent)),
        ("the change stream", stream.map(|stream| stream.complete_until_ms.unwrap_or(0).unsigned_abs())),
        ("repair, and so purging,", table.filter(|_| repairs_often).map(|table| node.table_watermark_s(table))),
    ]
}

impl Progress {
    /// The first work that has stood still for too long. To be called about once a second.
    pub fn problem(&mut self, world: &World) -> Option<String> {
        // No node can know of the single messages that the workloads lose.
        world.incident().filter(|plan| !plan.loses_messages())?;
        let (now_us, nodes) = (world.now(), 0..world.machines.len());
        let is_faulty = |node: usize| {
            let is_cut = |other| world.network.is_cut(node, other) || world.network.is_cut(other, node);
            !world.health.is_healthy(node, now_us) || nodes.clone().any(is_cut)
        };
        let repairs_often = world.shape.mix.as_ref().is_some_and(|mix| mix.purges);
        for (number, machine) in world.machines.iter().enumerate() {
            let Some(life) = machine.life.as_ref().filter(|_| !is_faulty(number) && world.is_settled()) else {
                self.0.retain(|(node, _), _| *node != number);
                continue;
            };
            let awaited = life.node.awaited();
            let has_cause =
                awaited.iter().any(|one| world.by_host.get(&one.host_id).is_some_and(|node| is_faulty(*node)));
            for (work, measure) in measures(&life.node, repairs_often) {
                let known = self.0.entry((number, work)).or_insert((measure, now_us));
                if measure.is_none() || measure != known.0 || has_cause {
                    *known = (measure, now_us);
                } else if now_us > known.1 + PATIENCE_US {
                    return Some(format!("{work} stands still at node {number}, which names only {awaited:?}"));
                }
            }
        }
        None
    }
}
