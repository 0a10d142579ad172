//! The problems of change streams and their consumer groups.

use starling_assembly::Node;

use super::Problem;
use super::Severity::{self, Critical, Warning};

const STALLED: &str = "change-streams.md#when-the-stream-cannot-keep-up";
const WATCHING: &str = "change-streams.md#watching-streams";

pub(super) fn problems(node: &Node) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |severity: Severity, summary: String, detail: String, manual: &'static str| {
        problems.push(Problem { summary, detail, manual, severity, is_own: false, host_id: None });
    };
    let awaited = node.describe_awaited();
    for stream in node.streams.status() {
        let name = format!("{}.{}", stream.table.keyspace, stream.table.name);
        if let Some(address) = &stream.full_at {
            let detail = format!(
                "Its outbox on node {address} is full. Bring back the nodes that are down, or set cdc = false. That deletes the \
                 stream, and needs most voters."
            );
            add(Critical, format!("Writes to {name} are refused"), detail, STALLED);
        } else if let Some(nodes) = awaited.as_ref().filter(|_| stream.is_late_to_start()) {
            let detail = format!("A new stream needs an answer from every node, but {nodes}.");
            add(Warning, format!("The change stream of {name} is waiting"), detail, STALLED);
        } else if stream.is_stalled() {
            let detail =
                format!("It is not complete for the last {} s. Bring back the nodes that are down.", stream.lag_s);
            add(Warning, format!("The change stream of {name} is stalled"), detail, STALLED);
        }
        for group in stream.groups.iter().filter(|group| 2 * group.lag_s > stream.retention_s) {
            let (lag_s, retention_s) = (group.lag_s, stream.retention_s);
            let detail = format!(
                "It is {lag_s} s behind, and changes are kept for {retention_s} s. Start a consumer, or delete the group."
            );
            add(Warning, format!("The consumer group {} of {name} is falling behind", group.name), detail, WATCHING);
        }
    }
    problems
}
