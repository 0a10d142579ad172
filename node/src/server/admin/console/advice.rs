//! Explains a statement that has failed in the console, as the shell does.

use serde_json::{Value, json};
use starling_assembly::ClusterState;
use starling_catalog::schema::Schema;
use starling_catalog::schema::create_statement::{create_index, create_table, create_type, create_view};
use starling_cql_advice::sql::refusal;
use starling_cql_advice::suggest::{self, Missing};
use starling_cql_advice::{filtering, place, sql, table_of, words};

use super::names::{column_names, names_in};

/// The answer to the console: the server's message, the position of the wrong word in characters, and a sentence of advice.
/// `current` is the keyspace in use.
pub(super) fn explain(message: &str, statement: &str, current: Option<&str>, cluster: Option<&ClusterState>) -> Value {
    let schema = cluster.map(|cluster| &**cluster.schema());
    let (mistake, advice) = match place::offset(statement, message) {
        Some(offset) => {
            let advice = sql::for_syntax_error(statement, offset).map(str::to_owned);
            let pasted = || place::pasted_character(statement.get(offset..)?);
            (Some(suggest::for_syntax_error(statement, offset, &[])), pasted().or(advice))
        }
        None if filtering::is_refusal(message) => {
            (None, schema.and_then(|schema| key_advice(statement, current, schema)))
        }
        None if refusal::is_about_datacenter(message) => {
            let datacenters = cluster.into_iter().flat_map(|cluster| cluster.topology().datacenters());
            (None, Some(refusal::for_datacenter(message, datacenters.map(|one| one.name.as_str()))))
        }
        None => {
            let known = Missing::in_message(message).and(schema).map(names_in);
            let mistake = known.and_then(|known| suggest::for_unknown_name(statement, message, &known, current));
            (mistake, sql::for_refusal(message))
        }
    };
    let at = mistake.as_ref().and_then(|mistake| Some(statement.get(..mistake.offset)?.chars().count()));
    let advice = advice.or_else(|| Some(format!("Did you mean {}?", mistake?.meant?)));
    let smallest = cluster
        .and_then(|cluster| cluster.topology().datacenters().iter().map(|datacenter| datacenter.members.len()).min());
    let fitting = format!("'replication_factor': {}", smallest.unwrap_or(3).clamp(1, 3));
    let advice = advice.map(|advice| advice.replace("'replication_factor': 3", &fitting));
    json!({ "error": message, "at": at, "advice": advice })
}

fn key_advice(statement: &str, current: Option<&str>, schema: &Schema) -> Option<String> {
    let words = words(statement);
    let (keyspace, name) = table_of(&words, 1)?;
    let keyspace = schema.keyspace(keyspace.as_deref().or(current)?)?;
    let types = keyspace.types.in_creation_order().into_iter();
    let mut described: Vec<String> = types.map(|(_, user_type)| create_type(&keyspace.name, user_type)).collect();
    let table = if let Some((base, view)) = keyspace.view(&name) {
        described.push(create_view(base, view, false));
        base.view_table(view).into()
    } else {
        let table = keyspace.tables.get(&name)?;
        described.push(create_table(table, false));
        described.extend(table.indexes.iter().map(|index| create_index(table, index)));
        table.clone()
    };
    let (partition_key, clustering) = (column_names(table.partition_key()), column_names(table.clustering()));
    let mut others = column_names(&table.columns);
    others.retain(|name| !partition_key.contains(name) && !clustering.contains(name));
    let columns = filtering::Columns { partition_key, clustering, others };
    Some(filtering::advice_in_keyspace(&words, &table.keyspace, &name, &columns, &described))
}
