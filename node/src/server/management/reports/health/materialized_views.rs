//! The materialized views whose build waits for another node.

use starling_assembly::Node;

use super::{Problem, Severity};

pub(super) fn problems(node: &Node) -> Vec<Problem> {
    let Some(nodes) = node.describe_awaited() else { return Vec::new() };
    // A build that has no error does not need those nodes at present.
    let waiting = node.views.status().into_iter().filter(|view| !view.is_built && view.last_error.is_some());
    let problems = waiting.map(|view| Problem {
        summary: format!("The view {}.{} is waiting", view.table.keyspace, view.table.name),
        detail: format!("Its build needs every replica, but {nodes}."),
        manual: "materialized-views.md",
        severity: Severity::Warning,
        is_own: false,
        host_id: None,
    });
    problems.collect()
}
