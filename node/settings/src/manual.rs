//! Generates docs/manual/settings.md.

use std::path::Path;

use super::guardrails::{self, Guardrails};
use super::list::SCOPES;
use super::running::Scope;
use super::{Configuration, Setting};

const HEAD: &str = "\
<!-- Generated from node/settings. `STARLING_BLESS=1 cargo test -p starling-settings manual` rewrites it. -->
# Settings

[Running a node](node.md#settings) shows how to give a node its settings. The column \"while running\" says whether you can
[change a setting while the node runs](node.md#changing-settings-while-a-node-runs), and \"cluster\" means that it changes only with `--cluster`.
Other settings need a restart. A fixed setting cannot be changed at all.
";
const COLUMNS: &str = "| setting | type | default | while running | meaning |\n| --- | --- | --- | --- | --- |\n";

/// The sections of the page. Each has the settings whose keys begin with one of these words, unless an earlier section has them.
const SECTIONS: [(&str, &str); 9] = [
    (
        "Cluster",
        "cluster_name num_tokens node_name seed founding replace accept_data joining datacenter rack zone phi format max_clock",
    ),
    (
        "Addresses and ports",
        "listen broadcast prefer_local storage_port internode_compression rpc native_transport_port native_transport_quic admin_port admin_address admin_on",
    ),
    (
        "Logins and encryption",
        "admin auth password allow_remote client_encryption server_encryption storage_encryption",
    ),
    ("Audit log", "audit"),
    ("Disk", "data_file commit boot_id concurrent_reads compaction purge auto_snapshot snapshot_ cdc_ min_free"),
    ("Memory", "memory block_cache row_cache memtable prepared"),
    ("Timeouts and limits of requests", "native_transport read_ range_ write_ max_mutation batch unlogged"),
    ("Hints, repair and streaming", "hinted max_hint background anti_entropy streaming scrub"),
    ("Diagnosis", "slow tombstone partition_size otlp log_format metrics"),
];

const GUARDRAILS_HEAD: &str = "
## Guardrails

You can change every [guardrail](guardrails.md) while the node runs. A request that passes a `_warn_threshold` gets a warning, and one that passes a
`_fail_threshold` is refused. The threshold itself is allowed, and `-1` means no limit.

| setting | type | default | meaning |
| --- | --- | --- | --- |
";

/// The beginning of a guardrail's keys, their type, and their meaning.
#[rustfmt::skip]
const GUARDRAILS: [(&str, &str, &str); 26] = [
    ("guardrails_enforced", "boolean", "While this is `false`, guardrails only warn."),
    ("allow_filtering", "boolean", "`false` refuses every SELECT with ALLOW FILTERING, also in a transaction."),
    ("user_timestamps", "boolean", "`false` refuses USING TIMESTAMP."),
    ("drop_truncate_table", "boolean", "`false` refuses DROP TABLE and TRUNCATE."),
    ("drop_keyspace", "boolean", "`false` refuses DROP KEYSPACE."),
    ("alter_table", "boolean", "`false` refuses adding, dropping and renaming columns."),
    ("secondary_indexes_enabled", "boolean", "`false` refuses new indexes."),
    ("simplestrategy", "boolean", "`false` refuses a new or changed replication with SimpleStrategy."),
    ("read_consistency_levels", "list", "Consistency levels of reads, such as `[ONE, ALL]`."),
    ("write_consistency_levels", "list", "Consistency levels of writes, such as `[ANY, ONE]`. The serial level of a conditional write counts too."),
    ("partition_keys_in_select", "integer", "The partitions that a SELECT names."),
    ("in_select_cartesian_product", "integer", "The partition keys, or the clustering keys, that IN names in a read or a write."),
    ("page_size", "integer", "The rows of a page, unless the LIMIT fits into one page. A request without paging is not checked."),
    ("column_value_size", "size", "A written value outside the primary key. Each element of a collection that is not frozen is a value."),
    ("collection_size", "size", "The keys and elements that one statement writes to a collection. Stored collections are not checked."),
    ("items_per_collection", "integer", "The number of items that one statement writes to a collection, including those that it prepends to a list."),
    ("maximum_timestamp", "duration", "How far USING TIMESTAMP lies in the future, also that of a batch. A timestamp that a driver sends with its request only gets a warning."),
    ("minimum_timestamp", "duration", "How far USING TIMESTAMP lies in the past, also that of a batch. A timestamp that a driver sends with its request only gets a warning."),
    ("minimum_replication_factor", "integer", "The fewest replicas in each datacenter that has any."),
    ("maximum_replication_factor", "integer", "The most replicas in each datacenter."),
    ("keyspaces", "integer", "The keyspaces in the cluster."),
    ("tables", "integer", "The tables in the cluster. CREATE TABLE IF NOT EXISTS for an existing table succeeds at the limit."),
    ("columns_per_table", "integer", "The columns of a table."),
    ("secondary_indexes_per_table", "integer", "The indexes of a table."),
    ("materialized_views_per_table", "integer", "The materialized views of a table."),
    ("rate_limit_no_retry_roles", "list", "The roles for which a [rate limit](service-levels.md) gives an error that drivers do not retry. `'*'` stands for all clients."),
];

/// Formats text as code in Markdown.
fn code(text: &str) -> String {
    format!("`{text}`")
}

fn row(setting: &Setting) -> String {
    let flag = setting.flag.map(|(flag, _)| format!("--{flag}"));
    let names: Vec<String> = setting.alias.map(str::to_owned).into_iter().chain(flag).map(|name| code(&name)).collect();
    let names = if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) };
    let default = setting.default.as_deref().map(code).unwrap_or_default();
    let range = setting.range.as_ref().map(|(least, most)| format!(", {least} to {most}")).unwrap_or_default();
    let running = match SCOPES.iter().find(|(key, ..)| *key == setting.key).map(|(_, scope, _)| scope) {
        Some(Scope::Node) => "yes",
        Some(Scope::Cluster) => "cluster",
        Some(Scope::Indirect) | None => "no",
    };
    let fixed = setting.fixed.map(|since| format!(" Fixed {since}.")).unwrap_or_default();
    // A link without a page leads to a section of node.md.
    let meaning = setting.description.replace("](#", "](node.md#");
    format!("| `{}`{names} | {}{range} | {default} | {running} | {meaning}{fixed} |\n", setting.key, setting.kind)
}

