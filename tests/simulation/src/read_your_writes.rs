//! Operations that test read-your-writes. Each client writes rising numbers into two registers of its own (the table
//! `sim.diaries`), with timestamps from the server: into one through a fixed coordinator, into the other through any node,
//! with the clock stamp of the last response in each request.

use starling_assembly::client::{ClientRequest, ClientResponse};
use starling_cql_lite::protocol::error::CqlError;

use crate::clients::{self, ClientOperation};
use crate::platform::EPOCH_US;
use crate::world::World;

/// How far a clock stamp is ahead that nodes must not adopt, in microseconds.
const FAR_AHEAD_US: u64 = 1_000_000_000;

/// The key of a client's register. `carries`: requests carry the clock stamp, and any node may coordinate them.
fn key_of(client: usize, carries: bool) -> i32 {
    2 * client as i32 + i32::from(carries)
}

/// The fixed coordinator of an operation, if it has one.
pub fn only_coordinator(operation: &ClientOperation, client: usize, nodes: usize) -> Option<usize> {
    match operation {
        ClientOperation::Noting { key, .. } | ClientOperation::Recalling { key } if *key == key_of(client, false) => {
            Some(client % nodes)
        }
        _ => None,
    }
}

/// The problem with the response to a read whose stamp is minutes ahead. The node must answer, and must not adopt the stamp.
pub fn far_ahead_stamp_problem(response: &ClientResponse) -> Option<String> {
    matches!(response, ClientResponse::Error(CqlError::IsBootstrapping(_)))
        .then(|| format!("a read with a stamp from the future was refused: {}", clients::response_summary(response)))
}

impl World {
    /// Draws an operation on one of the client's own registers.
    pub(crate) fn draw_read_your_writes(&mut self, client: usize) -> (ClientOperation, ClientRequest) {
        if !self.shape.is_calm && self.random.one_in(40) {
            let stamp = EPOCH_US as u64 + self.now() + FAR_AHEAD_US + self.shape.clock_lead_s() as u64 * 2_000_000;
            return (ClientOperation::Misleading, clients::read_own(key_of(client, true), Some(stamp)));
        }
        let carries = self.random.one_in(2);
        let (key, stamp) = (key_of(client, carries), carries.then_some(self.clients[client].stamp));
        if self.random.one_in(3) {
            return (ClientOperation::Recalling { key }, clients::read_own(key, stamp));
        }
        let number = self.oracle.read_your_writes.write_begins(key);
        (ClientOperation::Noting { key, number }, clients::write_own(key, number, stamp))
    }

    /// Keeps the highest clock stamp that the client has seen in responses.
    pub(crate) fn observe_stamp(&mut self, client: usize, request: u64, stamp: u64) {
        let asking = &mut self.clients[client];
        if asking.request == request {
            asking.stamp = asking.stamp.max(stamp);
        }
    }
}
