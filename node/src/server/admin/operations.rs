//! The routes that report on long operations, and that finish the deletion of moved ranges.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use serde_json::json;
use starling_assembly::Node;

use super::{answer, from_web_page, refused};
use crate::server::platform::refused::Refused;
use crate::server::platform::world::World;

/// How often a cleanup begins again because the epoch log has a new entry, and the pause before it does.
const CLEANUP_ATTEMPTS: usize = 50;
const CLEANUP_PAUSE: Duration = Duration::from_millis(100);

pub(super) fn routes(node: Arc<Node>, world: Arc<World>) -> Router {
    Router::new()
        // GET /v1/operations/{id}: The state of a [long operation](admin.md#long-operations). `state` is `running`,
        //   `done` or `failed`, and `progress` says how far it is. `stalled` says why a running operation cannot
        //   continue, and `error` why it has failed.
        .route("/v1/operations/{id}", get(report))
        // POST /v1/cleanup: Deletes at once the data of the ranges that this node has handed over.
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
    let delete = move || {
        for _ in 0..CLEANUP_ATTEMPTS {
            match node.drop_moved_data() {
                Ok(true) => return Ok(json!({ "cleaned": true })),
                Ok(false) => std::thread::sleep(CLEANUP_PAUSE),
                Err(error) => return Err(Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
            }
        }
        let reason = "membership or schema keeps changing, so some data is left: repeat the command later";
        Err(Refused::new(StatusCode::CONFLICT, reason.to_owned()))
    };
    answer(tokio::task::spawn_blocking(delete).await)
}
