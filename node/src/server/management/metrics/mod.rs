//! Figures of the node for `/metrics` (OpenMetrics text) and `starling admin`.
//!
//! Whatever is counted is an atomic where it is counted; a scrape reads it. Nothing here runs for a request.

mod access;
mod admin;
mod backups;
mod clock;
mod cluster;
pub(crate) mod hints;
pub(crate) mod indexes;
mod internode;
pub(crate) mod log;
mod materialized_views;
mod native;
mod page;
mod process;
mod reads;
pub(crate) mod repair;
mod requests;
pub(crate) mod status;
mod storage;
mod streams;
mod tables;
mod transactions;

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;
use starling_assembly::Node;

use super::reports::Reports;
use crate::server::native::NativeServer;
use crate::server::platform::world::World;
use page::Page;
use process::Process;

/// All metrics' names begin so.
const PREFIX: &str = "starling";

/// The registry with all metrics of a node.
pub fn registry(reports: Arc<Reports>) -> Registry {
    let (node, world, native) = (reports.node.clone(), reports.world.clone(), reports.native.clone());
    let mut registry = Registry::with_prefix(PREFIX);
    registry.register_collector(Box::new(NodeFigures {
        node,
        world,
        native,
        reports,
        process: Process::started_now(),
    }));
    registry
}

/// Reads every figure when it is asked for.
struct NodeFigures {
    node: Arc<Node>,
    world: Arc<World>,
    native: Arc<NativeServer>,
    reports: Arc<Reports>,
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
        native::write(&mut page, &self.native, self.native.listeners.count())?;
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
        tables::write(&mut page, &self.reports)?;
        storage::write(&mut page, &self.world)
    }
}
