//! Counts the keys and bytes that requests and background jobs read, write and send. See docs/SIMULATION.md.

mod bill;
mod engine;
mod ledger;

use starling_assembly::Node;
use starling_assembly::background::{NodeJob, Step};
use starling_storage::store::IndexStep;

#[doc(hidden)]
pub use bill::{Bill, Item, Topic};
pub(crate) use engine::Metered;
pub(crate) use ledger::Ledger;
pub use ledger::{Activity, Amount, Costs, Payer};

use crate::world::World;

/// A job takes at most this many steps in one tick.
const STEPS_MAX: usize = 64;

/// The jobs of the pure code.
const JOBS: [(NodeJob, Payer); 11] = [
    (NodeJob::Watermark, Payer::Membership),
    (NodeJob::Hints, Payer::Hints),
    (NodeJob::BatchReplay, Payer::Transactions),
    (NodeJob::PaxosSweep, Payer::Transactions),
    (NodeJob::StreamOut, Payer::Repair),
    (NodeJob::StreamIn, Payer::Repair),
    (NodeJob::Repair, Payer::Repair),
    (NodeJob::Verify, Payer::Scrub),
    (NodeJob::Scrub, Payer::Scrub),
    (NodeJob::Streams, Payer::Streams),
    (NodeJob::Views, Payer::Views),
];

/// Runs a job until it has to wait.
pub(crate) fn run_job(node: &Node, job: NodeJob) {
    let _ = (0..STEPS_MAX).take_while(|_| matches!(node.step(job), Step::Worked { .. })).count();
}

impl World {
    /// Lets a payer pay for the work from now on, if this world counts costs.
    pub(crate) fn set_payer(&self, payer: Payer) {
        self.ledger.iter().for_each(|ledger| ledger.set_payer(payer));
    }

    /// Gives each job of a node a turn, at its own cost.
    pub(crate) fn metered_tick(&mut self, node: usize) {
        self.metered(node, Payer::Membership, |running| {
            running.on_cluster_time();
            running.clock().keep_ceiling_ahead();
        });
        for (job, payer) in JOBS {
            self.metered(node, payer, |running| run_job(running, job));
        }
        self.metered(node, Payer::Indexes, |running| {
            let step = || running.maintain_indexes(false).expect("the disk works");
            let _ = (0..STEPS_MAX).take_while(|_| !matches!(step(), IndexStep::Idle)).count();
        });
    }

    fn metered(&mut self, node: usize, payer: Payer, work: impl FnOnce(&Node)) {
        let Some(life) = &self.machines[node].life else { return };
        self.set_payer(payer);
        work(&life.node);
        self.carry_out(node);
    }
}
