//! A test node gives each keyspace one replica, so that a schema for a large cluster works on it at QUORUM and ALL.

use std::sync::Arc;

use starling_cql_lite::ast::{Constant, ConstantKind, PropertyValue, Statement};

const CLASS: &str = "class";
const FACTOR: &str = "replication_factor";

/// Rewrites the replication of CREATE KEYSPACE and ALTER KEYSPACE. Returns a warning for the client if that changes its meaning.
pub(super) fn rewrite(statement: &mut Arc<Statement>, datacenter: &str) -> Option<String> {
    if !matches!(**statement, Statement::CreateKeyspace(_) | Statement::AlterKeyspace(_)) {
        return None;
    }
    let (keyspace, properties) = match Arc::make_mut(statement) {
        Statement::CreateKeyspace(create) => (&create.name.name, &mut create.properties),
        Statement::AlterKeyspace(alter) => (&alter.name.name, &mut alter.properties),
        _ => return None,
    };
    let replication = properties.iter_mut().find(|property| property.name.name == "replication")?;
    let PropertyValue::Map(options) = &mut replication.value else { return None };
    let is_by_datacenter =
        options.iter().any(|(key, value)| key.text == CLASS && value.text.ends_with("NetworkTopologyStrategy"));
    // An option that is no valid factor stays, so that the statement fails as it does in a cluster.
    let factor = |(key, value): &(Constant, Constant)| {
        let is_factor = key.text == FACTOR || is_by_datacenter && key.text != CLASS;
        value.text.trim().parse::<u16>().ok().filter(|_| is_factor)
    };
    let replicas: u64 = options.iter().filter_map(factor).map(u64::from).sum();
    let is_local = |(key, _): &(Constant, Constant)| [CLASS, FACTOR, datacenter].contains(&key.text.as_str());
    if replicas == 0 || replicas == 1 && options.iter().all(is_local) {
        return None;
    }
    options.retain(|option| factor(option).is_none());
    let text = |text: &str| Constant { kind: ConstantKind::String, text: text.to_owned() };
    options.insert(0, (text(if is_by_datacenter { datacenter } else { FACTOR }), text("1")));
    Some(format!("This is a test node, so the keyspace {keyspace} has one replica, in the datacenter {datacenter}"))
}
