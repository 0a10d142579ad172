//! The system tables about indexes. Cassandra 5.0 gave the expected rows, except for `system_views.indexes`, which it lacks.

use std::collections::BTreeMap;

use starling_catalog::schema::ChangeContext;
use starling_cql_lite::parser::parse_statement;
use starling_query::ddl::apply;
use starling_query::system::{ClusterView, LocalIndex, rows};
use starling_storage::store::IndexStatus;
use uuid::Uuid;

use super::fixture::{Fixture, NamedRow, decode_partition};

const SCHEMA: [&str; 7] = [
    "CREATE TABLE t (k int PRIMARY KEY, a int, b text, \"C c\" set<int>, d map<int, int>, e vector<float, 2>)",
    "CREATE INDEX ON t (a) USING 'sai'",
    "CREATE CUSTOM INDEX ON t (b) USING 'StorageAttachedIndex' WITH OPTIONS = {'case_sensitive': false}",
    "CREATE INDEX t_c_idx ON t (\"C c\")",
    "CREATE INDEX ON t (entries(d)) USING 'sai'",
    "CREATE INDEX ON t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'dot_product'}",
    "CREATE INDEX t_f_idx ON t (keys(d)) USING 'legacy_local_table'",
];

/// The rows of a table, each as the literals of these columns. Only `t_a_idx` is still being built.
fn read(keyspace: &str, name: &str, columns: &[&str]) -> Vec<String> {
    let mut fixture = Fixture::new();
    let context = ChangeContext { new_uuid: Uuid::from_u128(9), datacenters: &BTreeMap::new() };
    for cql in SCHEMA {
        let statement = parse_statement(cql).unwrap().statement;
        fixture.schema = apply(&fixture.schema, Some("ks"), &statement, &context).unwrap().schema;
    }
    let indexed = &fixture.schema.keyspaces["ks"].tables["t"];
    let indexes = Vec::from_iter(indexed.indexes.iter().map(|index| {
        let is_built = index.name != "t_a_idx";
        let status = IndexStatus {
            is_built,
            done: if is_built { 1.0 } else { 0.125 },
            entries: 3,
            disk_bytes: 70,
            recall: None,
        };
        LocalIndex { table: indexed.clone(), index: index.clone(), status }
    }));
    let table = fixture.table(keyspace, name);
    let literals = |row: NamedRow| {
        let literal = |column: &&str| row.get(*column).map_or_else(|| "null".to_owned(), |value| value.to_literal());
        columns.iter().map(literal).collect::<Vec<_>>().join(" ")
    };
    let partitions = rows(table, &ClusterView { indexes: &indexes, ..fixture.view() });
    partitions.iter().flat_map(|partition| decode_partition(table, partition)).map(literals).collect()
}

#[test]
fn the_schema_has_the_kind_target_and_options_of_each_index() {
    assert_eq!(
        read("system_schema", "indexes", &["table_name", "index_name", "kind", "options"]),
        [
            "'t' 't_a_idx' 'CUSTOM' {'class_name': 'sai', 'target': 'a'}",
            "'t' 't_b_idx' 'CUSTOM' {'case_sensitive': 'false', 'class_name': 'StorageAttachedIndex', 'target': 'b'}",
            "'t' 't_c_idx' 'COMPOSITES' {'target': 'values(\"C c\")'}",
            "'t' 't_d_idx' 'CUSTOM' {'class_name': 'sai', 'target': 'entries(d)'}",
            "'t' 't_e_idx' 'CUSTOM' {'class_name': 'sai', 'similarity_function': 'dot_product', 'target': 'e'}",
            "'t' 't_f_idx' 'COMPOSITES' {'target': 'keys(d)'}",
        ]
    );
}

#[test]
fn index_info_lists_the_built_indexes_by_keyspace() {
    let expected = ["b", "c", "d", "e", "f"].map(|letter| format!("'ks' 't_{letter}_idx' null"));
    assert_eq!(read("system", "IndexInfo", &["table_name", "index_name", "value"]), expected);
}

#[test]
fn sai_column_indexes_lists_only_sai_indexes() {
    let columns = ["index_name", "table_name", "column_name", "is_building", "is_queryable", "is_string", "analyzer"];
    assert_eq!(
        read("system_views", "sai_column_indexes", &columns),
        [
            "'t_a_idx' 't' 'a' true true false 'NoOpAnalyzer'",
            "'t_b_idx' 't' 'b' false true true 'NonTokenizingAnalyzer{caseSensitive=false, normalized=false, ascii=false}'",
            "'t_d_idx' 't' 'd' false true true 'NoOpAnalyzer'",
            "'t_e_idx' 't' 'e' false true true 'NoOpAnalyzer'",
        ]
    );
}

#[test]
fn the_view_of_all_indexes_has_their_progress_and_size() {
    let columns = ["index_name", "is_building", "percent_built", "cell_count", "per_column_disk_size", "analyzer"];
    let found = read("system_views", "indexes", &columns);
    assert_eq!(found.len(), 6);
    assert_eq!(found[0], "'t_a_idx' true 12.5 3 70 null");
    assert!(found[1].starts_with("'t_b_idx' false 100") && found[1].ends_with("'ignore case'"), "{}", found[1]);
}
