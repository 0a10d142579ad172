//! The CPU time, memory and disk space that the node has used in the last hour, and its round trips to other nodes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};
use starling_settings::available_processors;

use super::Reports;
use super::history::SAMPLES_MAX;
use super::parts::Parts;
use crate::server::machine::process::{clock, usage};

#[derive(Clone, Copy, Default, Serialize)]
struct Sample {
    /// Milliseconds since 1970.
    measured_at: i64,
    /// Seconds of CPU time for each second since the previous sample.
    cpu_cores: Option<f64>,
    memory_bytes: Option<u64>,
    load_bytes: Option<u64>,
    disk_free_bytes: Option<u64>,
}

#[derive(Default)]
struct History {
    /// The time of the latest sample, and the seconds of CPU time until then.
    last: Option<(Instant, f64)>,
    samples: VecDeque<Sample>,
}

impl History {
    fn add(&mut self, sample: Sample, now: Instant, cpu_s: Option<f64>) {
        let cpu_cores = self.last.zip(cpu_s).map(|((before, before_s), cpu_s)| {
            (1_000.0 * (cpu_s - before_s) / now.duration_since(before).as_secs_f64()).round() / 1_000.0
        });
        self.last = cpu_s.map(|cpu_s| (now, cpu_s));
        if self.samples.len() >= SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample { cpu_cores, ..sample });
    }
}

pub struct Resources {
    history: Mutex<History>,
    /// Asking the store for its size may wait for the disk.
    load_bytes: Parts<Option<u64>>,
}

impl Resources {
    pub(super) fn new() -> Resources {
        Resources { history: Mutex::default(), load_bytes: Parts::new(1) }
    }

    pub(super) fn sample(&self, reports: &Arc<Reports>) {
        let world = reports.world.clone();
        let (load_bytes, _) = self.load_bytes.gather(move |_| {
            let size = world.store.size();
            Some(size.disk_bytes + size.unflushed_bytes)
        });
        let sample = Sample {
            measured_at: clock::wall_us() / 1_000,
            cpu_cores: None,
            memory_bytes: usage::resident_bytes(),
            load_bytes: load_bytes[0],
            disk_free_bytes: Some(reports.world.disk.free_bytes()).filter(|bytes| *bytes != u64::MAX),
        };
        let cpu_s = usage::cpu_seconds_and_threads().map(|(cpu_s, _)| cpu_s);
        self.history.lock().add(sample, Instant::now(), cpu_s);
    }

    /// The samples, oldest first, with the limits and the present round trips.
    pub fn report(&self, Reports { node, world, .. }: &Reports) -> Value {
        let samples = Vec::from_iter(self.history.lock().samples.iter().copied());
        let peers = world.links.peers().into_iter();
        let peers = peers.map(
            |(host, peer)| json!({ "host_id": host.to_string(), "round_trip_us": peer.round_trip.as_micros() as u64 }),
        );
        let peers: Value = peers.collect();
        json!({
            "now": clock::wall_us() / 1_000,
            "cores": available_processors(),
            "memory_limit_bytes": node.settings().memory_limit.map(|limit| limit.bytes),
            "peers": peers,
            "rows": samples,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_history_has_the_cpu_time_between_samples_and_keeps_one_hour() {
        let (mut history, start) = (History::default(), Instant::now());
        for number in 0..1_000_u32 {
            let sample = Sample { measured_at: number.into(), ..Sample::default() };
            history.add(sample, start + Duration::from_secs(5) * number, Some(7.5 * f64::from(number)));
            assert_eq!(history.samples.back().unwrap().cpu_cores, (number > 0).then_some(1.5));
        }
        assert_eq!((history.samples.len(), history.samples[0].measured_at), (720, 280));
    }
}
