//! Routes of the admin side, with the fields of their JSON.

use std::net::Ipv4Addr;

use serde_json::Value;

use super::lists::{Entries, broken};
use crate::harness;

const LOOKS: [&str; 9] = [
    "GET /livez",
    "GET /readyz",
    "GET /metrics",
    "GET /v1/status",
    "GET /v1/hints",
    "GET /v1/log?entries=5",
    "GET /v1/repair",
    "GET /v1/repair/progress?since_us=1&keyspace=kept&table=t",
    "POST /v1/repair?keyspace=kept&table=t",
];

/// These change the cluster, or say why not. `UUID` is the second node's.
const CHANGES: [&str; 5] = [
    "POST /v1/repair?verify=true",
    "POST /v1/level/accept_loss",
    "POST /v1/log/recover",
    "POST /v1/log/readmit?host_id=UUID",
    "POST /v1/members/remove?host_id=UUID",
];

/// What somebody does on the survivor of a cluster that has lost its majority. `UUID` is the lost node's.
const RECOVERY: [&str; 3] = ["POST /v1/level/accept_loss", "POST /v1/log/recover", "POST /v1/log/readmit?host_id=UUID"];

/// The JSON at a path.
pub fn get(address: Ipv4Addr, path: &str) -> Value {
    serde_json::from_str(&harness::http_get(address, path).unwrap().1).unwrap()
}

/// Requests that change nothing.
pub fn check_looks(address: Ipv4Addr) -> Vec<String> {
    check("routes", address, &LOOKS, "")
}

/// The others; the second node, which has this id, is no member afterwards.
pub fn check_changes(address: Ipv4Addr, host_id: &str) -> Vec<String> {
    check("changes", address, &CHANGES, host_id)
}

/// Those of a recovery, which all succeed.
pub fn check_recovery(address: Ipv4Addr, lost_host_id: &str) -> Vec<String> {
    check("recovery", address, &RECOVERY, lost_host_id)
}

fn check(kind: &str, address: Ipv4Addr, requests: &[&str], host_id: &str) -> Vec<String> {
    let mut offered = Entries::new();
    for request in requests {
        let (method, path) = request.split_once(' ').unwrap();
        let (code, body) = harness::http(address, method, &path.replace("UUID", host_id), "").unwrap();
        offered.insert((*request).to_owned(), code.to_string());
        if let Ok(json) = serde_json::from_str(&body) {
            add_fields(request, &json, &mut offered);
        }
    }
    // A field may be null at times.
    broken(kind, &offered, |_, released, now| released == "null" || now == "null")
}

fn add_fields(name: &str, json: &Value, fields: &mut Entries) {
    let kind = match json {
        Value::Object(members) => {
            for (key, value) in members {
                add_fields(&format!("{name} {key}"), value, fields);
            }
            return;
        }
        Value::Array(items) => {
            items.iter().for_each(|item| add_fields(&format!("{name}[]"), item, fields));
            "array"
        }
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
    };
    let known = fields.entry(name.to_owned()).or_insert_with(|| kind.to_owned());
    if known == "null" {
        kind.clone_into(known);
    }
}
