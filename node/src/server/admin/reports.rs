//! The routes that show the [reports](crate::server::management::reports), and other facts about this node.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use serde_json::{Map, Value, json};
use starling_assembly::ClusterState;
use starling_catalog::schema::Table;
use starling_catalog::schema::create_statement::{create_index, create_table, create_view};
use starling_cql_advice::describe::briefly;
use starling_cql_advice::quoted;
use starling_query::plan::partition_key_of;
use starling_query::system::{Fact, PARTITIONER, RELEASE_VERSION, SNITCH};
use starling_ring::Token;

use super::{answer, argument, text};
use crate::server::machine::process::clock;
use crate::server::management::reports::Reports;
use crate::server::platform::refused::Refused;

pub(super) fn routes(reports: Arc<Reports>) -> Router {
    Router::new()
        // GET /v1/reports/{name}?refresh=true&last=N: This node's rows of a [report](diagnosis.md) in `system_views`.
        //   `refresh=true` measures the tables first, and `refresh=small` only the small tables. `last` returns only
        //   the last N rows.
        .route("/v1/reports/{name}", get(report))
        // GET /v1/info: This node's identity, uptime, load and memory.
        .route("/v1/info", get(info))
        // GET /v1/health: The problems that this node sees. The field `manual` of each has the path of the page that
        //   helps.
        .route("/v1/health", get(health))
        // GET /v1/events: When the latest problems began and ended.
        .route("/v1/events", get(events))
        // GET /v1/schema?keyspace=K&table=T: A table's schema.
        .route("/v1/schema", get(schema))
        // GET /v1/endpoints?keyspace=K&table=T&key=KEY: The replicas of a partition.
        .route("/v1/endpoints", get(endpoints))
        // GET /v1/ownership?keyspace=K: Each node's share of a keyspace.
        .route("/v1/ownership", get(ownership))
        // GET /v1/ownership/keyspaces: Each node's share of every keyspace.
        .route("/v1/ownership/keyspaces", get(ownership_of_keyspaces))
        // GET /v1/resources: The CPU time, memory and disk space that this node has used in the last hour, and its
        //   round trips to other nodes.
        .route("/v1/resources", get(resources))
        .with_state(reports)
}

fn to_json(fact: Fact) -> Value {
    match fact {
        Fact::Null => Value::Null,
        Fact::Text(text) => text.into(),
        Fact::Count(count) => count.into(),
        Fact::Number(number) => number.into(),
        Fact::Flag(flag) => flag.into(),
        Fact::Time(ms) => ms.into(),
        Fact::Address(address) => address.to_string().into(),
        Fact::Id(id) => id.to_string().into(),
        Fact::Pairs(pairs) => pairs.into_iter().collect(),
    }
}

/// With `refresh=true`, the tables are measured first, and with `refresh=small` only the small ones. With `last=N`,
/// only the last rows are sent.
async fn report(State(reports): State<Arc<Reports>>, Path(name): Path<String>, RawQuery(query): RawQuery) -> Response {
    let build = move || {
        match argument(query.as_deref(), "refresh") {
            Some("true") => reports.survey.refresh(&reports.node, &reports.world.store),
            Some("small") => reports.survey.refresh_small(&reports.node, &reports.world.store),
            _ => {}
        }
        let rows = reports
            .rows(&name)
            .ok_or_else(|| Refused::new(StatusCode::NOT_FOUND, format!("there is no report {name}")))?;
        let last = argument(query.as_deref(), "last").and_then(|count| count.parse().ok()).unwrap_or(rows.len());
        let skipped = rows.len().saturating_sub(last);
        let rows = rows
            .into_iter()
            .skip(skipped)
            .map(|row| row.into_iter().map(|(name, fact)| (name, to_json(fact))).collect::<Value>());
        Ok(json!({ "now": clock::wall_us() / 1_000, "rows": rows.collect::<Value>() }))
    };
    answer(tokio::task::spawn_blocking(build).await)
}

async fn info(State(reports): State<Arc<Reports>>) -> Response {
    let build = move || {
        let Reports { node, world, native, .. } = &*reports;
        let (settings, size, cluster) = (node.settings(), world.store.size(), node.cluster_state());
        let engine = world.store.engine().stats().unwrap_or_default();
        let member = cluster.as_ref().and_then(|cluster| cluster.topology().member(cluster.local_index));
        Ok(json!({
            "host_id": node.host_id().to_string(),
            "version": env!("CARGO_PKG_VERSION"),
            "release_version": RELEASE_VERSION,
            "cluster_name": settings.cluster_name,
            "datacenter": member.map(|member| &member.datacenter),
            "rack": member.map(|member| &member.rack),
            "snitch": SNITCH,
            "partitioner": PARTITIONER,
            "schema_version": cluster.as_ref().map(|cluster| cluster.schema_version().to_string()),
            "serves_clients": native.serves_clients(),
            "needs_login": native.needs_login(),
            "uptime_seconds": world.started.elapsed().as_secs(),
            "load_bytes": size.disk_bytes + size.unflushed_bytes,
            "disk_free_bytes": world.disk.free_bytes(),
            "memtable_bytes": engine.memtable_bytes,
            "block_cache_bytes": engine.block_cache_bytes,
            "block_cache_limit_bytes": engine.block_cache_limit_bytes,
            "row_cache_bytes": engine.row_cache_bytes,
            "row_cache_limit_bytes": engine.row_cache_limit_bytes,
        }))
    };
    answer(tokio::task::spawn_blocking(build).await)
}

async fn resources(State(reports): State<Arc<Reports>>) -> Response {
    answer(tokio::task::spawn_blocking(move || Ok(reports.resources.report(&reports))).await)
}

