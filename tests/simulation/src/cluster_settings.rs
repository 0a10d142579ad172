//! An operator changes the cluster's settings during the load and the faults. Every node must end up with each acknowledged value.

use std::sync::{Arc, OnceLock};

use starling_cluster::{ChangeError, ChangeRequest};

use crate::features::Feature;
use crate::random::Random;
use crate::world::{Event, World};

/// The settings with the values that a seed chooses among. No request reaches the guardrail, but all requests are measured for it.
const CHOICES: [(&str, &[&str]); 6] = [
    ("guardrails_enforced", &["true"]),
    ("column_value_size_fail_threshold", &["1GiB"]),
    ("anti_entropy_interval", &["5s", "6s"]),
    ("write_request_timeout", &["300ms", "700ms", "2s"]),
    ("read_request_timeout", &["300ms", "700ms", "2s"]),
    ("range_request_timeout", &["600ms", "4s"]),
];

/// The only change of one setting in a run.
pub(crate) struct SettingChange {
    key: &'static str,
    value: &'static str,
    acknowledged: Arc<OnceLock<()>>,
}

impl World {
    /// Schedules the changes in a third of the seeds. The other seeds draw the same numbers as without this feature.
    pub(crate) fn plan_setting_changes(&mut self, run_us: u64) {
        let mut random = Random::new(!self.seed);
        if self.options.lacks_probes || self.options.incident.is_some() || !random.one_in(3) {
            return;
        }
        for (key, values) in CHOICES {
            // The promises of availability hold for the default timeouts.
            if !(key.ends_with("timeout") && self.has_drawn(Feature::Availability)) {
                let (node, number) = (random.below(self.machines.len() as u64) as usize, self.setting_changes.len());
                self.setting_changes.push(SettingChange {
                    key,
                    value: random.pick(values),
                    acknowledged: Arc::default(),
                });
                self.after(random.below(run_us / 2), Event::ChangeSetting { node, number });
            }
        }
        if !self.has_drawn(Feature::Availability) {
            let options = random.pick(&["shares = 10", "max_requests_per_second = 20", "timeout = 200ms"]);
            self.after(random.below(run_us / 2), Event::LimitRole { node: 0, options });
        }
    }

    pub(crate) fn change_setting(&mut self, node: usize, number: usize) {
        let Some(running) = self.machines[node].life.as_ref().map(|life| life.node.clone()) else { return };
        let (SettingChange { key, value, acknowledged }, now) = (&self.setting_changes[number], self.now());
        self.trace.add_line(now, format_args!("node {node} is asked to set {key} to {value}"));
        let acknowledged = acknowledged.clone();
        let listener = move |outcome| {
            if matches!(outcome, Ok(_) | Err(ChangeError::Unconfirmed { .. })) {
                acknowledged.get_or_init(|| ());
            }
        };
        running.epoch_log.change(ChangeRequest::setting(key.to_string(), Some(value.to_string())), Box::new(listener));
        self.carry_out(node);
    }

    /// Call this once the cluster has recovered from its faults.
    pub(crate) fn check_settings(&mut self) {
        let mut missing = Vec::new();
        for change in self.setting_changes.iter().filter(|change| change.acknowledged.get().is_some()) {
            let wanted = (change.key, Some(change.value.to_owned()));
            for (node, machine) in self.machines.iter().enumerate() {
                if machine
                    .life
                    .as_ref()
                    .is_some_and(|life| life.ready && !life.node.configuration().listing().contains(&wanted))
                {
                    missing.push(format!("node {node} lacks the acknowledged setting {wanted:?}"));
                }
            }
        }
        missing.into_iter().for_each(|what| self.violation(what));
    }
}
