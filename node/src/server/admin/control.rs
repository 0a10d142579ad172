//! The routes that change how this node runs: flushes, compactions and the log level.

use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use serde_json::{Value, json};
use starling_ring::Token;

use super::reports::{member_cluster_state, named_tables};
use super::{answer, from_web_page, refused, text};
use crate::server::machine::process::logging;
use crate::server::management::reports::Reports;
use crate::server::platform::operations::{Outcome, Report};
use crate::server::platform::refused::Refused;

pub(super) fn routes(reports: Arc<Reports>) -> Router {
    Router::new()
        // POST /v1/flush: Writes the memtables to disk.
        .route("/v1/flush", post(|state, query, headers| change(state, query, headers, flush)))
        // POST /v1/compact?keyspace=K&table=T: Starts a compaction.
        .route("/v1/compact", post(|state, query, headers| change(state, query, headers, compact)))
        // GET /v1/logging: The log levels.
        // POST /v1/logging?target=MODULE&level=L: Sets a log level.
        .route(
            "/v1/logging",
            get(log_filter).post(|state, query, headers| change(state, query, headers, set_log_level)),
        )
        .with_state(reports.clone())
        .merge(super::settings::routes(reports.node.clone()))
}

type Change = fn(&Reports, Option<&str>) -> Result<Value, Refused>;

async fn change(
    State(reports): State<Arc<Reports>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    act: Change,
) -> Response {
    match from_web_page(&headers) {
        Some(refusal) => refused(&refusal),
        None => answer(tokio::task::spawn_blocking(move || act(&reports, query.as_deref())).await),
    }
}

fn failed(error: impl ToString) -> Refused {
    Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

/// All tables share their memtables, so the arguments are only checked.
fn flush(reports: &Reports, query: Option<&str>) -> Result<Value, Refused> {
    named_tables(&*member_cluster_state(reports)?, query)?;
    reports.world.store.flush().map_err(failed)?;
    Ok(json!({ "flushed": true }))
}

/// Queues the tables for the compactions that reclaim space, which take care not to fill the disk.
fn compact(reports: &Reports, query: Option<&str>) -> Result<Value, Refused> {
    let (tables, store) = (named_tables(&*member_cluster_state(reports)?, query)?, reports.world.store.clone());
    store.flush().map_err(failed)?;
    tables
        .iter()
        .try_for_each(|table| store.reclaimer().reclaim_space(table.table, Token::MIN, Token::MAX))
        .map_err(failed)?;
    let compacted = Vec::from_iter(tables.iter().map(|table| table.table));
    let operation = reports.world.operations.begin(reports.node.host_id(), "compaction", move |_| {
        let ranges = store.reclaimer().backlog().ranges;
        let check = || compacted.iter().try_for_each(|table| store.reclaimer().check_reclaimed(*table));
        let outcome = match (ranges == 0).then(check) {
            None => Outcome::Running,
            Some(Ok(())) => Outcome::Done,
            Some(Err(error)) => Outcome::Failed(error.to_string()),
        };
        Report { outcome, progress: json!({ "ranges_left": ranges }) }
    });
    Ok(json!({ "operation": operation.to_string(), "tables": tables.len() }))
}

async fn log_filter() -> axum::Json<Value> {
    axum::Json(json!({ "filter": logging::filter() }))
}

/// Without a `level`, the filter is again that of the node's start.
fn set_log_level(_: &Reports, query: Option<&str>) -> Result<Value, Refused> {
    let changed = logging::set_level(text(query, "target").as_deref(), text(query, "level").as_deref());
    changed.map_err(|error| Refused::new(StatusCode::BAD_REQUEST, error))?;
    Ok(json!({ "filter": logging::filter() }))
}
