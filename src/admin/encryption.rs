//! With which keys a node's files are encrypted, for people.

use serde_json::Value;

use super::text::size;

pub fn print(answer: &Value) {
    say!("{:<16}  {:>6}  {:>10}  Used for", "Key", "Files", "Size");
    for one in answer["keys"].as_array().into_iter().flatten() {
        let snapshots: Vec<&str> =
            one["snapshots"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let mut uses = Vec::new();
        if one["is_for_new_files"] == true {
            uses.push("new files".to_owned());
        } else if one["files"] != 0 {
            uses.push("files that wait to be encrypted with the new key".to_owned());
        }
        if !snapshots.is_empty() {
            uses.push(format!("snapshots: {}", snapshots.join(", ")));
        }
        let key = one["key"].as_str().unwrap_or("not encrypted");
        say!("{key:<16}  {:>6}  {:>10}  {}", one["files"].to_string(), size(&one["bytes"]), uses.join("; "));
    }
}
