//! The modules of `starling_node` that have become crates of their own are still found at their released paths.

use std::collections::BTreeMap;

use starling_cql_lite::parser::parse_statement;
use starling_node::schema::{self, ChangeContext, Schema};
#[allow(unused_imports, reason = "the test is that these paths compile")]
use starling_node::{
    assembly::Node,
    audit::AuditEvent,
    auth::Roles,
    cluster::{Generation, LogPosition, Metadata},
    coordinate::ReadCoordination,
    message::PeerMessage,
    paxos::Ballot,
    plan::{Prepared, prepare},
    server::links::{Inbox, Links, hello::Greeting},
    settings::Settings,
    system::{Listing, is_system_keyspace, with_system},
    time::Stamp,
};

#[test]
fn a_schema_change_checks_masks_without_being_given_the_functions() {
    let datacenters = BTreeMap::from([("dc".to_owned(), 1)]);
    let context = ChangeContext { new_uuid: uuid::Uuid::from_u128(1), datacenters: &datacenters };
    let parse = |text: &str| parse_statement(text).unwrap().statement;
    let keyspace = parse("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
    let before = schema::apply(&Schema::empty(), None, &keyspace, &context).unwrap().schema;
    let create = |mask: &str| {
        let table = parse(&format!("CREATE TABLE k.t (k int PRIMARY KEY, v text MASKED WITH {mask})"));
        schema::change::apply(&before, None, &table, &context)
    };
    assert!(create("mask_inner(1, 1)").is_ok());
    assert!(create("mask_hash()").is_err(), "a hash is a blob, and the column is text");
}
