//! Figures of the node for `/metrics` (OpenMetrics text) and `starling admin`.
//!
//! Whatever is counted is an atomic where it is counted; a scrape reads it. Nothing here runs for a request.

mod access;
mod admin;
mod backups;
mod clock;
mod cluster;
mod hints;
mod indexes;
mod internode;
mod log;
mod materialized_views;
mod native;
mod page;
mod process;
mod reads;
mod repair;
mod requests;
mod status;
mod storage;
mod streams;
mod tables;
mod transactions;

use std::fmt;
use std::sync::{Arc, Weak};

use axum::http::StatusCode;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use starling_assembly::Node;
use starling_storage::store::Store;

use super::admin::{AdminSource, ChangeFuture};
use super::native::NativeServer;
use super::world::World;
use crate::server::lifecycle::drain::drain;
use crate::server::operations::changes::{self, AdminChange, Refused};
use crate::server::operations::repairs::{self, RepairRequest};
use crate::server::security::cidr_groups;
use crate::server::security::encryption_at_rest;
pub(super) use log::moment;
use page::Page;
use process::Process;

/// All metrics' names begin so.
const PREFIX: &str = "starling";

/// Where the figures come from.
pub struct Source {
    node: Arc<Node>,
    world: Arc<World>,
    store: Arc<Store>,
    native: Arc<NativeServer>,
    registry: Registry,
}

impl Source {
    /// The figures of this node.
    pub fn new(node: Arc<Node>, world: Arc<World>, native: Arc<NativeServer>) -> Self {
        let mut registry = Registry::with_prefix(PREFIX);
        let store = world.store.clone();
        let figures = NodeFigures {
            node: node.clone(),
            world: world.clone(),
            native: native.clone(),
            process: Process::started_now(),
        };
        registry.register_collector(Box::new(figures));
        Source { node, world, store, native, registry }
    }
}

impl AdminSource for Source {
    fn is_ready(&self) -> bool {
        self.node.is_ready() && !self.native.is_closed()
    }

    fn waiting_for(&self) -> String {
        match self.node.view() {
            None => self.node.log.waiting_reason(),
            Some(_) if self.native.is_closed() => {
                "it was drained: it takes no clients until it is started again".into()
            }
            Some(_) => "not all live members know this node yet, or its clock has not been compared with theirs".into(),
        }
    }

    fn why_writes_are_refused(&self) -> Option<String> {
        self.world.disk.why_low()
    }

    fn status(&self) -> Value {
        match self.node.log.status() {
            Some(log) => {
                let mut status = status::status_of(&log, self.node.view().as_deref(), self.node.resync.is_complete());
                status["clock_problem"] = self.node.clock().problem().into();
                status["timestamps_ahead_seconds"] = self.node.clock().stamp_lead_us().div_ceil(1_000_000).into();
                status::with_full_disks(status, &self.node, self.world.disk.is_low())
            }
            None => json!({ "cluster": null, "nodes": [], "waiting_for": self.node.log.waiting_reason() }),
        }
    }

    fn log(&self, entries_max: usize) -> Option<Value> {
        Some(log::log_of(&self.node.log.status()?, entries_max))
    }

    fn ring(&self) -> Value {
        self.node.log.status().map_or_else(|| json!({ "nodes": [] }), |log| status::ring_of(&log))
    }

    fn indexes(&self) -> Value {
        indexes::indexes_of(&self.node)
    }

    fn transfers(&self) -> Value {
        repair::transfers_of(&self.node)
    }

    fn drain(&self) -> ChangeFuture {
        let (node, native, store) = (self.node.clone(), self.native.clone(), self.store.clone());
        Box::pin(async move {
            tracing::info!("asked through the admin API to take no more clients");
            drain(&node, &native).await;
            // The next start then has no log to replay.
            let flushed = tokio::task::spawn_blocking(move || store.flush()).await;
            let flushed = flushed.map_err(|error| error.to_string()).and_then(|done| done.map_err(|e| e.to_string()));
            flushed.map_err(|error| Refused::new(StatusCode::INTERNAL_SERVER_ERROR, error))?;
            Ok(json!({ "drained": true }))
        })
    }

