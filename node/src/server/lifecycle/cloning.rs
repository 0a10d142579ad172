//! Decides whether a node that starts on a checkpoint rolls its cluster back, or becomes a part of a clone
//! (docs/decisions/0034-clones.md).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;

use anyhow::{Context, Result, bail};
use starling_cluster::{LogPosition, Metadata, Records, StoredLog, journal};
use starling_links::Links;
use starling_ring::{HostId, Member};
use starling_settings::Settings;
use starling_storage::engine::Durability;
use starling_storage::store::Store;

use super::private_addresses::{self, Pairs};
use crate::server::machine::audit_log::AuditLog;
use crate::server::machine::identity::{self, Stored};
use crate::server::platform::archive::FROM_CHECKPOINT_FILE;

/// The host names among the seeds of the last start, one in each line.
const SEED_NAMES_KEY: &[u8] = b"node/seed_names";
/// Prefix of the copies of the original's log records. They stay until the clone has decided an entry, so that wrong settings
/// at the first start do no harm.
const ORIGINAL_PREFIX: &[u8] = b"original-log/";
/// The value of [`SEED_NAMES_KEY`] that belongs to those copies.
const ORIGINAL_NAMES_KEY: &[u8] = b"node/original_seed_names";

/// Makes the stored log a clone's log, or the original's again, as the settings say. Other data directories keep their log.
pub(super) async fn decide(
    settings: &Settings,
    seeds: &[SocketAddr],
    (store, links): (&Store, &Links),
    stored: &mut Stored,
) -> Result<()> {
    let marker = settings.data_dir().join(FROM_CHECKPOINT_FILE);
    let copies = read(store, ORIGINAL_PREFIX)?;
    let copied =
        Vec::from_iter(copies.iter().map(|(key, value)| (key[ORIGINAL_PREFIX.len()..].to_vec(), value.clone())));
    let original = StoredLog::load(copied.clone())?;
    // The node has started as a part of a clone before, but that clone has not decided any entry.
    let is_reversible = original.metadata.is_some() && position(&original) == position(&stored.log);
    let names = store.meta().get(if is_reversible { ORIGINAL_NAMES_KEY } else { SEED_NAMES_KEY })?.map(Vec::from);
    let checkpoint = if is_reversible { Some(original) } else { marker.exists().then(|| stored.log.clone()) };
    let mut records: Records =
        removals(&copies).chain(is_reversible.then(|| (ORIGINAL_NAMES_KEY.to_vec(), None))).collect();
    if let Some((metadata, log)) = checkpoint.and_then(|log| Some((log.metadata.clone()?, log))) {
        if metadata.cluster_name != settings.cluster_name && settings.cluster_name == Settings::default().cluster_name {
            // The operator has probably forgotten the name, and the cluster's state machine refuses that.
            return Ok(());
        }
        let private = private_addresses::load(store);
        let is_clone = metadata.cluster_name != settings.cluster_name
            || has_moved_away((&metadata, &private), stored.host_id, names.as_deref(), settings, seeds);
        let has_name = stored.log.metadata.as_ref().is_some_and(|now| now.cluster_name == settings.cluster_name);
        let present = read(store, journal::PREFIX)?;
        if !is_clone {
            refuse_twin((&metadata, &private), settings, links, stored).await?;
        }
        if is_clone && is_reversible && has_name {
            // The clone may have the promises of this node.
            records.clear();
        } else {
            let originals = if is_reversible { &copied } else { &present };
            let put = |prefix: &'static [u8]| {
                originals.iter().map(move |(key, value)| ([prefix, key].concat(), Some(value.clone())))
            };
            records.extend(removals(&present).chain(put(b"")));
            if is_clone {
                records.extend(put(ORIGINAL_PREFIX).chain([(ORIGINAL_NAMES_KEY.to_vec(), names)]));
                records.extend(log.into_clone(&settings.cluster_name)?);
                tracing::warn!(
                    "this node starts on a snapshot with another cluster_name or other seeds, so it belongs to a clone: a new \
                     cluster with the original's data. The clone does not inherit snapshot_interval and snapshot_location, and \
                     needs a backup location of its own"
                );
            }
        }
    }
    let names = settings.seed_hosts.join("\n").into_bytes();
    if !records.is_empty() || store.meta().get(SEED_NAMES_KEY)?.as_deref() != Some(&names[..]) {
        records.push((SEED_NAMES_KEY.to_vec(), Some(names)));
        let records = Vec::from_iter(records.iter().map(|(key, value)| (&key[..], value.as_deref())));
        store.meta().put_all(&records, Durability::Sync)?;
        stored.log = identity::load_log(store)?;
    }
    if marker.exists() {
        AuditLog::forget_if_absent(settings, store).context("the audit log")?;
        let removed = fs::remove_file(&marker).and_then(|()| File::open(settings.data_dir())?.sync_all());
        removed.with_context(|| format!("removing {}", marker.display()))?;
    }
    Ok(())
}

