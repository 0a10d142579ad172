//! What clients are told while the node does not know yet whether it founds a cluster or belongs to one that will call it.

use bytes::Bytes;
use starling_cql_lite::ast::Statement;
use starling_cql_lite::parser::parse_statement;
use starling_cql_lite::protocol::frame::Header;
use starling_cql_lite::protocol::request::{Request, decode_request};
use starling_query::system::is_system_keyspace;

/// Whether the request can be answered now, as those can with which drivers begin. Others wait: a keyspace that this node does not
/// know may be one of its cluster.
pub(super) fn is_answered_before(header: &Header, body: &Bytes) -> bool {
    let Ok(frame) = decode_request(header, body) else { return true };
    match frame.request {
        Request::Query { query, .. } | Request::Prepare { query, .. } => reads_system(query),
        Request::Batch(_) => false,
        // Only statements that were prepared here can be run.
        _ => true,
    }
}

fn reads_system(text: &str) -> bool {
    let Ok(parsed) = parse_statement(text) else { return true };
    let Statement::Select(select) = parsed.statement else { return false };
    select.table.keyspace.is_some_and(|keyspace| is_system_keyspace(&keyspace.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_does_not_depend_on_the_cluster_is_answered() {
        for text in ["SELECT * FROM system.local", "select key from SYSTEM.LOCAL where key='local'", "no CQL"] {
            assert!(reads_system(text), "{text}");
        }
        for text in ["SELECT * FROM shop.orders", "SELECT * FROM orders", "USE shop", "DROP KEYSPACE shop"] {
            assert!(!reads_system(text), "{text}");
        }
    }
}
