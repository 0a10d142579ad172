//! The admin API's operations on cluster-wide snapshots: list, take and drop.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use serde_json::{Value, json};
use starling_assembly::{CheckpointProgress, Node, NodeStatus};
use starling_cluster::ChangeRequest;
use starling_cluster::snapshots::{NewSnapshot, check_location, place_of};
use starling_ring::HostId;

use super::archive::{Archive, Uploads};
use super::changes::{Refused, change};
use super::metrics::moment;

/// Maximum time to wait until all live members have their checkpoints. Also the timeout for checking a backup location.
const CHECKPOINTS_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between checks whether all live members have their checkpoints.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Lists the existing snapshots, and the error of this node's last failed upload.
pub fn list(node: &Node, uploads: &Uploads) -> Value {
    let view = node.view();
    let address = |host: HostId| {
        let member = view.as_ref().and_then(|view| view.metadata.node(host));
        member.map_or_else(|| host.to_string(), |member| member.listen_address.to_string())
    };
    let snapshots = view.iter().flat_map(|view| &view.metadata.snapshots);
    let snapshots = snapshots.map(|snapshot| {
        json!({
            "name": snapshot.name,
            "position": snapshot.position.to_string(),
            "at": moment(snapshot.at_ms),
            "to": snapshot.to,
            "of": snapshot.of,
            "stored": snapshot.stored.iter().map(|host| address(*host)).collect::<Vec<_>>(),
        })
    });
    json!({ "snapshots": snapshots.collect::<Vec<_>>(), "upload_error": *uploads.error.lock() })
}

/// Takes a snapshot. When this returns, every live member has its checkpoint. If the request
/// has a backup location (`to`), the members upload their checkpoints afterwards.
///
/// # Errors
/// If the snapshot cannot be created, or a live member does not take its checkpoint in time.
pub async fn take(node: Arc<Node>, new: NewSnapshot) -> Result<Value, Refused> {
    let name = new.name.clone();
    if let Some(to) = &new.to {
        check_location(to).map_err(|error| Refused::new(StatusCode::BAD_REQUEST, error))?;
        check_unused(&place_of(to, &name)).await.map_err(|error| Refused::new(StatusCode::CONFLICT, error))?;
    }
    let metadata = change(&node, ChangeRequest::take_snapshot(new)).await?;
    let at = metadata.snapshots.iter().find(|snapshot| snapshot.name == name).map(|snapshot| snapshot.position);
    let Some(position) = at else {
        return Err(Refused::new(
            StatusCode::CONFLICT,
            format!("the snapshot {name} was dropped right after it was taken"),
        ));
    };
    let until = Instant::now() + CHECKPOINTS_TIMEOUT;
    loop {
        let dropped = || Refused::new(StatusCode::CONFLICT, format!("the snapshot {name} was dropped meanwhile"));
        let CheckpointProgress { taken: kept, missing: lacking } =
            node.log.checkpoint_progress(position).ok_or_else(dropped)?;
        let addresses = |nodes: &[NodeStatus]| nodes.iter().map(|node| node.address.to_string()).collect::<Vec<_>>();
        if !lacking.iter().any(|node| node.alive) {
            return Ok(json!({
                "name": name,
                "position": position.to_string(),
                "nodes": addresses(&kept),
                "missing": addresses(&lacking),
            }));
        }
        if Instant::now() >= until {
            let error = format!(
                "no checkpoint for the snapshot {name} was taken by {}: check the log there, then drop the snapshot \
                 and take a new one",
                addresses(&lacking).join(", ")
            );
            return Err(Refused::new(StatusCode::GATEWAY_TIMEOUT, error));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Checks that this node can reach a snapshot's URL or path, and that it holds no files.
async fn check_unused(place: &str) -> Result<(), String> {
    let is_empty = async { Archive::open(place)?.is_empty().await };
    let looked = tokio::time::timeout(CHECKPOINTS_TIMEOUT, is_empty).await;
    let is_empty = looked.unwrap_or_else(|_| Err("timed out".into()));
    match is_empty.map_err(|error| format!("{place} cannot be reached: {error}"))? {
        true => Ok(()),
        false => Err(format!("{place} already exists: choose another snapshot name")),
    }
}

/// Drops a snapshot. Each node deletes its checkpoint soon afterwards. Uploaded backups are not deleted.
///
/// # Errors
/// If there is no such snapshot, or it is unknown whether the change was committed.
pub async fn drop(node: Arc<Node>, name: String) -> Result<Value, Refused> {
    let metadata = change(&node, ChangeRequest::drop_snapshot(name.clone())).await?;
    Ok(json!({ "name": name, "position": metadata.position.to_string() }))
}
