//! ALTER KEYSPACE under load: the replication factors go up and down, and replicas move from one datacenter to the
//! other. The oracles of the other workloads check that their consistency levels still hold.

use starling_assembly::client::ClientResponse;
use starling_cluster::Metadata;
use starling_ring::ReplicationStrategy;

use super::Workload;
use crate::clients::{self, ClientOperation};
use crate::features::Feature;
use crate::random::Random;
use crate::shape::Shape;
use crate::world::{Event, Phase, World};

/// Range of the time between two changes, in microseconds.
const PAUSE_US: (u64, u64) = (1_000_000, 5_000_000);

#[derive(Default)]
pub(super) struct Replication {
    /// Whether the statement in flight takes replicas from one datacenter and gives replicas to the other.
    redistributes: bool,
}

/// For each datacenter: its replication factor, and the number of its members that stay.
fn factors_and_members(shape: &Shape, metadata: &Metadata) -> Vec<(usize, usize)> {
    let Some(ReplicationStrategy::NetworkTopology { datacenters }) =
        metadata.schema.keyspaces.get("sim").map(|keyspace| &keyspace.replication)
    else {
        return Vec::new();
    };
    let of = |name: String| {
        let staying = metadata.members.iter().filter(|member| !metadata.leaving.contains(&member.host_id));
        (
            datacenters.get(&name).map_or(0, |factor| *factor as usize),
            staying.filter(|member| member.datacenter == name).count(),
        )
    };
    (0..shape.datacenters).map(|number| of(shape.datacenter(number))).collect()
}

impl Replication {
    pub fn drawn(_: &mut Random, shape: &mut Shape) -> (Box<dyn Workload>, usize) {
        shape.alters_replication = true;
        (Box::<Replication>::default(), 1)
    }

    fn draw_factors(world: &mut World, now: &[(usize, usize)]) -> Vec<usize> {
        // With fewer than three replicas, a lost disk or commit log loses acknowledged writes by design.
        let needs_three = world.shape.may_lose_disk || world.shape.is_periodic;
        if now.len() == 2 && !needs_three && !world.random.one_in(3) {
            // The datacenter with fewer replicas gets most of them.
            let wanted = if now[0].0 < now[1].0 { [3, 1] } else { [1, 3] };
            return wanted.iter().zip(now).map(|(factor, (_, members))| *factor.min(members)).collect();
        }
        let choices: &[usize] = match (now.len(), needs_three) {
            (1, true) => &[3, 4],
            (1, false) => &[1, 2, 3, 4],
            (_, true) => &[0, 3],
            (_, false) => &[0, 1, 2, 3],
        };
        now.iter().map(|(_, members)| world.random.pick(choices).min(*members)).collect()
    }
}

impl Workload for Replication {
    fn feature(&self) -> Feature {
        Feature::AlterKeyspace
    }

    fn setup(&self, _: &Shape) -> Vec<String> {
        Vec::new()
    }

    fn needs_upgrade(&self) -> bool {
        true
    }

    fn step(&mut self, world: &mut World, client: usize) {
        let node = world.pick_node(client).filter(|node| world.knows_upgrade(*node) && !world.skips_operation());
        let Some((node, metadata)) = node.zip(world.newest_metadata()) else { return world.idle(client) };
        let now = factors_and_members(&world.shape, &metadata);
        let wanted = match world.phase {
            Phase::Faults => Replication::draw_factors(world, &now),
            Phase::Healing if self.unfinished(world).is_some() => {
                now.iter().map(|(_, members)| world.shape.replicas.min(*members)).collect()
            }
            _ => Vec::new(),
        };
        if wanted.iter().sum::<usize>() == 0 {
            return world.idle(client);
        }
        let changes = || wanted.iter().zip(&now).map(|(wanted, (factor, _))| wanted.cmp(factor));
        self.redistributes = changes().any(|change| change.is_lt()) && changes().any(|change| change.is_gt());
        let text = format!("ALTER KEYSPACE sim WITH replication = {}", Shape::replication_of(&wanted));
        world.send_statement(client, node, ClientOperation::Administering, clients::plain(&text));
    }

    fn answered(&mut self, world: &mut World, client: usize, _: ClientOperation, response: Option<&ClientResponse>) {
        if self.redistributes && response.is_some_and(|response| !matches!(response, ClientResponse::Error(_))) {
            world.note(Feature::BetweenDatacenters);
        }
        let pause_us = world.random.between(PAUSE_US.0, PAUSE_US.1);
        world.after(pause_us, Event::ClientStep { client });
    }

    /// The final reads at local levels and at ALL need replicas in each datacenter, and a member for each replica.
    fn unfinished(&self, world: &World) -> Option<String> {
        let now = factors_and_members(&world.shape, &*world.newest_metadata()?);
        let is_wrong = now.iter().any(|(factor, members)| !(1..=*members).contains(factor));
        is_wrong.then(|| format!("the replication factors and members are {now:?}"))
    }

    fn is_done(&self, _: &World) -> bool {
        true
    }
}
