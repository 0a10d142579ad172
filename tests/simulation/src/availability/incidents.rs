//! Long faults of one node or one datacenter, and restarts of all nodes. The other nodes get no faults, so their requests can be judged.

use clap::ValueEnum;

use crate::nemesis::Fault;
use crate::random::Random;
use crate::shape::Shape;
use crate::transactions::{Envelope, Treatment};
use crate::world::{Event, World};

const SECOND_US: u64 = 1_000_000;
/// A fault of this length lasts until all faults end, in microseconds.
const LASTING_US: u64 = 1_000 * SECOND_US;
/// How long the clocks are ahead in [`Incident::IdleClocks`], in seconds.
const IDLE_AHEAD_S: u64 = 8;

/// The trouble of a seed that has no random faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Incident {
    /// One disk takes seconds for each sync.
    SlowDisk,
    /// One disk is full.
    FullDisk,
    /// One node can only send, or only receive.
    OneWayLinks,
    /// One link is cut, while both of its nodes reach all others.
    CutLink,
    /// One node restarts every few seconds.
    RestartLoop,
    /// One node pauses again and again.
    Pauses,
    /// One clock is wrong, since a jump or since a start. Another node may be stopped.
    WrongClock,
    /// The clocks of one datacenter jump, and its nodes are stopped later.
    DatacenterClocks,
    /// One datacenter is cut off, or loses power.
    LostDatacenter,
    /// All nodes lose power, and start one by one. The first may have a wrong clock for a while.
    ColdStart,
    /// A node with a wrong clock wants to join.
    WrongNewcomer,
    /// All clocks are ahead for some seconds, in which no probes are sent.
    IdleClocks,
}

/// An incident with the choices of a seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub incident: Incident,
    /// The error of the wrong clocks, in seconds; 0 if all are right.
    pub clock_error_s: i64,
    /// The nodes whose messages the workloads may also lose.
    victims: Vec<usize>,
    /// The faults, each with its delay after the start of the load, in seconds.
    faults: Vec<(u64, Fault)>,
}

impl Incident {
    /// The numbers of nodes, of datacenters and of replicas in each datacenter, when the incident runs without other workloads.
    pub(crate) fn cluster(self) -> (usize, usize, usize) {
        match self {
            Incident::WrongClock => (3, 1, 3),
            Incident::DatacenterClocks => (4, 2, 2),
            Incident::LostDatacenter => (6, 2, 3),
            Incident::WrongNewcomer | Incident::IdleClocks => (1, 1, 1),
            _ => (5, 1, 3),
        }
    }

    fn draw_clock_error_s(self, random: &mut Random) -> i64 {
        match self {
            Incident::WrongClock | Incident::DatacenterClocks | Incident::WrongNewcomer => {
                random.pick(&[-10, -25, 25, 3_600])
            }
            Incident::ColdStart => random.pick(&[0, -25, 3_600, 365 * 86_400]),
            Incident::IdleClocks => 3_600,
            _ => 0,
        }
    }
}

fn restart(node: usize, after_s: u64) -> Fault {
    Fault::Crash { node, back_after_us: after_s * SECOND_US + 300_000 }
}

impl Plan {
    pub fn drawn(incident: Incident, random: &mut Random, shape: &Shape) -> Plan {
        let mut order: Vec<usize> = (0..shape.nodes).collect();
        order.sort_by_cached_key(|_| random.bits());
        let is_wide =
            matches!(incident, Incident::DatacenterClocks | Incident::LostDatacenter) && shape.datacenters > 1;
        let is_victim =
            |node: &usize| *node == order[0] || is_wide && shape.datacenter(*node) == shape.datacenter(order[0]);
        let victims = order.iter().copied().filter(is_victim).collect();
        let mut plan =
            Plan { incident, clock_error_s: incident.draw_clock_error_s(random), victims, faults: Vec::new() };
        plan.faults = plan.draw_faults(random, &order);
        if random.one_in(4) {
            plan.faults.extend((18..).zip(&order).map(|(at_s, node)| (at_s, restart(*node, 0))));
        }
        if random.one_in(2) {
            plan.victims.clear();
        }
        plan
    }

    /// Whether the workloads also lose and delay messages.
    pub(super) fn loses_messages(&self) -> bool {
        !self.victims.is_empty()
    }

