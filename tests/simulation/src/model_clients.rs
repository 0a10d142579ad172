//! Runs the clients that use wide partitions and check them against a model ([`ModelClient`]).

use starling_assembly::client::{ClientRequest, ClientResponse};

use crate::clients::Client;
use crate::focus::Focus;
use crate::platform::EPOCH_US;
use crate::random::Random;
use crate::shape::{Clocks, Shape};
use crate::wide::{ClockError, ModelClient};
use crate::world::{Phase, World};

/// Gives wide partitions to every second client. The first one creates the tables and uses registers.
pub fn with_model_clients(mut clients: Vec<Client>, shape: &Shape, random: &mut Random) -> Vec<Client> {
    // These clients also write and read at TWO, and two of four replicas need not overlap.
    if shape.focus == Some(Focus::FourReplicas) {
        return clients;
    }
    // Four times the error of good clocks.
    let clock_error = if shape.clocks == Clocks::Good { ClockError::Within(20_000) } else { ClockError::Unknown };
    for (number, client) in clients.iter_mut().enumerate().skip(1).step_by(2) {
        let model_client =
            ModelClient::new(number as i32, shape.datacenters, shape.loses_single_copies(), clock_error, random);
        client.model_client = Some(if shape.is_calm { model_client.plain() } else { model_client });
    }
    clients
}

impl World {
    /// The true time, in microseconds since 1970.
    fn exact_us(&self) -> i64 {
        EPOCH_US + self.now() as i64
    }

    /// The next request on wide partitions; `None` if the client has none, or all have been read.
    pub(crate) fn next_model_request(&mut self, client: usize) -> Option<ClientRequest> {
        let (now_us, has_lost_disk) = (self.exact_us(), self.has_lost_disk());
        let model_client = self.clients[client].model_client.as_mut()?;
        match self.phase {
            Phase::Setup | Phase::Convergence => None,
            Phase::Faults | Phase::Healing => Some(model_client.next(&mut self.random, now_us)),
            Phase::Final => model_client.next_final_request(now_us, has_lost_disk),
        }
    }

    /// A request on wide partitions has completed. Returns what is wrong with the response.
    pub(crate) fn end_model_request(&mut self, client: usize, response: Option<&ClientResponse>) -> Option<String> {
        let now_us = self.exact_us();
        let model_client = self.clients[client].model_client.as_mut()?;
        match model_client.answered(now_us, response) {
            Ok(is_success) => {
                self.acknowledged += u64::from(is_success);
                None
            }
            Err(problem) => Some(problem),
        }
    }

    /// Whether all wide partitions have been read after the faults.
    pub(crate) fn model_clients_are_done(&self) -> bool {
        self.clients.iter().filter_map(|client| client.model_client.as_ref()).all(ModelClient::is_done)
    }
}
