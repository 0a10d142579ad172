//! The command NODES: the demo's processes, with what the running nodes report about them.

use serde_json::Value;

use super::{Demo, DemoNode, NodeState};
use crate::error_text::Failure;
use crate::run::Shell;

/// The entries about a node in one list of a report.
pub(super) fn members<'a>(report: &'a Value, list: &str, node: &DemoNode) -> impl Iterator<Item = &'a Value> + use<'a> {
    let address = node.address.to_string();
    report[list].as_array().into_iter().flatten().filter(move |member| member["address"] == address.as_str())
}

/// The reports on the hints of all nodes that are up.
pub(super) struct Hints(Vec<Value>);

impl Hints {
    pub async fn of(demo: &Demo) -> Result<Hints, String> {
        let mut reports = Vec::new();
        for node in demo.nodes_up() {
            reports.push(demo.report(node.number, "/v1/hints").await?);
        }
        Ok(Hints(reports))
    }

    pub fn waiting_for(&self, node: &DemoNode) -> u64 {
        let entries = self.0.iter().flat_map(|report| members(report, "pending", node));
        entries.filter_map(|entry| entry["hints"].as_u64()).sum()
    }

    fn total(&self, counter: &str) -> u64 {
        self.0.iter().filter_map(|report| report[counter].as_u64()).sum()
    }
}

fn row([number, address, state, process, share, hints]: [&str; 6]) -> String {
    format!(" {number:>4} | {address:<15} | {state:<8} | {process:>7} | {share:>10} | {hints:>13}\n")
}

fn state_name(state: &NodeState) -> &'static str {
    match state {
        NodeState::Starting => "starting",
        NodeState::Up => "up",
        NodeState::Stopping => "stopping",
        NodeState::Stopped => "stopped",
        NodeState::Killed => "killed",
        NodeState::Left => "left",
        NodeState::Failed(_) => "failed",
    }
}

/// The table, and the sentences below it. `status` is the report of a node that is up, or null.
fn describe(nodes: &[DemoNode], status: &Value, hints: &Hints) -> (String, String) {
    let header = row(["node", "address", "state", "process", "ring share", "hints waiting"]);
    let rule: String = header.trim_end().chars().map(|letter| if letter == '|' { '+' } else { '-' }).collect();
    let (mut table, mut notes) = (format!("\n{header}{rule}-\n"), String::new());
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    for node in nodes {
        let (number, member) = (node.number.to_string(), members(status, "nodes", node).next());
        let share = member.and_then(|member| member["share"].as_f64()).map(|share| format!("{:.0}%", share * 100.0));
        let waiting = (!hints.0.is_empty()).then(|| hints.waiting_for(node).to_string());
        let [process, share, waiting] = [node.process_id.map(|id| id.to_string()), share, waiting].map(or_dash);
        table += &row([&number, &node.address.to_string(), state_name(&node.state), &process, &share, &waiting]);
        if let NodeState::Failed(reason) = &node.state {
            notes += &format!("Node {number} has failed: {reason}. Its log is {}.\n", node.log.display());
        }
        if node.process_id.is_none() && member.is_some_and(|member| member["state"] == "UN") {
            notes += &format!("The other nodes will notice in a few seconds that node {number} is down.\n");
        }
    }
    if let (stored @ 1.., delivered) = (hints.total("kept"), hints.total("delivered")) {
        notes += &format!("Hints of the running nodes: {stored} stored, {delivered} delivered.\n");
    }
    (table, notes)
}

impl Shell {
    pub(super) async fn list_nodes(&mut self) -> Result<(), Failure> {
        let demo = self.the_demo()?;
        let reports = async {
            let status = match demo.nodes_up().first() {
                Some(node) => demo.report(node.number, "/v1/status").await?,
                None => Value::Null,
            };
            Ok::<_, String>((status, Hints::of(&demo).await?))
        };
        let (status, hints) = reports.await.unwrap_or_else(|error| {
            eprintln!("{}", self.wrapped(&format!("Warning: ring shares and hints are not known: {error}")));
            (Value::Null, Hints(Vec::new()))
        });
        let (table, notes) = describe(&demo.cluster.nodes(), &status, &hints);
        let gap = if notes.is_empty() { "" } else { "\n" };
        self.show_text(&format!("{table}\n{}{gap}", self.wrapped(&notes)))
    }
}