    /// `order` has all nodes, beginning with a victim.
    fn draw_faults(&self, random: &mut Random, order: &[usize]) -> Vec<(u64, Fault)> {
        let (node, others, ahead_us) = (order[0], &order[1..], self.clock_error_s * 1_000_000);
        let (at_s, every_s, is_first_form) = (random.below(3), random.between(2, 6), random.one_in(2));
        let repeated = |fault: Fault| (0..20).map(|round| (at_s + round * every_s, fault.clone())).collect();
        let stop = |nodes: &[usize]| Fault::CrashMany { nodes: nodes.to_vec(), back_after_us: LASTING_US };
        let set_clocks = |at_s: u64, nodes: &[usize], ahead_us: i64| {
            Vec::from_iter(nodes.iter().map(|&node| (at_s, Fault::Clock { node, ahead_us })))
        };
        let only = |fault: Fault| vec![(at_s, fault)];
        match self.incident {
            Incident::SlowDisk => only(Fault::DiskSlow { node, by_us: every_s * SECOND_US / 2, for_us: LASTING_US }),
            Incident::FullDisk => only(Fault::DiskFull { node, for_us: LASTING_US }),
            Incident::OneWayLinks => {
                only(Fault::Partition { side: if is_first_form { vec![node] } else { others.to_vec() }, one_way: true })
            }
            Incident::CutLink => only(Fault::Cut { a: node, b: others[0], one_way: is_first_form }),
            Incident::RestartLoop => repeated(restart(node, random.below(2))),
            Incident::Pauses => repeated(Fault::Pause { node, for_us: (every_s - 1) * SECOND_US }),
            Incident::WrongClock => {
                let mut faults = set_clocks(3, &[node], ahead_us);
                faults.extend(is_first_form.then(|| (3, restart(node, 0))));
                faults.extend(random.one_in(2).then(|| (3 * at_s, stop(&others[..1]))));
                faults
            }
            Incident::DatacenterClocks => {
                [set_clocks(at_s, &self.victims, ahead_us), vec![(16, stop(&self.victims))]].concat()
            }
            Incident::LostDatacenter if is_first_form => only(stop(&self.victims)),
            Incident::LostDatacenter => {
                only(Fault::Partition { side: self.victims.clone(), one_way: random.one_in(2) })
            }
            Incident::ColdStart => {
                let starts = (9..).zip(others).map(|(after_s, node)| (1, restart(*node, after_s)));
                let clocks =
                    [set_clocks(1, &[node], ahead_us), set_clocks(if is_first_form { 9 } else { 16 }, &[node], 0)];
                starts.chain([(1, restart(node, 0))]).chain(clocks.concat()).collect()
            }
            Incident::WrongNewcomer => vec![(6, Fault::Newcomer { ahead_us })],
            Incident::IdleClocks => [set_clocks(1, order, ahead_us), set_clocks(1 + IDLE_AHEAD_S, order, 0)].concat(),
        }
    }
}

impl World {
    pub(crate) fn incident(&self) -> Option<&Plan> {
        self.shape.mix.as_ref()?.plan.as_ref()
    }

    /// Schedules the faults of an incident, when the load begins.
    pub(crate) fn begin_incident(&mut self, plan: &Plan) {
        let now = self.now();
        self.trace.add_line(now, format_args!("the incident is {:?}", plan.incident));
        plan.faults.iter().for_each(|(at_s, fault)| self.after(at_s * SECOND_US, Event::Fault(fault.clone())));
    }

    /// Whether the probes have to rest.
    pub(super) fn is_idle_incident(&self) -> bool {
        self.incident().is_some_and(|plan| plan.incident == Incident::IdleClocks)
            && !self.health.is_healthy(0, self.now())
    }

    /// Lets a workload's treatment of a message hit only the victims of an incident, and records it as a fault.
    pub(crate) fn confine(&mut self, message: &Envelope, treatment: Treatment) -> Treatment {
        let (from, to) = match treatment {
            Treatment::Deliver => return treatment,
            Treatment::KillBeforeSending | Treatment::KillAfterSending => (message.from, message.from),
            Treatment::KillReceiver => (message.to, message.to),
            Treatment::Drop | Treatment::Delay(_) | Treatment::Hold => (message.from, message.to),
        };
        let (a, b) = match self.incident().map(|plan| [from, to].into_iter().find(|node| plan.victims.contains(node))) {
            Some(None) => return Treatment::Deliver,
            Some(Some(victim)) => (victim, victim),
            None => (from, to),
        };
        self.health.note_injected(a, b, self.now());
        treatment
    }
}
