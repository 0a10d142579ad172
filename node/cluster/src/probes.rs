//! Fast liveness checks of a few nodes. Gossip needs 5 to 7 seconds to notice a dead node, which is too long where
//! requests or the log are about to depend on that node.

use std::collections::BTreeMap;

use starling_ring::HostId;

use super::LogPosition;

/// Interval between two probes of a node, in milliseconds.
const INTERVAL_MS: u64 = 100;
/// A node is silent after this many unanswered probes. Probes are counted instead of time, so that a pause of this
/// process does not make other nodes look silent. Together they must take well below the write timeout.
const SILENT_AFTER: u32 = 10;
/// A node's last answer is recent as long as at most this many probes are unanswered.
const RECENT_WITHIN: u32 = 3;
/// How long a node is still probed after the last call of [`Probes::watch`], in milliseconds.
const WATCH_MS: u64 = 2_000;

#[derive(Default)]
struct Probe {
    next_ms: u64,
    until_ms: u64,
    unanswered: u32,
    /// The node's position in the log, according to its last answer.
    position: Option<LogPosition>,
}

/// The nodes that are being probed; at most one entry per node of the cluster.
#[derive(Default)]
pub(super) struct Probes(BTreeMap<HostId, Probe>);

impl Probes {
    /// Begins or continues to probe a node.
    pub fn watch(&mut self, now_ms: u64, host: HostId) {
        self.0.entry(host).or_default().until_ms = now_ms + WATCH_MS;
    }

    /// The nodes to which a probe must be sent now.
    pub fn due(&mut self, now_ms: u64) -> Vec<HostId> {
        self.0.retain(|_, probe| now_ms < probe.until_ms);
        let mut due = Vec::new();
        for (host, probe) in self.0.iter_mut().filter(|(_, probe)| now_ms >= probe.next_ms) {
            // Ticks come a little early or late. The margin keeps an early tick from skipping a probe.
            probe.next_ms = now_ms + INTERVAL_MS - INTERVAL_MS / 10;
            probe.unanswered = probe.unanswered.saturating_add(1);
            due.push(*host);
        }
        due
    }

    pub fn on_answer(&mut self, host: HostId, position: LogPosition) {
        if let Some(probe) = self.0.get_mut(&host) {
            (probe.unanswered, probe.position) = (0, Some(position));
        }
    }

    /// Whether a node is probed and has not answered for about a second.
    pub fn is_silent(&self, host: HostId) -> bool {
        self.0.get(&host).is_some_and(|probe| probe.unanswered > SILENT_AFTER)
    }

    /// Whether a node has answered one of the latest probes.
    pub fn has_answered(&self, host: HostId) -> bool {
        self.position(host).is_some()
    }

    /// A node's position in the log, if the node has answered one of the latest probes.
    pub fn position(&self, host: HostId) -> Option<LogPosition> {
        self.0.get(&host).filter(|probe| probe.unanswered <= RECENT_WITHIN)?.position
    }
}