/// One row for each guardrail, with its one or two settings.
fn guardrail_rows() -> String {
    let mut left = Vec::from_iter(Guardrails::default().listing());
    assert_eq!(left.len(), guardrails::keys().count());
    let rows = GUARDRAILS.map(|(start, kind, meaning)| {
        let own = Vec::from_iter(left.extract_if(.., |(key, _)| key.starts_with(start)));
        let default = own.first().expect(start).1.as_deref().map(code).unwrap_or_default();
        let keys = Vec::from_iter(own.iter().map(|(key, _)| code(key))).join(", ");
        format!("| {keys} | {kind} | {default} | {meaning} |\n")
    });
    assert!(left.is_empty(), "GUARDRAILS lacks {left:?}");
    rows.concat()
}

#[test]
fn the_page_of_settings_is_current() {
    let (mut left, mut page) = (Configuration::declared(), HEAD.to_owned());
    for (title, words) in SECTIONS {
        let is_here = |setting: &mut Setting| words.split(' ').any(|word| setting.key.starts_with(word));
        let rows: String = left.extract_if(.., is_here).map(|setting| row(&setting)).collect();
        page += &format!("\n## {title}\n\n{COLUMNS}{rows}");
    }
    assert!(left.is_empty(), "these settings have no section: {left:?}");
    let page = page + GUARDRAILS_HEAD + &guardrail_rows();
    let path = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("../../docs/manual/settings.md");
    if std::env::var_os("STARLING_BLESS").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == page;
    assert!(is_current, "docs/manual/settings.md is outdated: run this test with STARLING_BLESS=1");
}
