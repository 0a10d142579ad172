//! The greeting with which both nodes begin each lane: it identifies the sender and the lane.
//!
//! # Format
//!
//! The first bytes on every lane, in both directions. Anything else closes the connection.
//!
//! | length | content |
//! | --- | --- |
//! | 4 | `STRL` |
//! | 1 | the newest format version that the node knows, plus 4: `06`; with `starling/1` always `05` |
//! | 1 | lane |
//! | 2 | length of the rest, little-endian, at most 1,024 |
//! | rest | encoded as messages are: host id (16 bytes as `bytes`), generation, cluster name, cluster id (an option, 16 bytes as `bytes`), the format version that its cluster writes (u8; not with `starling/1`). Further fields of a newer greeting are ignored |
//!
//! Nodes of different clusters refuse each other, and so do a node and a cluster that writes a newer version than the node knows: the
//! connection is closed with code 1 and a reason in words.

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use starling_format::{FormatVersion, Since, codec};
use starling_message::Lane;
use starling_ring::HostId;
use uuid::Uuid;

const MAGIC: &[u8; 4] = b"STRL";
/// Maximum size of a greeting in bytes; a longer one is not from a Starling node.
const GREETING_MAX_BYTES: usize = 1024;

/// Identifies a node to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Greeting {
    /// Host id of the node.
    pub host_id: HostId,
    /// Number of the node's start.
    pub generation: u64,
    /// Name of the node's cluster, as configured.
    pub cluster_name: String,
    /// Id of the node's cluster; `None` before it has founded or joined one.
    pub cluster_id: Option<Uuid>,
    /// The format version that the nodes of this cluster have to know.
    #[serde(with = "Since::<2>")]
    pub cluster_format: FormatVersion,
    /// The newest format version that the node knows; comes from the greeting's header.
    #[serde(skip)]
    pub newest_format: FormatVersion,
}

impl Greeting {
    /// The greeting of a node that does not belong to a cluster yet.
    pub fn new(host_id: HostId, generation: u64, cluster_name: &str) -> Self {
        Greeting {
            host_id,
            generation,
            cluster_name: cluster_name.to_owned(),
            cluster_id: None,
            cluster_format: FormatVersion::OLDEST,
            newest_format: FormatVersion::NEWEST,
        }
    }
}

fn lane_from_code(code: u8) -> Result<Lane> {
    Lane::ALL.get(usize::from(code)).copied().with_context(|| format!("unknown lane {code}"))
}

/// Sends the greeting of a lane.
pub async fn write(stream: &mut quinn::SendStream, lane: Lane, greeting: &Greeting) -> Result<()> {
    let is_oldest = greeting.newest_format == FormatVersion::OLDEST;
    // Format version 1 does not have the field.
    let cluster_format = if is_oldest { FormatVersion::OLDEST } else { greeting.cluster_format };
    let body = codec::encode_as(greeting.newest_format, &Greeting { cluster_format, ..greeting.clone() })?;
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&[greeting.newest_format.to_byte(), lane as u8]);
    bytes.extend_from_slice(&u16::try_from(body.len()).context("cluster name too long")?.to_le_bytes());
    bytes.extend_from_slice(&body);
    stream.write_all(&bytes).await?;
    Ok(())
}

/// Receives the greeting of a lane. `newest` is the newest format version that this node uses.
pub async fn read(stream: &mut quinn::RecvStream, newest: FormatVersion) -> Result<(Lane, Greeting)> {
    let mut header = [0u8; 8];
    stream.read_exact(&mut header).await?;
    if &header[..4] != MAGIC {
        bail!("not a Starling node");
    }
    let Some(theirs) = FormatVersion::from_byte(header[4]) else {
        bail!("message version {} is not spoken here, only {} and later", header[4], FormatVersion::OLDEST.to_byte());
    };
    let lane = lane_from_code(header[5])?;
    let length = usize::from(u16::from_le_bytes([header[6], header[7]]));
    if length > GREETING_MAX_BYTES {
        bail!("greeting of {length} bytes");
    }
    let mut body = vec![0u8; length];
    stream.read_exact(&mut body).await?;
    // Greetings in newer versions may have more fields at the end.
    let (greeting, rest): (Greeting, _) = codec::decode_first_as(theirs.min(newest), &body)?;
    if theirs <= newest && !rest.is_empty() {
        bail!("{} bytes after the greeting", rest.len());
    }
    Ok((lane, Greeting { newest_format: theirs, ..greeting }))
}
