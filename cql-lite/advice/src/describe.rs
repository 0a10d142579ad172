//! Shortens the output of DESCRIBE.

/// A CREATE TABLE or CREATE MATERIALIZED VIEW with only the options that have an effect and are not at their default.
pub fn briefly(statement: &str) -> String {
    const SEPARATOR: &str = "\n    AND ";
    const DEFAULTS: [(&str, &str); 10] = [
        ("allow_auto_snapshot", "true"),
        ("cdc", "false"),
        ("client_timestamps", "'honour'"),
        ("comment", "''"),
        ("compression", "{'chunk_length_in_kb': '16', 'class': 'org.apache.cassandra.io.compress.LZ4Compressor'}"),
        ("default_time_to_live", "0"),
        ("gc_grace_seconds", "864000"),
        ("per_partition_rate_limit", "{}"),
        ("read_repair", "'BLOCKING'"),
        ("speculative_retry", "'99p'"),
    ];
    const IGNORED_BY_VIEWS: [&str; 2] = ["cdc", "client_timestamps"];
    let is_view = statement.starts_with("CREATE MATERIALIZED VIEW ");
    let (with, end) = if is_view { (")\n WITH ", ")") } else { ("\n) WITH ", "\n)") };
    let Some((columns, options)) = statement.strip_suffix(';').and_then(|text| text.split_once(with)) else {
        return statement.to_owned();
    };
    let matters = |option: &&str| match option.split_once(" = ") {
        Some((name, _)) if is_view && IGNORED_BY_VIEWS.contains(&name) => false,
        Some(("compaction", value)) => !is_view && value.contains("TimeWindowCompactionStrategy"),
        Some((name, value)) => DEFAULTS.iter().any(|default| default.0 == name && default.1 != value),
        None => true,
    };
    let kept: Vec<&str> = options.split(SEPARATOR).filter(matters).collect();
    format!("{columns}{}{};", if kept.is_empty() { end } else { with }, kept.join(SEPARATOR))
}