    fn hints(&self) -> Value {
        hints::hints_of(&self.node, &self.store)
    }

    fn repair(&self) -> Value {
        repair::repair_of(&self.node)
    }

    fn begin_repair(&self, wanted: &RepairRequest) -> Result<Value, Refused> {
        repairs::begin_operation(&self.node, &self.world.operations, wanted)
    }

    fn repair_progress(&self, wanted: &RepairRequest, since_us: u64) -> Result<Value, Refused> {
        repairs::progress(&self.node, wanted, since_us)
    }

    fn encryption(&self) -> Result<Value, Refused> {
        encryption_at_rest::key_uses(&self.store)
    }

    fn cidr_groups(&self) -> Value {
        cidr_groups::list(&self.node)
    }

    fn set_cidr_group(&self, name: String, ranges: Vec<String>) -> ChangeFuture {
        Box::pin(cidr_groups::set(self.node.clone(), name, ranges))
    }

    fn verify_audit_log(&self) -> ChangeFuture {
        let world = self.world.clone();
        Box::pin(async move {
            let missing =
                || Refused::new(StatusCode::NOT_FOUND, "this node has no audit log: see audit_logging_options");
            let checked = world.audit.as_ref().ok_or_else(missing)?.verify().await;
            let checked = checked.map_err(|error| Refused::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
            let broken = |broken| Refused::new(StatusCode::CONFLICT, format!("the audit log was changed: {broken}"));
            Ok(json!(checked.map_err(broken)?))
        })
    }

    fn change(&self, change: AdminChange) -> ChangeFuture {
        if matches!(change, AdminChange::Leave { host, .. } if host.is_none_or(|host| host == self.node.host_id())) {
            self.world.operations.expect_questions_about_leaving();
        }
        Box::pin(changes::carry_out(self.node.clone(), change))
    }

    fn metrics(&self) -> String {
        let mut page = String::new();
        // Writing to a string does not fail; a page that is cut short has no end mark and is refused by whoever reads it.
        let _ = text::encode(&mut page, &self.registry);
        page
    }
}

/// Reads every figure when it is asked for.
struct NodeFigures {
    node: Arc<Node>,
    world: Arc<World>,
    native: Arc<NativeServer>,
    process: Process,
}

impl fmt::Debug for NodeFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeFigures").field("node", &self.node.host_id()).finish_non_exhaustive()
    }
}

impl Collector for NodeFigures {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = Page::new(encoder);
        process::write(&mut page, &self.process)?;
        requests::write(&mut page, &self.node)?;
        native::write(&mut page, &self.native, self.world.listeners.count())?;
        internode::write(&mut page, &self.world.links)?;
        cluster::write(&mut page, &self.node)?;
        clock::write(&mut page, &self.node)?;
        backups::write(&mut page, &self.world)?;
        hints::write(&mut page, &self.node, &self.world.store)?;
        transactions::write(&mut page, &self.node)?;
        streams::write(&mut page, &self.node)?;
        materialized_views::write(&mut page, &self.node)?;
        repair::write(&mut page, &self.node, &self.world.store)?;
        reads::write(&mut page, &self.node, &self.world.readers)?;
        reads::write_of_searches(&mut page, &self.world.searchers)?;
        reads::write_of_disk(&mut page, &self.world.disk_readers)?;
        admin::write(&mut page, &self.world)?;
        access::write(&mut page, &self.native, &self.world)?;
        indexes::write(&mut page, &self.node, &self.world.store)?;
        if let Some(reports) = self.world.reports.get().and_then(Weak::upgrade) {
            tables::write(&mut page, &reports)?;
        }
        storage::write(&mut page, &self.world)
    }
}
