//! Measures how the stored bytes are spread over the tokens: each node estimates its own ranges from its files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use starling_assembly::{ClusterState, Node};
use starling_ring::rebalance::{Dataset, Piece};
use starling_ring::{HostId, ReplicationStrategy, Token};
use starling_storage::store::Store;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::shapes::{self, Shape};
use crate::server::platform::refused::Refused;
use crate::server::platform::relay;
use crate::server::platform::world::World;

/// The route by which a node answers with its [`NodeSizes`].
pub(in crate::server) const SIZES_PATH: &str = "/internal/rebalance/sizes";
const TIMEOUT: Duration = Duration::from_secs(45);
/// Each range of the ring is measured in so many pieces, so that a slice of it can be sized too.
const PIECES: u64 = 4;
/// A node makes about so many estimates, for its largest tables. The other tables count as evenly spread.
const ESTIMATES_MAX: usize = 50_000;
/// A plan may misplace or overlook this fraction of a node's bytes.
const NEGLIGIBLE_FRACTION: f64 = 0.01;
/// The estimates of files are not much finer than this.
const HEAVY_BYTES_MIN: f64 = (128 << 10) as f64;

/// One node's sizes.
#[derive(Serialize, Deserialize)]
pub(in crate::server) struct NodeSizes {
    /// The last change of any range's replicas that the node knows.
    ranges_changed_at: String,
    datasets: Vec<DatasetSizes>,
}

/// One node's sizes of the keyspaces with one replication.
#[derive(Serialize, Deserialize)]
struct DatasetSizes {
    replication: ReplicationStrategy,
    pieces: Vec<Piece>,
    /// The shapes of the heavy pieces, each with the first bound of its piece.
    shapes: Vec<(Token, Shape)>,
}

fn width(start: Token, end: Token) -> f64 {
    start.distance_to(end) as f64
}

/// The pieces of this node's ranges of a keyspace, without bytes.
fn own_pieces(cluster: &ClusterState, keyspace: &str) -> Vec<Piece> {
    let ranges = cluster.placement(keyspace).into_iter().flat_map(|placement| placement.ranges());
    let own = ranges.filter(|(.., replicas)| replicas.contains(&cluster.local_index));
    let divide = |(start, end, _): (Token, Token, &[u16])| {
        let bound = move |number| {
            if number == PIECES { end } else { start.advanced_by(start.distance_to(end) / PIECES * number) }
        };
        (0..PIECES).map(move |number| (bound(number), bound(number + 1), 0))
    };
    own.flat_map(divide).filter(|(start, end, _)| start < end).collect()
}

/// This node's sizes. It may wait for the disk. Only files count, so `may_flush` makes the sizes of small nodes more exact.
pub(in crate::server) fn own_sizes(
    cluster: &ClusterState,
    store: &Store,
    may_flush: bool,
) -> Result<NodeSizes, String> {
    let size = store.size();
    if may_flush && size.unflushed_bytes as f64 > NEGLIGIBLE_FRACTION * size.live_bytes as f64 {
        store.flush().map_err(|error| format!("its memtables cannot be flushed: {error}"))?;
    }
    let (reclaimer, mut datasets) = (store.reclaimer(), Vec::<DatasetSizes>::new());
    let mut tables =
        Vec::from_iter(cluster.stored_tables().map(|table| (reclaimer.table_file_bytes(table.table), table)));
    tables.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
    let node_bytes: u64 = tables.iter().map(|(bytes, _)| bytes).sum();
    let heavy_bytes = (NEGLIGIBLE_FRACTION * node_bytes as f64).max(HEAVY_BYTES_MIN);
    let mut estimates = 0;
    for (table_bytes, table) in tables {
        let Some(keyspace) = cluster.metadata.schema.keyspaces.get(&table.keyspace) else { continue };
        let known = datasets.iter().position(|dataset| dataset.replication == keyspace.replication);
        let at = known.unwrap_or_else(|| {
            let (replication, pieces) = (keyspace.replication.clone(), own_pieces(cluster, &keyspace.name));
            datasets.push(DatasetSizes { replication, pieces, shapes: Vec::new() });
            datasets.len() - 1
        });
        let DatasetSizes { pieces, shapes, .. } = &mut datasets[at];
        let row_bytes = |start, end| reclaimer.range_file_bytes(table.table, start, end) as f64;
        let measured =
            if table_bytes > 0 && estimates < ESTIMATES_MAX { row_bytes(Token::MIN, Token::MAX) } else { 0.0 };
        // Large values are assumed to be spread like their rows.
        let (share, whole): (&dyn Fn(Token, Token) -> f64, f64) = if measured > 0.0 {
            estimates += pieces.len();
            (&row_bytes, measured)
        } else {
            (&width, pieces.iter().map(|(start, end, _)| width(*start, *end)).sum())
        };
        for (start, end, bytes) in pieces {
            let added = table_bytes as f64 * share(*start, *end) / whole;
            // The last of these shapes is that of the table with most of the piece's bytes.
            if added > heavy_bytes.max(*bytes as f64) {
                shapes.push((*start, shapes::measure(*start, *end, heavy_bytes / added, share)));
            }
            *bytes += added as u64;
        }
    }
    Ok(NodeSizes { ranges_changed_at: cluster.ranges_changed_at().to_string(), datasets })
}

