//! `starling admin indexes`: how far a node has built its secondary indexes, and their sizes.

use serde_json::Value;

use super::text::size;

pub fn print(answer: &Value) {
    let indexes = answer["indexes"].as_array().map_or(&[][..], Vec::as_slice);
    if indexes.is_empty() {
        say!("There are no indexes.");
        return;
    }
    let search = if indexes.iter().any(|index| index["vector_search"].is_string()) { "  Vector search" } else { "" };
    say!("{:<40}  {:<32}  {:<14}  {:>12}  {:>10}{search}", "Index", "On", "State", "Entries", "Size");
    for index in indexes {
        let text = |name: &str| index[name].as_str().unwrap_or_default();
        let state = match index["built"] == true {
            true => "built".to_owned(),
            false => format!("building {:.0}%", index["percent_built"].as_f64().unwrap_or_default().floor()),
        };
        let search = index["vector_search"].as_str().map_or_else(String::new, |search| format!("  {search}"));
        let recall = index["recall"].as_f64().map_or_else(String::new, |recall| format!(", recall {recall:.3}"));
        say!(
            "{:<40}  {:<32}  {state:<14}  {:>12}  {:>10}{search}{recall}",
            format!("{}.{}", text("keyspace"), text("index")),
            format!("{}({})", text("table"), text("column")),
            index["entries"].as_u64().unwrap_or_default(),
            size(&index["size_bytes"]),
        );
    }
    say!("\nEntries are counted by the last sweep. The size leaves out the entries that are still in memory.");
}
