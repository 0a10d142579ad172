//! Runs the clients that use wide partitions and check them against a model ([`ModelClient`]).

use starling_assembly::client::{ClientRequest, ClientResponse};

use crate::clients::{Client, ClientOperation};
use crate::platform::EPOCH_US;
use crate::random::Random;
use crate::shape::{Clocks, Shape};
use crate::wide::{ClockError, ModelClient};
use crate::world::{Phase, World};

/// Gives wide partitions to the clients of the workload with this index.
pub fn give_models(clients: &mut [Client], workload: Option<usize>, shape: &Shape, random: &mut Random) {
    let has_good_clocks = shape.clocks == Clocks::Good && shape.mix.as_ref().is_none_or(|mix| mix.clock_error_s == 0);
    // Four times the error of good clocks.
    let clock_error = if has_good_clocks { ClockError::Within(20_000) } else { ClockError::Unknown };
    for (number, client) in clients.iter_mut().enumerate().filter(|(_, client)| Some(client.workload) == workload) {
        let model_client = ModelClient::new(number as i32, shape, clock_error, random);
        client.model_client = Some(if shape.is_calm { model_client.plain() } else { model_client });
    }
}

impl World {
    /// The true time, in microseconds since 1970.
    fn exact_us(&self) -> i64 {
        EPOCH_US + self.now() as i64
    }

    /// Lets a client send its next request on wide partitions, or wait.
    pub(crate) fn model_step(&mut self, client: usize) {
        let node = self.pick_node(client).filter(|_| !self.skips_operation());
        match node.and_then(|node| Some((node, self.next_model_request(client)?))) {
            Some((node, body)) => self.send_request(client, node, ClientOperation::Owning, body),
            None => self.idle(client),
        }
    }

    /// The next request on wide partitions; `None` if all have been read.
    fn next_model_request(&mut self, client: usize) -> Option<ClientRequest> {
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
