//! The routes that report on long operations, and that finish the deletion of moved ranges.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use serde_json::json;
use starling_assembly::Node;

use super::{answer, from_web_page, refused};
use crate::server::changes::Refused;
use crate::server::world::World;

pub(super) fn routes(node: Arc<Node>, world: Arc<World>) -> Router {
    Router::new()
        .route("/v1/operations/{id}", get(report))
        .route("/v1/cleanup", post(cleanup))
        .with_state((node, world))
}

async fn report(State((node, world)): State<(Arc<Node>, Arc<World>)>, Path(id): Path<String>) -> Response {
    let report = match id.parse() {
        Ok(id) => world.operations.report(&node, &world.relay, id).await,
        Err(error) => Err(Refused::new(StatusCode::BAD_REQUEST, error)),
    };
    answer::<()>(Ok(report))
}

/// Deletes the data of the ranges that this node is no longer a replica of.
async fn cleanup(State((node, _)): State<(Arc<Node>, Arc<World>)>, headers: HeaderMap) -> Response {
    if let Some(refusal) = from_web_page(&headers) {
        return refused(&refusal);
    }
    let delete = move || match node.drop_moved_data() {
        Ok(()) => Ok(json!({ "cleaned": true })),
        Err(error) => Err(Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    };
    answer(tokio::task::spawn_blocking(delete).await)
}
