//! The routes for snapshots, restores and verifications.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use serde_json::{Value, json};
use starling_assembly::Node;
use starling_cluster::snapshots::NewSnapshot;

use super::{answer, argument, refused, text, unless_from_web_page};
use crate::server::management::restore::{FORGET_PATH, LEASE_MS, LEASE_PATH, RestoreRequest, Restores, TASK_PATH};
use crate::server::management::snapshots::{self, status};
use crate::server::platform::archive::manifest::is_plain_name;
use crate::server::platform::archive::source::PASSED_ON_PATH;
use crate::server::platform::archive::{on_thread, probe};
use crate::server::platform::key_ring::LEND_PATH;
use crate::server::platform::operations::changes::UNFINISHED_TABLE_PATH;
use crate::server::platform::refused::Refused;
use crate::server::platform::world::World;

/// Time limit for passing a restore on to the node that has begun it.
const RESUME_TIMEOUT: Duration = Duration::from_secs(40);

struct Backups {
    node: Arc<Node>,
    world: Arc<World>,
    restores: Restores,
}

type Shared = State<Arc<Backups>>;

/// Returns the routes for HTTP clients, and the routes that only other nodes may call.
pub(super) fn routes(node: Arc<Node>, world: Arc<World>) -> (Router, Router) {
    let backups = Arc::new(Backups { restores: Restores::new(node.clone(), world.clone()), node, world });
    let public = Router::new()
        // GET /v1/snapshots: The [snapshots](snapshots.md).
        // POST /v1/snapshots?name=N&of=K.T,K&to=L: Takes a snapshot. `of` lists the tables and keyspaces, `to` is the
        //   backup location, and `ttl=7d` lets the snapshot expire. `patience=S` limits the wait for a location that
        //   does not respond (3 to 25 seconds).
        .route("/v1/snapshots", get(list).post(take))
        // GET /v1/snapshots/progress?name=N: How far each node is with a snapshot.
        .route("/v1/snapshots/progress", get(progress))
        // GET /v1/snapshots/check?name=N&keyspace=K: Whether a restore would accept the snapshot. It also takes
        //   `patience`.
        .route("/v1/snapshots/check", get(check))
        // POST /v1/snapshots/verify?folder=F: Verifies a backup, as `verify-snapshot` does. It also takes `name`.
        .route("/v1/snapshots/verify", post(verify))
        // POST /v1/snapshots/drop?name=N: Drops a snapshot.
        .route("/v1/snapshots/drop", post(drop_snapshot))
        // POST /v1/restore/abandon?keyspace=K&table=T: Gives up a restore that has failed.
        .route("/v1/restore/abandon", post(abandon_restore))
        // GET /v1/restore: The progress of this node's last restore.
        // POST /v1/restore?folder=F: Starts a restore from a backup's directory or URL. For a snapshot that the
        //   cluster keeps, give `name=N` instead. `keyspace`, `table`, `into`, `until`, `undo`, `roles=true` and
        //   `force=true` are the flags of `restore`.
        .route("/v1/restore", get(restore_progress).post(restore));
    let internal = Router::new()
        .route("/internal/snapshots", get(own_checkpoints))
        .route(snapshots::PREPARE_PATH, post(prepare))
        .route("/internal/snapshots/file", get(file))
        .route(LEASE_PATH, get(lease))
        .route(LEND_PATH, get(lend_key))
        .route(FORGET_PATH, post(forget_restore))
        .route(UNFINISHED_TABLE_PATH, get(unfinished_table))
        .route(TASK_PATH, get(restore_task))
        .route(PASSED_ON_PATH, get(passed_on_file))
        .route("/internal/restore", get(unfinished_restores).post(resume));
    (public.with_state(backups.clone()), internal.with_state(backups))
}

/// The name of a snapshot, in which nothing has to be escaped.
fn name(query: Option<&str>) -> String {
    argument(query, "name").unwrap_or_default().to_owned()
}

/// How long a request waits for a backup location that does not respond.
fn patience(query: Option<&str>) -> Result<Duration, Refused> {
    let Some(seconds) = argument(query, "patience") else { return Ok(probe::LIMIT_MAX) };
    let seconds =
        seconds.parse().map_err(|_| Refused::new(StatusCode::BAD_REQUEST, "patience must be a number of seconds"))?;
    Ok(Duration::from_secs(seconds).clamp(probe::SILENT_AFTER, probe::LIMIT_MAX))
}

