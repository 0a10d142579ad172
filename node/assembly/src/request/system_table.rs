//! Reads of virtual system tables, whose rows are computed from this node's state.

use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{ReadOperation, ReadProgress};
use starling_query::system::{self, ClusterView};
use starling_storage::store::read_partitions;

use super::super::View;
use super::client::{ClientResponse, ColumnMetadata, Session};
use super::processor::QueryProcessor;
use super::read::rows;

impl QueryProcessor {
    /// Computes the table's rows, then runs the SELECT on them.
    pub(super) fn read_system_table(
        &self,
        view: &View,
        session: &Session,
        operation: ReadOperation,
        descriptions: ColumnMetadata,
    ) -> Result<ClientResponse, CqlError> {
        let is_of_traces = operation.table().keyspace == "system_traces";
        let (traces, shows_hashes) = session.with_grants(view, |grants| {
            let traces = if is_of_traces { self.traces.sessions(grants) } else { Vec::new() };
            Ok((traces, grants.is_superuser && !grants.is_anonymous()))
        })?;
        // Where everybody may do everything, superusers are not told from others, and nobody sees hashes.
        let shows_hashes = shows_hashes && !session.is_unrestricted();
        let is_of_replicas = operation.table().name == "anti_entropy";
        let ranges = if is_of_replicas { self.anti_entropy.ranges() } else { Vec::new() };
        let is_of_transfers = operation.table().name == "transfers";
        let transfers = if is_of_transfers { self.anti_entropy.transfers() } else { Vec::new() };
        let is_of_settings = operation.table().name == "settings";
        let settings = if is_of_settings { self.context.config.settings.listing() } else { Vec::new() };
        let cluster = ClusterView {
            traces: &traces,
            roles: &view.metadata.roles,
            shows_hashes,
            ranges: &ranges,
            transfers: &transfers,
            cluster_name: &view.metadata.cluster_name,
            local: view.local,
            members: &view.metadata.members,
            schema: view.schema(),
            schema_version: view.schema_version(),
            lagging: &self.log.older_schema_versions(view),
            gossip_generation: self.context.started_s,
            settings: &settings,
        };
        let partitions = system::rows(operation.table(), &cluster);
        let mut progress = ReadProgress::new(operation);
        while let Some(command) = progress.next_command() {
            progress.feed(read_partitions(&command, &partitions), None)?;
        }
        rows(progress, descriptions)
    }
}