async fn health(State(reports): State<Arc<Reports>>) -> Response {
    answer(tokio::task::spawn_blocking(move || Ok(json!({ "problems": reports.health.check(&reports) }))).await)
}

async fn events(State(reports): State<Arc<Reports>>) -> Response {
    let build = move || Ok(json!({ "now": clock::wall_us() / 1_000, "rows": reports.health.events() }));
    answer(tokio::task::spawn_blocking(build).await)
}

/// The statements that create one view, or one table and its indexes; what is derived from the table; and the keyspace's replication.
async fn schema(State(reports): State<Arc<Reports>>, RawQuery(query): RawQuery) -> Response {
    let find = || {
        let cluster = member_cluster_state(&reports)?;
        let [table] = &named_tables(&cluster, query.as_deref())?[..] else {
            return Err(Refused::new(StatusCode::BAD_REQUEST, "give keyspace and table"));
        };
        let indexes = table.indexes.iter().map(|index| create_index(table, index));
        let definition =
            table.as_view().map_or_else(|| create_table(table, false), |(base, view)| create_view(base, view, false));
        let statements: Vec<String> = [briefly(&definition)].into_iter().chain(indexes).collect();
        let keyspace = cluster.metadata.schema.keyspaces.get(&table.keyspace);
        Ok(json!({
            "cql": format!("{}.{}", quoted(&table.keyspace), quoted(&table.name)),
            "statements": statements,
            "replication": keyspace.map(|found| found.replication.options()),
            "base_table": table.as_view().map(|(base, _)| &base.name),
            "views": table.view_tables().map(|view| view.name).collect::<Value>(),
            "cdc": table.stream.is_some(),
        }))
    };
    answer::<()>(Ok(find()))
}

pub(super) fn member_cluster_state(reports: &Reports) -> Result<Arc<ClusterState>, Refused> {
    reports
        .node
        .cluster_state()
        .ok_or_else(|| Refused::new(StatusCode::SERVICE_UNAVAILABLE, "this node belongs to no cluster yet"))
}

/// The tables that the arguments `keyspace` and `table` name. Without them, all tables.
pub(super) fn named_tables(cluster: &ClusterState, query: Option<&str>) -> Result<Vec<Arc<Table>>, Refused> {
    let (keyspace, name) = (text(query, "keyspace"), text(query, "table"));
    let missing = |what: String| Refused::new(StatusCode::NOT_FOUND, format!("there is no {what}"));
    if let Some(keyspace) =
        keyspace.as_ref().filter(|keyspace| !cluster.metadata.schema.keyspaces.contains_key(*keyspace))
    {
        return Err(missing(format!("keyspace {keyspace}")));
    }
    let is_named = |table: &&Arc<Table>| {
        keyspace.iter().all(|given| *given == table.keyspace) && name.iter().all(|given| *given == table.name)
    };
    let tables: Vec<Arc<Table>> = cluster.tables_and_views().filter(is_named).cloned().collect();
    name.filter(|_| tables.is_empty()).map_or(Ok(tables), |name| Err(missing(format!("table {name}"))))
}

/// The replicas of a partition key.
async fn endpoints(State(reports): State<Arc<Reports>>, RawQuery(query): RawQuery) -> Response {
    let find = || {
        let (cluster, query) = (member_cluster_state(&reports)?, query.as_deref());
        let wrong = |error: String| Refused::new(StatusCode::BAD_REQUEST, error);
        let (tables, key) = (named_tables(&cluster, query)?, text(query, "key"));
        let ([table], Some(key)) = (&tables[..], key) else { return Err(wrong("give keyspace, table and key".into())) };
        let token = Token::from_key(&partition_key_of(table, &key).map_err(|error| wrong(error.to_string()))?);
        let replicas = cluster.placement(&table.keyspace).map_or(&[][..], |placement| placement.replicas(token));
        let addresses =
            replicas.iter().filter_map(|index| Some(cluster.topology().member(*index)?.listen_address.to_string()));
        Ok(json!({ "token": token.to_string(), "endpoints": addresses.collect::<Value>() }))
    };
    answer::<()>(Ok(find()))
}

/// By host id: the share of a keyspace's data that the member stores. `None` if there is no such keyspace.
fn shares(cluster: &ClusterState, keyspace: &str) -> Option<Map<String, Value>> {
    let members = cluster.topology().members();
    let mut shares = vec![0.0; members.len()];
    for (start, end, replicas) in cluster.placement(keyspace)?.ranges() {
        replicas
            .iter()
            .for_each(|index| shares[usize::from(*index)] += start.distance_to(end) as f64 / u64::MAX as f64);
    }
    Some(members.iter().zip(shares).map(|(member, share)| (member.host_id.to_string(), share.into())).collect())
}

async fn ownership(State(reports): State<Arc<Reports>>, RawQuery(query): RawQuery) -> Response {
    let find = || {
        let cluster = member_cluster_state(&reports)?;
        let keyspace = text(query.as_deref(), "keyspace").unwrap_or_default();
        let missing = || Refused::new(StatusCode::NOT_FOUND, format!("there is no keyspace {keyspace}"));
        let shares = shares(&cluster, &keyspace).ok_or_else(missing)?;
        Ok(json!({ "shares": shares }))
    };
    answer::<()>(Ok(find()))
}

async fn ownership_of_keyspaces(State(reports): State<Arc<Reports>>) -> Response {
    let build = move || {
        let cluster = member_cluster_state(&reports)?;
        let names = cluster.metadata.schema.keyspaces.keys();
        let keyspaces: Map<String, Value> =
            names.filter_map(|name| Some((name.clone(), Value::Object(shares(&cluster, name)?)))).collect();
        Ok(json!({ "keyspaces": keyspaces }))
    };
    answer(tokio::task::spawn_blocking(build).await)
}
