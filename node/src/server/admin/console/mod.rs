//! The web page's console: runs one CQL statement with the permissions of the role that has logged in.

mod advice;
mod editor;
mod names;

use std::sync::Arc;
use std::time::Instant;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use starling_assembly::client::{ClientRequest, ClientResponse, ClientSink, ClientTicket, Parameters, Session};
use starling_cql_advice::describe::briefly;
use starling_cql_lite::lexer::Lexer;
use starling_cql_lite::value::Value as CqlValue;
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel;
use tokio::sync::oneshot;

use crate::server::management::reports::Reports;
use crate::server::platform::refused::Refused;

pub(super) const PATH: &str = "/v1/console";
const SPLIT_PATH: &str = "/v1/console/split";
const COMPLETE_PATH: &str = "/v1/console/complete";
/// The routes that look at a text, and run nothing.
pub(super) const EDITOR_PATHS: [&str; 2] = [SPLIT_PATH, COMPLETE_PATH];
/// A page of a result has this many rows at most.
const ROWS_MAX: u32 = 200;
/// A longer value is cut off.
const VALUE_CHARS_MAX: usize = 2_000;

#[derive(Deserialize)]
struct Input {
    statement: String,
    consistency: String,
    keyspace: Option<String>,
    page_size: Option<u32>,
    /// From the answer with the previous page.
    paging_state: Option<String>,
}

struct Waiting(Mutex<Option<oneshot::Sender<ClientResponse>>>);

impl ClientSink for Waiting {
    fn respond(&self, _: u64, response: ClientResponse) {
        if let Some(waiting) = self.0.lock().take() {
            // The browser may have gone.
            let _ = waiting.send(response);
        }
    }
}

pub(super) fn routes(reports: Arc<Reports>) -> Router {
    Router::new()
        // POST /v1/console: Runs a statement for the [web page](web-page.md). The body is JSON with `statement`,
        //   `consistency` and `keyspace`, and optionally `page_size` and the `paging_state` of the previous answer.
        .route(PATH, post(console))
        // POST /v1/console/split: Splits a script into its statements, for the web page's editor.
        .route(SPLIT_PATH, post(editor::split))
        // POST /v1/console/complete: Lists the completions of a word, for the web page's editor.
        .route(COMPLETE_PATH, post(editor::complete))
        // GET /v1/schema/names: All keyspaces with their tables and columns.
        .route("/v1/schema/names", get(names::list))
        .with_state(reports)
}

/// The body has to be `application/json`, which a browser sends to another site only after a preflight request. The admin API never
/// agrees to that. The Origin header is checked too.
async fn console(
    State(reports): State<Arc<Reports>>,
    Extension(session): Extension<Arc<Session>>,
    headers: HeaderMap,
    Json(input): Json<Input>,
) -> Response {
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let is_own = |origin: &str| origin.split_once("://").map(|(_, host)| host) == text(header::HOST);
    if !text(header::ORIGIN).is_none_or(is_own) {
        return super::refused(&Refused::new(
            StatusCode::FORBIDDEN,
            "statements are accepted only from this node's own page",
        ));
    }
    let began = Instant::now();
    let response = match run(&reports, session, &input).await {
        Ok(response) => response,
        Err(refusal) => return super::refused(&refusal),
    };
    let elapsed_us = began.elapsed().as_micros() as u64;
    let first = Lexer::new(&input.statement).next_token();
    let is_describe =
        ["desc", "describe"].iter().any(|word| input.statement[first.start..first.end].eq_ignore_ascii_case(word));
    match to_json(response, is_describe) {
        Ok(mut answer) => {
            answer["elapsed_us"] = elapsed_us.into();
            Json(answer).into_response()
        }
        Err(message) => {
            let cluster = reports.node.cluster_state();
            // Finding a mistyped keyword parses the statement many times.
            let explain =
                move || advice::explain(&message, &input.statement, input.keyspace.as_deref(), cluster.as_deref());
            let explained = tokio::task::spawn_blocking(explain).await.unwrap_or_default();
            (StatusCode::BAD_REQUEST, Json(explained)).into_response()
        }
    }
}

