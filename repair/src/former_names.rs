//! Names from earlier releases, kept so that programs still compile. No node uses them.

pub mod streaming_share {
    //! Decides how much CPU time streaming may use, from the latency of the client requests that this node coordinates.
    //!
    //! While no range moves, the controller learns the latency without streaming: the baseline. While ranges move, it compares
    //! each short window of requests with the baseline. The share rises by a small step after a fast window, and is halved after
    //! a slow window. Shares are in percent of one core, and times are monotonic microseconds.

    /// Shortest window, in microseconds. A shorter window reacts sooner, and is judged by fewer requests.
    pub const WINDOW_US: u64 = 250_000;
    /// The lowest share. It keeps streaming from starving.
    pub const FLOOR_PERCENT: u64 = 5;
    /// The highest share: streaming runs on one thread.
    pub const FULL_PERCENT: u64 = 100;
    /// What a fast window adds to the share. 2 to 20.
    const STEP_PERCENT: u64 = 5;
    /// Pairs of a quantile and a factor. A window is slow if one of these quantiles exceeds the baseline's by its factor.
    const TOLERANCES: [(f64, f64); 2] = [(0.5, 2.0), (0.99, 1.75)];
    /// A window is extended until it has this many requests, or has lasted [`WINDOW_MAX_US`].
    const WINDOW_REQUESTS: u64 = 50;
    /// Longest window, in microseconds.
    const WINDOW_MAX_US: u64 = 2_000_000;
    /// A window with fewer requests than this says nothing about the latency.
    const WINDOW_REQUESTS_MIN: u64 = 10;
    /// Number of windows over which the baseline is averaged. With more windows, it follows a change of the load later.
    const BASELINE_WINDOWS: f64 = 64.0;
    /// Number of windows that the baseline needs before it is used.
    const BASELINE_WINDOWS_MIN: u32 = 4;
    /// After this many slow windows in a row at the floor, the load is taken to be the cause, and the baseline learns from further
    /// slow windows. Otherwise a load that rises during a long join would keep streaming at the floor.
    const SLOW_AT_FLOOR_MAX: u32 = 8;

    /// What the controller needs to know about the node.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ShareConditions {
        /// Whether any range of the cluster is moving. Streaming between other nodes affects this node's clients too.
        pub is_moving: bool,
        /// The share to begin with, and to keep while this node coordinates too few requests to judge their latency.
        pub default_percent: u64,
        /// The operator's limit. It takes precedence over [`FLOOR_PERCENT`].
        pub limit_percent: u64,
    }

    /// The controller of streaming's share of the CPU.
    #[derive(Debug)]
    pub struct StreamingShare {
        /// Upper bounds of the histogram's buckets. A last bucket without a bound follows.
        bounds_us: &'static [u64],
        /// The histogram at the start of the current window.
        counts_before: Vec<u64>,
        window_began_us: u64,
        /// For each bucket, a moving sum of the fraction of a window's requests that fell into it.
        baseline: Vec<f64>,
        baseline_windows: u32,
        slow_at_floor: u32,
        /// The share that the latency allows; `None` while no range moves, or the latency is unknown.
        allowed_percent: Option<u64>,
    }

    impl StreamingShare {
        /// A controller without a baseline, for a latency histogram with these upper bounds.
        pub fn new(bounds_us: &'static [u64]) -> Self {
            StreamingShare {
                bounds_us,
                counts_before: vec![0; bounds_us.len() + 1],
                window_began_us: 0,
                baseline: vec![0.0; bounds_us.len() + 1],
                baseline_windows: 0,
                slow_at_floor: 0,
                allowed_percent: None,
            }
        }

        /// The share that streaming may use now, from 1 to [`FULL_PERCENT`].
        pub fn percent(&self, conditions: ShareConditions) -> u64 {
            self.allowed_percent
                .unwrap_or(conditions.default_percent)
                .min(conditions.limit_percent)
                .clamp(1, FULL_PERCENT)
        }

        /// Takes the number of requests in each bucket since the node started. Call it every [`WINDOW_US`].
        pub fn observe(&mut self, now_us: u64, counts: &[u64], conditions: ShareConditions) {
            let window: Vec<u64> =
                counts.iter().zip(&self.counts_before).map(|(now, before)| now.saturating_sub(*before)).collect();
            let (requests, length_us) = (window.iter().sum::<u64>(), now_us.saturating_sub(self.window_began_us));
            if length_us < WINDOW_US || requests < WINDOW_REQUESTS && length_us < WINDOW_MAX_US {
                return;
            }
            (self.counts_before, self.window_began_us) = (counts.to_vec(), now_us);
            if requests < WINDOW_REQUESTS_MIN {
                (self.allowed_percent, self.slow_at_floor) = (None, 0);
                return;
            }
            let window: Vec<f64> = window.iter().map(|count| *count as f64 / requests as f64).collect();
            if conditions.is_moving && self.baseline_windows >= BASELINE_WINDOWS_MIN {
                return self.adjust(&window, self.percent(conditions));
            }
            // If streaming began before the load, the latency at the floor is the best available baseline.
            self.learn(&window);
            (self.allowed_percent, self.slow_at_floor) = (conditions.is_moving.then_some(FLOOR_PERCENT), 0);
        }

        /// Raises or lowers the share after a window in which streaming had `percent`.
        fn adjust(&mut self, window: &[f64], percent: u64) {
            let is_slow = TOLERANCES.iter().any(|(quantile, factor)| {
                self.quantile_us(window, *quantile) > factor * self.quantile_us(&self.baseline, *quantile)
            });
            self.slow_at_floor =
                if is_slow && percent <= FLOOR_PERCENT { self.slow_at_floor.saturating_add(1) } else { 0 };
            if self.slow_at_floor > SLOW_AT_FLOOR_MAX {
                self.learn(window);
            }
            let next = if is_slow { percent / 2 } else { percent + STEP_PERCENT };
            self.allowed_percent = Some(next.clamp(FLOOR_PERCENT, FULL_PERCENT));
        }

        fn learn(&mut self, window: &[f64]) {
            for (sum, fraction) in self.baseline.iter_mut().zip(window) {
                *sum += fraction - *sum / BASELINE_WINDOWS;
            }
            self.baseline_windows = self.baseline_windows.saturating_add(1);
        }

        /// A quantile of a histogram. It is interpolated within its bucket, because a bucket is almost as wide as the tolerance.
        fn quantile_us(&self, weights: &[f64], quantile: f64) -> f64 {
            let (mut rank, mut lower_us) = (quantile * weights.iter().sum::<f64>(), 0.0);
            for (weight, upper_us) in weights.iter().zip(self.bounds_us.iter().map(|bound| *bound as f64)) {
                if rank < *weight {
                    return lower_us + (upper_us - lower_us) * rank / weight;
                }
                (rank, lower_us) = (rank - weight, upper_us);
            }
            lower_us
        }
    }
}
