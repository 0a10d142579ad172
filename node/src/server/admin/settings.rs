//! The routes that show and change settings, of this node or of the whole cluster.

use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{MethodRouter, get, post};
use serde_json::{Value, json};
use starling_assembly::Node;
use starling_cluster::ChangeRequest;
use starling_cluster::snapshots::check_location;
use starling_settings::Configuration;

use super::{text, unless_from_web_page};
use crate::server::platform::operations::changes::change_without_all;
use crate::server::platform::refused::Refused;

pub(super) fn routes(node: Arc<Node>) -> Router {
    Router::new()
        // GET /v1/settings: The values of the [settings](settings.md) that can be changed while the node runs.
        // POST /v1/settings?name=N&value=V: Changes a setting on this node, until it restarts.
        .route(
            "/v1/settings",
            changing(Scope::Node, true).get(|State(node): State<Arc<Node>>| async move { axum::Json(values(&node)) }),
        )
        // POST /v1/settings/reset?name=N: Undoes the change of a setting on this node.
        .route("/v1/settings/reset", changing(Scope::Node, false))
        // POST /v1/settings/cluster?name=N&value=V: Changes a setting on all nodes.
        .route("/v1/settings/cluster", changing(Scope::Cluster, true))
        // POST /v1/settings/cluster/reset?name=N: Removes the cluster's value of a setting.
        .route("/v1/settings/cluster/reset", changing(Scope::Cluster, false))
        // GET /v1/settings/sources: The source of each value, and the violations of [guardrails](guardrails.md).
        .route("/v1/settings/sources", get(sources))
        // GET /v1/settings/descriptions: What each setting does.
        .route("/v1/settings/descriptions", get(descriptions))
        .with_state(node)
}

#[derive(Clone, Copy)]
enum Scope {
    Node,
    Cluster,
}

fn changing(scope: Scope, has_value: bool) -> MethodRouter<Arc<Node>> {
    post(move |State(node): State<Arc<Node>>, RawQuery(query): RawQuery, headers: HeaderMap| async move {
        unless_from_web_page(&headers, || Box::pin(change(node, query, scope, has_value))).await
    })
}

fn wrong(error: impl std::fmt::Display) -> Refused {
    Refused::new(StatusCode::BAD_REQUEST, format!("{error:#}"))
}

async fn change(node: Arc<Node>, query: Option<String>, scope: Scope, has_value: bool) -> Result<Value, Refused> {
    let required =
        |argument| text(query.as_deref(), argument).ok_or_else(|| wrong(format!("the argument {argument} is missing")));
    let (name, value) = (required("name")?, has_value.then(|| required("value")).transpose()?);
    // A later release may have stored a setting that this node does not know.
    let is_removal =
        !has_value && node.cluster_state().is_some_and(|cluster| cluster.metadata.settings().contains_key(&name));
    let value = if is_removal { None } else { Configuration::check(&name, value.as_deref()).map_err(wrong)? };
    if let Scope::Node = scope {
        node.change_configuration(|configuration| configuration.set_on_node(&name, value.as_deref())).map_err(wrong)?;
        match value {
            Some(value) => tracing::info!("{name} is {value} until the node restarts"),
            None => tracing::info!("this node's own change of {name} is reset"),
        }
        return Ok(values(&node));
    }
    if let Some(location) = value.as_deref().filter(|value| name == "snapshot_location" && *value != "null") {
        check_location(location).map_err(wrong)?;
    }
    let unconfirmed = change_without_all(&node, ChangeRequest::setting(name.clone(), value.clone())).await?;
    Ok(json!({ "name": name, "value": value, "unconfirmed": unconfirmed }))
}

fn values(node: &Node) -> Value {
    node.configuration().changeable().into_iter().map(|(name, value, _)| (name, value)).collect()
}

/// By name: what each setting does. Guardrails are not listed.
async fn descriptions() -> axum::Json<Value> {
    axum::Json(Configuration::declared().into_iter().map(|setting| (setting.key, setting.description)).collect())
}

async fn sources(State(node): State<Arc<Node>>) -> axum::Json<Value> {
    let configuration = node.configuration();
    let rows = configuration
        .changeable()
        .into_iter()
        .map(|(name, value, source)| json!({ "name": name, "value": value, "source": source }));
    let violations = node.guardrail_violations().into_iter();
    let violations = violations
        .map(|(guardrail, outcome, count)| json!({ "guardrail": guardrail, "outcome": outcome, "count": count }));
    axum::Json(json!({
        "rows": Vec::from_iter(rows),
        "violations": Vec::from_iter(violations),
        "warning": configuration.guardrails().enforcement_warning(),
    }))
}
