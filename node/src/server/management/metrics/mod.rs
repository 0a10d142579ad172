//! Figures of the node for `/metrics` (OpenMetrics text) and `starling admin`.
//!
//! Whatever is counted is an atomic where it is counted; a scrape reads it. Nothing here runs for a request.
//! The help texts are also the rows of docs/manual/metrics.md. The encoder does not escape them, so they have no double quotes.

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
mod surroundings;
mod tables;
mod transactions;

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::registry::Registry;

use super::reports::Reports;
use super::reports::parts::Parts;
use page::Page;
use process::Process;

/// All metrics' names begin so.
const PREFIX: &str = "starling";

/// The parts of the page that may wait for the disk, or for a lock whose owner does.
const PARTS: &[fn(&mut Page<'_>, &Reports) -> fmt::Result] = &[
    |page, of| requests::write(page, &of.node),
    |page, of| native::write(page, &of.native, of.native.listeners.count()),
    |page, of| internode::write(page, &of.world.links),
    |page, of| cluster::write(page, &of.node),
    |page, of| clock::write(page, &of.node),
    |page, of| backups::write(page, &of.world),
    |page, of| hints::write(page, &of.node, &of.world.store),
    |page, of| transactions::write(page, &of.node),
    |page, of| streams::write(page, &of.node),
    |page, of| materialized_views::write(page, &of.node),
    |page, of| repair::write(page, &of.node, &of.world.store, &of.tables_with_metrics().0),
    |page, of| reads::write(page, &of.node, &of.world.readers),
    |page, of| reads::write_of_searches(page, &of.world.searchers),
    |page, of| reads::write_of_disk(page, &of.world.disk_readers),
    |page, of| admin::write(page, &of.world),
    |page, of| access::write(page, &of.native, &of.world),
    |page, of| indexes::write(page, &of.node, &of.world.store),
    tables::write,
    |page, of| storage::write(page, &of.world),
    |page, of| storage::write_of_store(page, &of.world.store),
];

/// The metrics page of a node.
pub struct MetricsPage {
    reports: Arc<Reports>,
    process: Process,
    parts: Parts<String>,
}

impl MetricsPage {
    pub fn new(reports: Arc<Reports>) -> Self {
        MetricsPage { reports, process: Process::started_now(), parts: Parts::new(PARTS.len()) }
    }

    /// Reads every figure, and returns the page as OpenMetrics text.
    pub fn text(&self) -> String {
        let (reports, world, process) = (self.reports.clone(), self.reports.world.clone(), self.process);
        let (parts, stale) = self.parts.gather(move |number| {
            let reports = reports.clone();
            text_of(move |page| PARTS[number](page, &reports))
        });
        let first =
            text_of(move |page| process::write(page, &process).and_then(|()| surroundings::write(page, &world, stale)));
        first + &parts.concat() + "# EOF\n"
    }
}

fn text_of(write: impl Fn(&mut Page<'_>) -> fmt::Result + Send + Sync + 'static) -> String {
    let (mut registry, mut text) = (Registry::with_prefix(PREFIX), String::new());
    registry.register_collector(Box::new(Written(write)));
    // Writing to a string does not fail.
    let _ = text::encode_registry(&mut text, &registry);
    text
}

/// The metrics that a function writes.
struct Written<F>(F);

impl<F> fmt::Debug for Written<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Written").finish_non_exhaustive()
    }
}

impl<F: Fn(&mut Page<'_>) -> fmt::Result + Send + Sync + 'static> Collector for Written<F> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0(&mut Page::new(encoder))
    }
}
