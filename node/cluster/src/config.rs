//! Identity of a node in its cluster, and the timeouts and limits of the cluster state machine.

use std::net::{IpAddr, SocketAddr};

use starling_format::FormatVersion;
use starling_ring::Member;
use starling_ring::gossip::GossipConfig;

use super::Metadata;
use super::metadata::MemberState;
use super::senders::refusal;

/// Identity of this node, and how it finds the cluster.
#[derive(Clone, Debug)]
pub struct Identity {
    /// This node as it is to be recorded in the metadata; its tokens are chosen when it joins.
    pub member: Member,
    /// Number of this start of the node, stored on disk. Gossip and ballots use it to tell apart what the node sent
    /// before and after a restart.
    pub generation: u64,
    /// Name of the cluster to found or join.
    pub cluster_name: String,
    /// Number of tokens (virtual nodes) to own.
    pub num_tokens: u16,
    /// Addresses of the seed nodes, which are asked to let this node in.
    pub seeds: Vec<SocketAddr>,
    /// Id of the cluster if this node founds one.
    pub cluster_id_if_founding: uuid::Uuid,
    /// Address of the dead member that this node replaces.
    pub replaces: Option<IpAddr>,
}

/// Timeouts and limits of the cluster state machine. Durations are in milliseconds of monotonic time; each description
/// ends with the range of sensible values.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// Settings of gossip and failure detection.
    pub gossip: GossipConfig,
    /// Interval between gossip rounds. A shorter one detects failures faster and causes more traffic. 200 to 5,000.
    pub gossip_interval_ms: u64,
    /// Interval between a joining node's attempts. 100 to 5,000.
    pub join_retry_ms: u64,
    /// How long a refused joiner asks again before it gives up, since the member that refused it may lack recent
    /// entries. Must be longer than the detection of a dead node takes. A shorter time tells the operator sooner. 6,000
    /// to 60,000.
    pub refused_after_ms: u64,
    /// Number of seeds, the first one included, that must be there and in no cluster before it founds one. 1 to the number of
    /// seeds.
    pub founding_seeds: usize,
    /// How long the first seed node looks for other members before it founds a cluster. 1,000 to 60,000.
    pub found_after_ms: u64,
    /// The same for a node without other seeds, which only waits for members to contact it. A shorter time founds a new
    /// cluster sooner; a longer one makes it more certain that a seed that lost its disk hears from its old cluster. 0
    /// to 60,000.
    pub found_alone_after_ms: u64,
    /// Interval between a member's calls to the seed nodes, by which a seed that lost its disk learns that the cluster
    /// exists. Grows by this value with every ten members. 50 to 5,000.
    pub call_seeds_every_ms: u64,
    /// How long an attempt to get an entry decided waits for answers before the next one. 500 to 10,000.
    pub proposal_timeout_ms: u64,
    /// How long a change is attempted again after conflicts before it is reported as failed. 1,000 to 30,000.
    pub change_timeout_ms: u64,
    /// How long a decided change waits for its adoption by all live nodes before it is reported as done. 1,000 to
    /// 30,000.
    pub publish_timeout_ms: u64,
    /// How long a starting node waits for members that do not answer before it accepts clients without them. 1,000 to
    /// 30,000.
    pub announce_patience_ms: u64,
    /// How long a voter may be down before a live node replaces it. 10,000 to 3,600,000.
    pub decider_replaced_after_ms: u64,
    /// How long a joining node may be down before it is forgotten, in a cluster without tables. 10,000 to 3,600,000.
    pub join_expires_ms: u64,
    /// The same in a cluster with tables, where the node would have to copy its data again. A joining node that is a
    /// replica of some range is never forgotten. 10,000 to 86,400,000.
    pub join_with_tables_expires_ms: u64,
    /// Whether this node replaces a dead member even if data is lost with that member.
    pub accepts_data_loss: bool,
    /// The newest format version that this node may use. Set lower than the program's newest version, it keeps a
    /// downgrade to an older release possible.
    pub format_version_max: FormatVersion,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        ClusterConfig {
            // Other nodes learn of a death after 5 to 7 s (10 s are promised): 5 to 7 intervals of silence until
            // suspicion, one until the next check, one for the probe.
            gossip: GossipConfig { interval_ms: 750, probe_timeout_ms: 700, ..GossipConfig::default() },
            gossip_interval_ms: 750,
            join_retry_ms: 250,
            refused_after_ms: 10_000,
            founding_seeds: 1,
            found_after_ms: 3_000,
            found_alone_after_ms: 600,
            call_seeds_every_ms: 200,
            proposal_timeout_ms: 2_000,
            change_timeout_ms: 8_000,
            publish_timeout_ms: 5_000,
            announce_patience_ms: 3_000,
            decider_replaced_after_ms: 60_000,
            join_expires_ms: 60_000,
            join_with_tables_expires_ms: 3_600_000,
            accepts_data_loss: false,
            format_version_max: FormatVersion::NEWEST,
        }
    }
}

/// Why a node cannot start with these settings on a disk that holds `stored`; `None` if it can. A restart must not
/// change settings that decide where data is placed.
pub(super) fn mismatch(stored: &Metadata, identity: &Identity, config: &ClusterConfig) -> Option<String> {
    let configured = &identity.member;
    let state = stored.member_state(configured.host_id);
    let reason = match stored.node(configured.host_id) {
        _ if stored.cluster_name != identity.cluster_name => format!(
            "this node belongs to the cluster named \"{}\", not \"{}\": set cluster_name back",
            stored.cluster_name, identity.cluster_name
        ),
        _ if stored.format_version > config.format_version_max => format!(
            "this node's cluster writes format version {}, and format_version_max allows {}: raise it",
            stored.format_version, config.format_version_max
        ),
        None if state == MemberState::Unknown => format!(
            "the cluster metadata on this disk does not know this node ({}): the data directory is not its own",
            configured.host_id
        ),
        None => refusal(stored, configured.host_id),
        Some(recorded) if recorded.datacenter != configured.datacenter || recorded.rack != configured.rack => format!(
            "this node is recorded in datacenter {}, rack {}, not {}, {}: restore the old datacenter and rack \
             settings, because replica placement depends on them",
            recorded.datacenter, recorded.rack, configured.datacenter, configured.rack
        ),
        Some(_) => return None,
    };
    Some(reason)
}