/// Asks all members for their sizes.
pub(super) async fn gather(
    node: &Arc<Node>,
    world: &Arc<World>,
    cluster: &Arc<ClusterState>,
    may_flush: bool,
) -> Result<Vec<Dataset>, Refused> {
    let (mut asking, places) = (JoinSet::new(), Arc::new(Semaphore::new(relay::CALLS_MAX / 4)));
    for member in &cluster.metadata.members {
        let (node, world, cluster, places) = (node.clone(), world.clone(), cluster.clone(), places.clone());
        let (host, address) = (member.host_id, member.listen_address);
        asking.spawn(async move {
            let _place = places.acquire().await;
            let sizes = ask(&node, world, cluster, host, may_flush).await.map_err(|error| {
                let error = format!("the size of the data on {address} is not known: {error}; nothing was changed");
                Refused::new(StatusCode::SERVICE_UNAVAILABLE, error)
            });
            (host, sizes)
        });
    }
    let mut by_replication = Vec::<Vec<DatasetSizes>>::new();
    for sizes in BTreeMap::from_iter(asking.join_all().await).into_values() {
        for dataset in sizes?.datasets {
            match by_replication.iter_mut().find(|nodes| nodes[0].replication == dataset.replication) {
                Some(nodes) => nodes.push(dataset),
                None => by_replication.push(vec![dataset]),
            }
        }
    }
    Ok(by_replication.iter().map(|nodes| combine(nodes)).collect())
}

/// [`Dataset::measured`] needs the same bounds from all replicas of a piece, so one replica's shape divides that piece on every replica.
fn combine(nodes: &[DatasetSizes]) -> Dataset {
    let shapes = BTreeMap::from_iter(nodes.iter().flat_map(|node| node.shapes.iter().cloned()));
    let pieces = Vec::from_iter(nodes.iter().map(|node| shapes::divide(&node.pieces, &shapes)));
    Dataset::measured(nodes[0].replication.clone(), &pieces)
}

async fn ask(
    node: &Node,
    world: Arc<World>,
    cluster: Arc<ClusterState>,
    host: HostId,
    may_flush: bool,
) -> Result<NodeSizes, String> {
    if host == cluster.local {
        let measuring = tokio::task::spawn_blocking(move || own_sizes(&cluster, &world.store, may_flush));
        return measuring.await.map_err(|error| error.to_string())?;
    }
    if !cluster.topology().index_of(host).is_some_and(|index| cluster.is_alive(index)) {
        return Err("it is down. Start it, or remove it".into());
    }
    let path = format!("{SIZES_PATH}?flush={may_flush}");
    let reply = world.relay.call(node, host, &Method::GET, &path, TIMEOUT).await.and_then(|reply| reply.json());
    let sizes: NodeSizes =
        serde_json::from_value(reply.map_err(|refusal| refusal.error)?).map_err(|error| error.to_string())?;
    let is_current = sizes.ranges_changed_at == cluster.ranges_changed_at().to_string();
    is_current.then_some(sizes).ok_or_else(|| "it knows another ring. Try again".into())
}
