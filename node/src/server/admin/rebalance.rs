//! The routes that plan, begin and abort a rebalance.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use serde_json::json;
use starling_cluster::ChangeRequest;
use starling_ring::HostId;

use super::reports::member_cluster_state;
use super::{answer, text, unless_from_web_page};
use crate::server::management::rebalance::WEIGHT_MAX;
use crate::server::management::rebalance::sizes::{SIZES_PATH, own_sizes};
use crate::server::management::reports::Reports;
use crate::server::platform::operations::changes::change;
use crate::server::platform::refused::Refused;

/// The public routes, and the routes for other nodes.
pub(super) fn routes(reports: Arc<Reports>) -> (Router, Router) {
    let public = Router::new()
        // GET /v1/rebalance/plan?weights=UUID:N,UUID:N: Plans a [rebalance](procedures/rebalance.md), optionally with new weights.
        //   `plan` is the plan's id, or null if nothing would change.
        .route("/v1/rebalance/plan", get(plan))
        // POST /v1/rebalance?plan=ID: Begins to carry out a plan that this node has made.
        .route("/v1/rebalance", post(begin))
        // POST /v1/rebalance/abort: Gives the nodes back their former tokens and weights.
        .route("/v1/rebalance/abort", post(abort));
    let internal = Router::new().route(SIZES_PATH, get(sizes));
    (public.with_state(reports.clone()), internal.with_state(reports))
}

fn weights(query: Option<&str>) -> Result<BTreeMap<HostId, u32>, Refused> {
    let parse = |pair: &str| {
        let (host, weight) = pair.split_once(':')?;
        Some((HostId(host.parse().ok()?), weight.parse().ok().filter(|weight| (1..=WEIGHT_MAX).contains(weight))?))
    };
    let parsed = text(query, "weights").unwrap_or_default().split_terminator(',').map(parse).collect::<Option<_>>();
    let error = format!("weights has to list host ids with weights from 1 to {WEIGHT_MAX}, as in UUID:32,UUID:8");
    parsed.ok_or_else(|| Refused::new(StatusCode::BAD_REQUEST, error))
}

async fn plan(State(reports): State<Arc<Reports>>, RawQuery(query): RawQuery) -> Response {
    let Reports { node, world, rebalancer, .. } = &*reports;
    answer::<()>(Ok(async { rebalancer.plan(node, world, &weights(query.as_deref())?).await }.await))
}

async fn begin(State(reports): State<Arc<Reports>>, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let id = text(query.as_deref(), "plan").unwrap_or_default();
    unless_from_web_page(&headers, || Box::pin(async move { reports.rebalancer.begin(&reports.node, &id).await })).await
}

async fn abort(State(reports): State<Arc<Reports>>, headers: HeaderMap) -> Response {
    let aborting = async move {
        let metadata = change(&reports.node, ChangeRequest::abort_rebalance()).await?;
        Ok(json!({ "position": metadata.position.to_string(), "ranges_moving": metadata.all_movements().count() }))
    };
    unless_from_web_page(&headers, || Box::pin(aborting)).await
}

async fn sizes(State(reports): State<Arc<Reports>>, RawQuery(query): RawQuery) -> Response {
    let may_flush = text(query.as_deref(), "flush").is_some_and(|flush| flush == "true");
    let measure = move || {
        let sizes = own_sizes(&*member_cluster_state(&reports)?, &reports.world.store, may_flush);
        sizes.map(|sizes| json!(sizes)).map_err(|error| Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error))
    };
    answer(tokio::task::spawn_blocking(measure).await)
}