/// The time after which a snapshot is dropped.
fn ttl_ms(query: Option<&str>) -> Result<Option<u64>, Refused> {
    let Some(text) = argument(query, "ttl") else { return Ok(None) };
    let ttl =
        text.parse::<starling_settings::Duration>().ok().filter(|ttl| (1..=36_500 * 86_400_000).contains(&ttl.ms));
    let wrong =
        || Refused::new(StatusCode::BAD_REQUEST, "ttl must be a duration from 1ms to 36500d, such as 12h or 7d");
    Ok(Some(ttl.ok_or_else(wrong)?.ms))
}

fn failed(error: String) -> Refused {
    Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error)
}

/// Hides the credentials in the URLs of a text. Such URLs are refused, but the request is logged first.
fn without_credentials(text: &str) -> String {
    match (text.split_once("://"), text.rsplit_once('@')) {
        (Some((scheme, _)), Some((before, after))) if scheme.len() < before.len() => format!("{scheme}://***@{after}"),
        _ => text.to_owned(),
    }
}

async fn list(State(backups): Shared) -> axum::Json<Value> {
    axum::Json(snapshots::list(backups.node.clone(), backups.world.clone()).await)
}

async fn take(State(backups): Shared, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let (name, to, of) = (name(query.as_deref()), text(query.as_deref(), "to"), text(query.as_deref(), "of"));
    let of = of.iter().flat_map(|of| of.split(',')).filter(|name| !name.is_empty()).map(str::to_owned).collect();
    unless_from_web_page(&headers, || {
        tracing::info!(name, to = to.as_deref().map(without_credentials), ?of, "an operator asks for a snapshot");
        let (node, world) = (backups.node.clone(), backups.world.clone());
        Box::pin(async move {
            let new = NewSnapshot { name, to, of, ttl_ms: ttl_ms(query.as_deref())? };
            snapshots::take_and_seal(node, world, new, patience(query.as_deref())?).await
        })
    })
    .await
}

async fn prepare(State(backups): Shared) -> Response {
    answer::<()>(Ok(snapshots::prepare(backups.world.clone()).await.map(|()| Value::Null).map_err(failed)))
}

async fn progress(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    answer::<()>(Ok(snapshots::progress(backups.node.clone(), backups.world.clone(), name(query.as_deref())).await))
}

async fn check(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    let (node, world, query) = (backups.node.clone(), backups.world.clone(), query.as_deref());
    let checked = async { snapshots::check(node, world, name(query), text(query, "keyspace"), patience(query)?).await };
    answer::<()>(Ok(checked.await))
}

async fn drop_snapshot(State(backups): Shared, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let name = name(query.as_deref());
    unless_from_web_page(&headers, || {
        tracing::info!(name, "an operator asks to drop a snapshot");
        Box::pin(snapshots::drop(backups.node.clone(), name))
    })
    .await
}

async fn restore_progress(State(backups): Shared) -> axum::Json<Value> {
    axum::Json(backups.restores.progress())
}

async fn restore(State(backups): Shared, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let begin = async move {
        let request = restore_request(query.as_deref())?;
        tracing::info!("an operator asks for {}", without_credentials(&format!("{request:?}")));
        let Some(host) = backups.restores.begun_elsewhere(&request).await else {
            return backups.restores.begin(request).await;
        };
        let path = format!("/internal/restore?{}", query.unwrap_or_default());
        backups.world.relay.call(&backups.node, host, &Method::POST, &path, RESUME_TIMEOUT).await?.json()
    };
    unless_from_web_page(&headers, || Box::pin(begin)).await
}

async fn abandon_restore(State(backups): Shared, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let [keyspace, table] = ["keyspace", "table"].map(|name| text(query.as_deref(), name).unwrap_or_default());
    let abandon = async move {
        tracing::info!(keyspace, table, "an operator asks to abandon a restore");
        backups.restores.abandon(&keyspace, &table).await
    };
    unless_from_web_page(&headers, || Box::pin(abandon)).await
}

async fn forget_restore(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    let restore = argument(query.as_deref(), "restore").and_then(|text| text.parse().ok()).unwrap_or_default();
    answer::<()>(Ok(backups.restores.forget(restore).await.map(|()| Value::Null)))
}

async fn unfinished_table(State(backups): Shared) -> Response {
    answer::<()>(Ok(Ok(backups.node.unfinished_table().into())))
}

async fn resume(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    answer::<()>(Ok(async { backups.restores.begin(restore_request(query.as_deref())?).await }.await))
}

async fn verify(State(backups): Shared, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let begin = async move { backups.restores.verify(restore_request(query.as_deref())?) };
    unless_from_web_page(&headers, || Box::pin(begin)).await
}