async fn run(reports: &Reports, session: Arc<Session>, input: &Input) -> Result<ClientResponse, Refused> {
    let wrong = |error: String| Refused::new(StatusCode::BAD_REQUEST, error);
    if !reports.node.is_ready() || reports.native.is_closed() {
        return Err(Refused::new(StatusCode::SERVICE_UNAVAILABLE, "this node serves no clients now"));
    }
    let level = ConsistencyLevel::ALL_LEVELS.into_iter().find(|level| level.name() == input.consistency);
    let level = level.ok_or_else(|| wrong(format!("{} is not a consistency level", input.consistency)))?;
    let (text, keyspace) = (input.statement.clone(), input.keyspace.as_deref().map(Arc::from));
    let page_size = Some(input.page_size.unwrap_or(ROWS_MAX).clamp(1, ROWS_MAX));
    let paging_state = input.paging_state.as_ref().map(|text| BASE64_STANDARD.decode(text)).transpose();
    let paging_state = paging_state.map_err(|_| wrong("paging_state has to be from an earlier answer".to_owned()))?;
    let paging_state = paging_state.map(bytes::Bytes::from);
    let parameters = Parameters { page_size, paging_state, keyspace, ..Parameters::new(level, BoundValues::NONE) };
    let ((sender, response), node) = (oneshot::channel(), reports.node.clone());
    let ticket = ClientTicket { sink: Arc::new(Waiting(Mutex::new(Some(sender)))), request: 0 };
    node.open_account(&session);
    // Planning a large statement takes too long for a thread of the runtime.
    tokio::task::spawn_blocking(move || {
        node.on_client_request(ticket, &session, ClientRequest::Query { text, parameters })
    });
    response.await.map_err(|_| Refused::new(StatusCode::GATEWAY_TIMEOUT, "the outcome is not known"))
}

/// The result, or the message of the error.
fn to_json(response: ClientResponse, is_describe: bool) -> Result<Value, String> {
    let mut warnings = if let ClientResponse::Warned(_, warnings) = &response { warnings.clone() } else { Vec::new() };
    match response.without_warnings() {
        ClientResponse::Error(error) => Err(error.to_string()),
        ClientResponse::SetKeyspace(keyspace) => Ok(json!({ "keyspace": keyspace })),
        ClientResponse::Rows { metadata, page, .. } => {
            warnings.extend(metadata.warnings());
            let columns = metadata.columns();
            let rows = page.rows().map(|row| {
                let cells = columns
                    .iter()
                    .zip(row)
                    .map(|(column, cell)| Some(shown(CqlValue::decode_shown(&column.cql_type, Some(cell.as_ref()?)))));
                cells.collect::<Value>()
            });
            let heads: Value = columns
                .iter()
                .map(|column| json!({ "name": column.name, "type": column.cql_type.to_string() }))
                .collect();
            let (rows, has_more) = (rows.collect::<Value>(), page.paging_state.is_some());
            let mut answer = json!({ "columns": heads, "rows": rows, "has_more": has_more, "warnings": warnings });
            answer["paging_state"] = page.paging_state.as_ref().map(|state| BASE64_STANDARD.encode(state)).into();
            if let Some(place) = columns.iter().position(|column| is_describe && column.name == "create_statement") {
                let texts =
                    page.rows().filter_map(|row| Some(String::from_utf8_lossy(row.get(place)?.as_ref()?).into_owned()));
                answer["described"] = texts.map(|whole| json!({ "brief": briefly(&whole), "whole": whole })).collect();
            }
            Ok(answer)
        }
        _ => Ok(json!({ "warnings": warnings })),
    }
}

fn shown(value: Result<CqlValue, impl ToString>) -> String {
    let text = value.map_or_else(|error| error.to_string(), |value| value.to_display());
    match text.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
