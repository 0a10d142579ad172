//! Clocks that are an hour or a year ahead under load. After their correction, the operator runs `starling admin accept-clocks`.

use std::sync::atomic::Ordering;

use starling_assembly::client::ClientRequest;
use starling_assembly::{ClockFinding, ClockSurvey};

use crate::features::Feature;
use crate::machine::{Life, Machine};
use crate::platform::EPOCH_US;
use crate::random::Random;
use crate::world::{Event, Phase, World};

const DAY_S: i64 = 86_400;
/// The leads that are too long to wait for, in seconds.
const FAR_LEADS_S: [i64; 2] = [3_600, 365 * DAY_S];
/// How long the request of a driver with a former time may take to arrive, by the manual, in microseconds.
const REQUEST_AGE_US: i64 = 15_000_000;
/// Interval between two polls of a survey, in microseconds.
pub const POLL_US: u64 = 100_000;
/// Range of the operator's pause between two commands, in microseconds.
const PAUSE_US: (u64, u64) = (300_000, 5_000_000);

/// A command in flight.
#[derive(Clone, Copy, Debug)]
pub struct Command {
    node: usize,
    life: u32,
    survey: ClockSurvey,
}

/// Sometimes replaces the error of the clocks by a far lead. Both are in seconds.
pub fn sometimes_far(random: &mut Random, error_s: i64) -> i64 {
    if error_s != 0 && random.one_in(3) { random.pick(&FAR_LEADS_S) } else { error_s }
}

impl World {
    /// Whether the clocks of this seed get so far ahead that the operator has to accept them.
    pub(crate) fn has_far_clocks(&self) -> bool {
        FAR_LEADS_S.contains(&self.shape.clock_lead_s())
    }

    /// Tells the oracle that a node whose clock was a year ahead may have let earlier hints expire. If most clocks are that far
    /// ahead, all nodes follow them.
    pub(crate) fn forget_expired_hints(&mut self, node: usize) {
        let expired_ms = (EPOCH_US as u64 + self.now()) / 1_000 + DAY_S as u64 * 1_000;
        if self.shape.clock_lead_s() > DAY_S {
            let is_far = |machine: &&Machine| machine.clock.ahead_us.load(Ordering::Relaxed) > DAY_S * 1_000_000;
            let are_most_far = 2 * self.machines.iter().filter(is_far).count() > self.shape.nodes;
            let affected = if are_most_far { &mut self.machines[..] } else { &mut self.machines[node..=node] };
            affected.iter_mut().for_each(|machine| machine.kept_hints.retain(|(hint, _)| hint.created_ms > expired_ms));
        }
    }

    /// The operator runs the command now and then on any node, unless a clock is still far ahead. Mostly it has to change nothing.
    pub(crate) fn accept_clocks(&mut self, command: Option<Command>) {
        if !self.has_far_clocks() || self.phase == Phase::Final {
            return;
        }
        let command = command.or_else(|| {
            let far_us = self.shape.clock_lead_s() * 1_000_000;
            let is_corrected = self.machines.iter().all(|one| one.clock.ahead_us.load(Ordering::Relaxed) < far_us);
            let node = self.random.below(self.machines.len() as u64) as usize;
            self.begin_command(node).filter(|_| is_corrected)
        });
        let running = command.filter(|command| self.poll_command(*command).is_none());
        let delay_us = if running.is_some() { POLL_US } else { self.random.between(PAUSE_US.0, PAUSE_US.1) };
        self.after(delay_us, Event::AcceptClocks(running));
    }

    pub(crate) fn begin_command(&self, node: usize) -> Option<Command> {
        let machine = &self.machines[node];
        Some(Command { node, life: machine.lives, survey: ClockSurvey::begin(&machine.life.as_ref()?.node) })
    }

    /// Continues a command. Once it has ended, returns whether it has asked for a change of the log, or why it has failed.
    pub(crate) fn poll_command(&mut self, Command { node, life, survey }: Command) -> Option<Result<bool, String>> {
        let (machine, now) = (&self.machines[node], self.now());
        let running = machine.life.as_ref().filter(|_| machine.lives == life && machine.paused_until_us <= now);
        let Some(running) = running.map(|life| life.node.clone()) else { return Some(Err("the node is down".into())) };
        let outcome = match survey.poll(&running) {
            ClockFinding::Waiting(_) => None,
            ClockFinding::Refused(reason) => Some(Err(reason)),
            ClockFinding::NothingAhead => Some(Ok(false)),
            ClockFinding::Ahead { change, .. } => {
                self.trace.add_line(now, format_args!("node {node} is asked for {change:?}"));
                self.note(Feature::AcceptedClocks);
                running.epoch_log.change(change, Box::new(|_| ()));
                Some(Ok(true))
            }
        };
        self.carry_out(node);
        outcome
    }

    /// Whether a driver could send this timestamp if its clock were as far behind as this seed's wrong clocks. After their correction, the
    /// manual lets such a driver win over earlier writes.
    fn shows_clocks_behind(&self, timestamp_us: i64) -> bool {
        let behind_us = self.shape.mix.as_ref().map_or(0, |mix| -mix.clock_error_s * 1_000_000);
        let (age_us, skew_us) =
            (EPOCH_US + self.now() as i64 - timestamp_us, self.machines[0].max_clock_skew_us() as i64);
        behind_us > skew_us && age_us > skew_us && (-skew_us..=REQUEST_AGE_US + skew_us).contains(&(age_us - behind_us))
    }

    /// Moves a request's timestamp into its statement, if the coordinator may replace a driver's timestamp by design. Most oracles rely on
    /// the timestamp.
    pub(crate) fn with_kept_timestamp(&self, coordinator: &Life, mut request: ClientRequest) -> ClientRequest {
        let clock = coordinator.node.clock();
        let is_ahead = clock.now_us() > EPOCH_US + (self.now() + self.machines[0].max_clock_skew_us() / 2) as i64;
        let may_replace = self.has_far_clocks() && clock.stamp_lead_us() > 0
            || clock.reads_before_writes()
            || is_ahead && clock.may_mistake_drivers_timestamps();
        if let ClientRequest::Query { text, parameters } = &mut request
            && let Some(timestamp_us) =
                parameters.timestamp_us.take_if(|at_us| may_replace || self.shows_clocks_behind(*at_us))
        {
            *text = using_timestamp(text, timestamp_us);
        }
        request
    }
}

fn using_timestamp(text: &str, timestamp_us: i64) -> String {
    let using = format!(" USING TIMESTAMP {timestamp_us}");
    let (found, replacement) = match text.split(' ').next() {
        Some("BEGIN") => (" BATCH ", format!(" BATCH{using} ")),
        _ if text.contains(" USING ") => (" USING ", format!("{using} AND ")),
        Some("UPDATE") => (" SET ", format!("{using} SET ")),
        Some("DELETE") => (" WHERE ", format!("{using} WHERE ")),
        _ => return format!("{text}{using}"),
    };
    text.replacen(found, &replacement, 1)
}
