//! Lets `starling admin accept-clocks` survey the clocks of all live nodes.

use crate::node::Node;
use crate::shared::clock::ClockFinding;

/// A survey of the clocks of all live nodes.
#[derive(Clone, Copy, Debug)]
pub struct ClockSurvey {
    /// Monotonic time, in microseconds. Answers to earlier questions do not count.
    began_us: u64,
}

impl ClockSurvey {
    /// Begins a survey. Nothing is sent before the first poll.
    pub fn begin(node: &Node) -> Self {
        ClockSurvey { began_us: node.context.now().us }
    }

    /// Asks the live nodes that have not answered yet, or evaluates the answers of all. To be called about every 100 ms.
    pub fn poll(self, node: &Node) -> ClockFinding {
        match node.cluster_state().filter(|cluster| !cluster.is_expected) {
            Some(cluster) => node.clock().poll_survey(&cluster, self.began_us),
            None => ClockFinding::Refused("this node belongs to no cluster yet".into()),
        }
    }
}
