//! Stages of rising rates: what the highest rate is at which latency stays within a limit.

mod search;

use std::str::FromStr;
use std::time::Duration;

use clap::Args;

use crate::outcome::PhaseResult;
use crate::processes::ClientUse;
use crate::summary::{LatencySummary, QUANTILES};
pub use search::Search;

/// Arguments that make a run one of stages.
#[derive(Args, Clone, Debug)]
pub struct StageArgs {
    /// Raise the rate in stages, from `--rate` on, until this quantile of latency (or `max`) is above this limit or
    /// operations fail, and tell the highest rate that was kept. Each stage has its own warm-up.
    #[arg(long, value_name = "QUANTILE=MILLISECONDS", requires = "rate", conflicts_with = "operations")]
    pub until: Option<Limit>,
    /// How much each stage raises the rate, in percent.
    #[arg(long, value_name = "PERCENT", default_value_t = 50, requires = "until", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub raise: u32,
}

/// What latency must not exceed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limit {
    /// The quantile's name.
    pub name: &'static str,
    /// Its place among the quantiles of a summary; `None` for the maximum.
    place: Option<usize>,
    /// The limit in milliseconds.
    pub limit_ms: f64,
}

impl FromStr for Limit {
    type Err = String;

    fn from_str(text: &str) -> Result<Limit, String> {
        let (name, limit) = text.split_once('=').ok_or("it is not QUANTILE=MILLISECONDS")?;
        let place = QUANTILES.iter().position(|(known, _)| *known == name);
        let name = match place {
            Some(place) => QUANTILES[place].0,
            None if name == "max" => "max",
            None => return Err(format!("`{name}` is none of {}, max", QUANTILES.map(|(name, _)| name).join(", "))),
        };
        match limit.parse() {
            Ok(limit_ms) if limit_ms > 0.0 && f64::is_finite(limit_ms) => Ok(Limit { name, place, limit_ms }),
            _ => Err(format!("`{limit}` is no number of milliseconds above 0")),
        }
    }
}

impl Limit {
    /// How far behind its schedule a stage of this length can be only if it will not be kept: by then, more operations have
    /// waited too long than the quantile leaves out.
    pub fn hopeless_behind(&self, stage: Duration) -> Duration {
        let quantile = self.place.map_or(1.0, |place| QUANTILES[place].1);
        Duration::from_secs_f64((self.limit_ms / 1e3).min(3_600.0)) + stage.mul_f64(1.0 - quantile)
    }

    /// The latency that the limit is about, in milliseconds.
    pub fn latency_ms(&self, latency: &LatencySummary) -> f64 {
        self.place.map_or(latency.max_us, |place| latency.quantiles_us[place]) as f64 / 1e3
    }
}

/// How one stage went.
#[derive(Clone, Debug, PartialEq)]
pub struct Stage {
    /// Operations to start per second.
    pub rate_per_s: u64,
    /// Operations that succeeded per second.
    pub throughput_per_s: f64,
    /// Latencies of all operations together.
    pub latency: LatencySummary,
    /// Operations that failed.
    pub failures: u64,
    /// Whether the stage was ended early, as it could not be kept any more.
    pub is_cut: bool,
    /// Whether latency stayed within the limit, without failures.
    pub is_kept: bool,
    /// How busy this program was.
    pub client: ClientUse,
}

impl Stage {
    /// Judges a stage.
    pub fn new(rate_per_s: u64, outcome: &PhaseResult, client: ClientUse, limit: &Limit) -> Stage {
        let latency = LatencySummary::new(&outcome.tally.together_us());
        let (failures, is_cut) = (outcome.tally.failures(), outcome.given_up > 0);
        let is_kept = failures == 0 && !is_cut && limit.latency_ms(&latency) <= limit.limit_ms;
        Stage { rate_per_s, throughput_per_s: outcome.throughput(), latency, failures, is_cut, is_kept, client }
    }
}

/// All stages of a run.
pub struct Stages {
    /// What latency was not to exceed.
    pub limit: Limit,
    /// The stages, in the order in which they ran.
    pub stages: Vec<Stage>,
    /// The highest rate that was kept.
    pub highest_per_s: Option<u64>,
}

impl Stage {
    /// The stage's result in words.
    pub fn verdict(&self) -> &'static str {
        match (self.is_kept, self.is_cut) {
            (true, _) => "kept",
            (false, false) => "not kept",
            (false, true) => "not kept, ended early",
        }
    }
}

impl Stages {
    /// Whether a rate may have been too high for this program and not for the servers.
    pub fn may_be_limited_by_client(&self) -> bool {
        self.stages.iter().any(|stage| !stage.is_kept && stage.client.is_busy())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outcome::Tally;

    const IDLE: ClientUse = ClientUse { cores: 0.1, threads: 1 };

    #[test]
    fn a_client_that_was_too_busy_is_known() {
        let stage = |is_kept, cores| Stage {
            rate_per_s: 1,
            throughput_per_s: 1.0,
            latency: LatencySummary::default(),
            failures: 0,
            is_cut: false,
            is_kept,
            client: ClientUse { cores, threads: 2 },
        };
        let limited = |stages| {
            let limit = "p99=1".parse().unwrap();
            Stages { limit, stages, highest_per_s: None }.may_be_limited_by_client()
        };
        assert!(limited(vec![stage(true, 0.5), stage(false, 1.9)]));
        assert!(!limited(vec![stage(true, 1.9), stage(false, 1.5)]));
    }

    #[test]
    fn limits_are_read() {
        let limit: Limit = "p99.9=2.5".parse().unwrap();
        assert_eq!((limit.name, limit.limit_ms), ("p99.9", 2.5));
        for wrong in ["", "p99", "p98=1", "p99=", "p99=-1", "p99=0", "p99=NaN", "p99=inf", "p99=1ms"] {
            assert!(wrong.parse::<Limit>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_stage_is_hopeless_once_too_many_operations_wait_too_long() {
        let behind = |limit: &str| limit.parse::<Limit>().unwrap().hopeless_behind(Duration::from_secs(30)).as_millis();
        assert_eq!([behind("p99=20"), behind("p50=20"), behind("max=20")], [320, 15_020, 20]);
    }

    #[test]
    fn a_stage_is_kept_within_the_limit_and_without_failures() {
        let judge = |limit: &str, failures: u64, given_up: u64| {
            let mut tally = Tally::new(1);
            (0..90).for_each(|_| tally.success(0, Duration::from_millis(1)));
            (0..10).for_each(|_| tally.success(0, Duration::from_millis(20)));
            (0..failures).for_each(|_| tally.failure("x".into(), Duration::ZERO));
            let outcome = PhaseResult {
                tally,
                elapsed: Duration::from_secs(1),
                given_up,
                slowest_client_share: None,
                samples: vec![],
            };
            Stage::new(100, &outcome, IDLE, &limit.parse().unwrap()).is_kept
        };
        assert!(judge("p90=2", 0, 0) && judge("max=21", 0, 0));
        assert!(!judge("p99=2", 0, 0) && !judge("max=19", 0, 0));
        assert!(!judge("p90=2", 1, 0) && !judge("p90=2", 0, 1));
    }
}