fn removals(records: &[(Vec<u8>, Vec<u8>)]) -> impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)> {
    records.iter().map(|(key, _)| (key.clone(), None))
}

fn position(log: &StoredLog) -> Option<LogPosition> {
    log.metadata.as_ref().map(|metadata| metadata.position)
}

fn read(store: &Store, prefix: &[u8]) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let records = store.meta().scan(prefix, None, usize::MAX)?;
    Ok(records.into_iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect())
}

/// Whether a node has a new address, and no seed is a node of the original. `names` are the host names that the original had as
/// seeds, if it has recorded them. Such a name may have another address now, as in Kubernetes.
fn has_moved_away(
    (original, private): (&Metadata, &Pairs),
    host: HostId,
    names: Option<&[u8]>,
    settings: &Settings,
    seeds: &[SocketAddr],
) -> bool {
    let may_have_known_name = match names {
        Some(names) => {
            String::from_utf8_lossy(names).lines().any(|name| settings.seed_hosts.iter().any(|host| host == name))
        }
        None => {
            settings.node_name.is_some() && !settings.seed_hosts.is_empty()
                || seeds.iter().any(|seed| seed.ip().is_unspecified())
        }
    };
    let members = BTreeSet::from_iter(original.admitted().flat_map(|node| addresses_of(node, private)));
    let own = own_addresses(settings);
    !original.node(host).into_iter().flat_map(|node| addresses_of(node, private)).any(|address| own.contains(&address))
        && !may_have_known_name
        && !seeds.iter().any(|seed| members.contains(seed))
}

/// A node's public address, and its private address if it had one.
fn addresses_of(node: &Member, private: &Pairs) -> impl Iterator<Item = SocketAddr> + use<> {
    let (public, port) = (node.listen_address, node.storage_port);
    let private = private.get(&node.host_id).filter(|pair| pair.public == public).map(|pair| pair.private);
    [public].into_iter().chain(private).map(move |address| SocketAddr::new(address, port))
}

fn own_addresses(settings: &Settings) -> Vec<SocketAddr> {
    let addresses = [settings.told_address(), settings.listen_address].into_iter();
    addresses
        .filter(|address| !address.is_unspecified())
        .map(|address| SocketAddr::new(address, settings.storage_port))
        .collect()
}

/// A second node with a running node's identity would take that node's place in the original cluster.
async fn refuse_twin(
    (original, private): (&Metadata, &Pairs),
    settings: &Settings,
    links: &Links,
    stored: &Stored,
) -> Result<()> {
    let own = own_addresses(settings);
    let recorded = original.node(stored.host_id).map(|node| Vec::from_iter(addresses_of(node, private)));
    for address in recorded.into_iter().flatten().filter(|address| !own.contains(address)) {
        if links.has_twin_at(address).await {
            bail!(
                "this data directory is a snapshot of the node at {}, where a node is still running.\nFor a clone, give all its nodes another \
                 cluster_name and their own seeds. For a rollback, stop all nodes of the cluster first",
                address.ip()
            );
        }
    }
    Ok(())
}
