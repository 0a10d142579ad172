//! `/v1/cluster/PATH` asks every member for `/v1/PATH`. A member that does not answer is listed with the reason, and does not fail
//! the request.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, RawQuery, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::get;
use serde_json::{Value, json};
use starling_assembly::NodeStatus;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::{answer, argument};
use crate::server::management::reports::Reports;
use crate::server::platform::refused::Refused;
use crate::server::platform::relay;

/// How long a member may take to answer, and to measure its tables first.
const TIMEOUT: Duration = Duration::from_millis(1_500);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of members that all such requests together ask at a time. It leaves room for the other calls between nodes.
const CALLS_MAX: usize = relay::CALLS_MAX / 2;
/// What can be asked besides the reports. None of it calls other nodes in turn.
const PATHS: [&str; 9] =
    ["info", "health", "events", "hints", "repair", "resources", "restore", "settings/sources", "transfers"];

struct Gatherer {
    reports: Arc<Reports>,
    /// The routes by which this node answers for itself.
    own: Router,
    calls: Semaphore,
}

pub(super) fn routes(reports: Arc<Reports>, own: Router) -> Router {
    let gatherer = Gatherer { reports, own, calls: Semaphore::new(CALLS_MAX) };
    // GET /v1/cluster/{*path}: Asks every node, and lists each node's `answer` or `error`. The path is
    //   `reports/NAME`, `info`, `health`, `events`, `hints`, `repair`, `resources`, `restore`, `settings/sources` or `transfers`.
    Router::new().route("/v1/cluster/{*path}", get(gather)).with_state(Arc::new(gatherer))
}

async fn gather(
    State(gatherer): State<Arc<Gatherer>>,
    Path(path): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    let is_report = path
        .strip_prefix("reports/")
        .is_some_and(|name| name.chars().all(|letter| letter.is_ascii_lowercase() || letter == '_'));
    if !is_report && !PATHS.contains(&path.as_str()) {
        return super::refused(&Refused::new(StatusCode::NOT_FOUND, format!("{path} cannot be asked of all members")));
    }
    let timeout = if argument(query.as_deref(), "refresh") == Some("true") { REFRESH_TIMEOUT } else { TIMEOUT };
    let path = format!("/v1/{path}?{}", query.unwrap_or_default());
    let members = gatherer.reports.node.epoch_log.status().map(|log| log.nodes).unwrap_or_default();
    let mut asking = JoinSet::new();
    for member in members.into_iter().filter(|member| member.standing.is_admitted()) {
        asking.spawn(gatherer.clone().ask(member, path.clone(), timeout));
    }
    let mut nodes = asking.join_all().await;
    nodes.sort_by_key(|(member, _)| member.address);
    let nodes = nodes.into_iter().map(|(member, answer)| {
        let (host_id, address) = (member.host_id.to_string(), member.address.to_string());
        match answer {
            Ok(answer) => json!({ "host_id": host_id, "address": address, "answer": answer }),
            Err(refusal) => json!({ "host_id": host_id, "address": address, "error": refusal.error }),
        }
    });
    answer::<()>(Ok(Ok(json!({ "nodes": nodes.collect::<Value>() }))))
}

impl Gatherer {
    async fn ask(
        self: Arc<Self>,
        member: NodeStatus,
        path: String,
        timeout: Duration,
    ) -> (NodeStatus, Result<Value, Refused>) {
        let Reports { node, world, .. } = &*self.reports;
        let reply = if member.host_id == node.host_id() {
            Ok(relay::call_own(self.own.clone(), &path).await)
        } else if member.alive {
            let _place = self.calls.acquire().await;
            let reply = world.relay.call(node, member.host_id, &Method::GET, &path, timeout).await;
            reply.map_err(|refusal| {
                if refusal.status == StatusCode::GATEWAY_TIMEOUT {
                    Refused::new(refusal.status, "it did not answer in time")
                } else {
                    refusal
                }
            })
        } else {
            Err(Refused::new(StatusCode::BAD_GATEWAY, "it is down"))
        };
        (member, reply.and_then(|reply| reply.json()))
    }
}