fn restore_request(query: Option<&str>) -> Result<RestoreRequest, Refused> {
    let (folder, snapshot) = (text(query, "folder"), text(query, "name"));
    if folder.is_some() == snapshot.is_some() {
        let error =
            "give either folder, the snapshot's directory on this node or its URL, or name, the snapshot's name";
        return Err(Refused::new(StatusCode::BAD_REQUEST, error));
    }
    let wrong = |error: String| Refused::new(StatusCode::BAD_REQUEST, error);
    let undo = text(query, "undo");
    let has_others = ["until", "into", "changes_folder", "changes_name"].iter().any(|name| text(query, name).is_some())
        || argument(query, "roles") == Some("true");
    let undo = undo.iter().flat_map(|stamps| stamps.split(',')).map(str::parse).collect::<Result<BTreeSet<u64>, _>>();
    let undo = undo.ok().filter(|stamps| stamps.is_empty() || !has_others && text(query, "table").is_some());
    let undo = undo.ok_or_else(|| {
        wrong("undo needs stamps and one table, and excludes until, into, roles and changes-from".into())
    })?;
    let until = text(query, "until").or(undo.first().map(u64::to_string));
    let until = until.map(|until| until.parse()).transpose().map_err(wrong)?;
    let changes_from = match (text(query, "changes_folder"), text(query, "changes_name")) {
        (None, None) => None,
        _ if until.is_none() => return Err(wrong("a backup with changes needs the argument until".into())),
        (folder, name) => Some((folder.unwrap_or_default().into(), name)),
    };
    Ok(RestoreRequest {
        until,
        undo,
        changes_from,
        folder: folder.unwrap_or_default().into(),
        snapshot,
        keyspace: text(query, "keyspace"),
        table: text(query, "table"),
        into: text(query, "into"),
        is_forced: argument(query, "force") == Some("true"),
        has_roles: argument(query, "roles") == Some("true"),
    })
}

async fn unfinished_restores(State(backups): Shared) -> Response {
    answer::<()>(Ok(backups.restores.unfinished().await.map(|keys| json!({ "unfinished": keys })).map_err(failed)))
}

async fn own_checkpoints(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    let checkpoints = status::of_this_node(&backups.node, &backups.world, text(query.as_deref(), "name")).await;
    answer::<()>(Ok(checkpoints.map(|checkpoints| json!(checkpoints)).map_err(failed)))
}

/// Responds with the size of a file in this node's checkpoint or, given `start` and `end`, with the first of those bytes.
async fn file(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    let (snapshot, file) = (name(query.as_deref()), text(query.as_deref(), "file").unwrap_or_default());
    if let Err(refusal) = snapshots::find(&backups.node, &snapshot) {
        return refused(&refusal);
    }
    if !is_plain_name(&file) {
        return refused(&Refused::new(StatusCode::BAD_REQUEST, "file has to be a plain file name"));
    }
    let (source, own) = (backups.world.snapshot_source(&backups.node, &snapshot), backups.node.host_id().to_string());
    let response = match byte_range(query.as_deref()) {
        Some(range) => source.read(&own, &file, range).await.map(IntoResponse::into_response),
        None => source.size(&own, &file).await.map(|bytes| axum::Json(json!({ "bytes": bytes })).into_response()),
    };
    response.unwrap_or_else(|error| refused(&failed(error)))
}

/// Like [`file`], for the backup that this node is restoring.
async fn passed_on_file(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    let [attempt, checkpoint, file] =
        ["attempt", "checkpoint", "file"].map(|name| text(query.as_deref(), name).unwrap_or_default());
    let served = backups
        .restores
        .workers
        .serve(attempt.parse().unwrap_or(0), &checkpoint, &file, byte_range(query.as_deref()))
        .await;
    served.map_or_else(|error| refused(&failed(error)), IntoResponse::into_response)
}

fn byte_range(query: Option<&str>) -> Option<Range<u64>> {
    Some(argument(query, "start")?.parse().ok()?..argument(query, "end")?.parse().ok()?)
}

async fn restore_task(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    answer::<()>(Ok(backups
        .restores
        .workers
        .answer(&text(query.as_deref(), "call").unwrap_or_default())
        .await
        .map_err(failed)))
}

async fn lend_key(State(backups): Shared, RawQuery(query): RawQuery) -> Response {
    let (key_ring, id) = (backups.world.key_ring.clone(), text(query.as_deref(), "id").unwrap_or_default());
    answer::<()>(Ok(on_thread(move || json!({ "key": key_ring.lend(&id) })).await.map_err(failed)))
}

async fn lease(State(backups): Shared, RawQuery(query): RawQuery) {
    backups.node.lease_snapshot(&name(query.as_deref()), LEASE_MS);
}

#[test]
fn a_logged_location_has_no_credentials() {
    assert_eq!(without_credentials("s3://key:se/cr@t@bucket/path"), "s3://***@bucket/path");
    assert_eq!(without_credentials("/backups/a@b"), "/backups/a@b");
}
