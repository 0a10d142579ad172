//! Groups of address ranges, by which roles can be restricted (`ACCESS FROM CIDRS`).

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::StatusCode;
use serde_json::{Value, json};
use starling_assembly::Node;
use starling_catalog::auth::{AddressRange, Roles};
use starling_cluster::{ChangeRequest, Metadata};
use starling_cql_lite::protocol::error::CqlError;

use super::changes::change;
use crate::server::platform::refused::Refused;

/// All groups with their ranges, as JSON.
pub fn list(node: &Node) -> Value {
    let cluster = node.cluster_state();
    let groups = cluster.iter().flat_map(|cluster| &cluster.metadata.roles.cidr_groups);
    let shown = groups.map(
        |(name, ranges)| json!({ "name": name, "ranges": ranges.iter().map(ToString::to_string).collect::<Vec<_>>() }),
    );
    json!({ "groups": shown.collect::<Vec<_>>() })
}

/// Gives a group these ranges, or drops it if there are none.
///
/// # Errors
/// If a range is none, a role still needs the group, or the change was not made.
pub async fn set(node: Arc<Node>, name: String, ranges: Vec<String>) -> Result<Value, Refused> {
    let wrong = |error: String| Refused::new(StatusCode::BAD_REQUEST, error);
    if name.is_empty() || name.parse::<AddressRange>().is_ok() {
        return Err(wrong("a group needs a name, which is no range itself".into()));
    }
    let ranges: BTreeSet<AddressRange> =
        ranges.iter().map(|range| range.parse()).collect::<Result<_, _>>().map_err(wrong)?;
    let summary = format!("addresses of {name}");
    let shown = name.clone();
    let request = ChangeRequest::roles(&summary, true, move |metadata: &Metadata| {
        let mut roles = Roles::clone(&metadata.roles);
        if !ranges.is_empty() {
            roles.cidr_groups.insert(name.clone(), ranges.clone());
            return Ok(roles);
        }
        if roles.cidr_groups.remove(&name).is_none() {
            return Err(CqlError::invalid(format!("There is no group {name}")));
        }
        match roles.by_name.iter().find(|(_, role)| role.cidrs.contains(&name)) {
            Some((role, _)) => {
                Err(CqlError::invalid(format!("Role {role} may log in from {name} only: alter it first")))
            }
            None => Ok(roles),
        }
    });
    let metadata = change(&node, request).await?;
    Ok(json!({ "name": shown, "position": metadata.position.to_string() }))
}
