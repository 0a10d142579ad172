//! The settings in force. The values that every request needs also have copies that need no lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use starling_cluster::Metadata;
use starling_settings::{Configuration, Duration, Settings};
use starling_sharded_lock::ShardedLock;
use starling_storage::store::Store;

/// How long a former timeout counts for a node that starts, in milliseconds. No request lasts that long.
const FORMER_TIMEOUTS_MS: i64 = 3_600_000;

/// The longest value that the cluster has had for a timeout since a time. Both are in milliseconds.
pub(crate) fn longest_ms(metadata: &Metadata, key: &str, since_ms: i64) -> u64 {
    let timeouts = metadata.setting_since(key, since_ms).into_iter().filter_map(|text| text.parse::<Duration>().ok());
    timeouts.max().map_or(0, |timeout| timeout.ms)
}

/// A copy of a setting.
#[derive(Default)]
pub(crate) struct Number(AtomicU64);

impl Number {
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn raise_to(&self, value: u64) {
        self.0.fetch_max(value, Ordering::Relaxed);
    }

    fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }
}

pub(crate) struct LiveSettings {
    configuration: ShardedLock<Configuration>,
    store: Arc<Store>,
    has_guardrails: AtomicBool,
    pub read_timeout_ms: Number,
    pub range_timeout_ms: Number,
    pub write_timeout_ms: Number,
    /// The longest timeouts of recent times. Code that waits for requests to end uses these, because a request keeps its deadline
    /// when a timeout is lowered.
    pub longest_read_ms: Number,
    pub longest_write_ms: Number,
    /// The same for the reads of roles whose service level has no timeout.
    pub longest_plain_read_ms: Number,
    /// The duration from which a request counts as slow.
    pub slow_us: Number,
    pub tombstone_warn_threshold: Number,
}

impl LiveSettings {
    pub fn new(settings: Settings, store: Arc<Store>) -> Self {
        let live = LiveSettings {
            configuration: ShardedLock::new(settings.into()),
            store,
            has_guardrails: AtomicBool::new(false),
            read_timeout_ms: Number::default(),
            range_timeout_ms: Number::default(),
            write_timeout_ms: Number::default(),
            longest_read_ms: Number::default(),
            longest_write_ms: Number::default(),
            longest_plain_read_ms: Number::default(),
            slow_us: Number::default(),
            tombstone_warn_threshold: Number::default(),
        };
        live.with_configuration(|configuration| live.copy_values(configuration));
        live
    }

    #[inline]
    pub fn has_guardrails(&self) -> bool {
        self.has_guardrails.load(Ordering::Relaxed)
    }

    pub fn with<T>(&self, read: impl FnOnce(&Settings) -> T) -> T {
        read(self.configuration.read().settings())
    }

    pub fn with_configuration<T>(&self, read: impl FnOnce(&Configuration) -> T) -> T {
        read(&self.configuration.read())
    }

    pub fn change<T>(&self, change: impl FnOnce(&mut Configuration) -> T) -> T {
        let mut configuration = self.configuration.write();
        let throughput = configuration.settings().compaction_throughput;
        let outcome = change(&mut configuration);
        self.copy_values(&configuration);
        if configuration.settings().compaction_throughput != throughput {
            self.store.engine().limit_background_writes(configuration.settings().compaction_throughput.bytes);
        }
        outcome
    }

    /// Takes the cluster's settings from the newest metadata.
    pub fn follow(&self, metadata: &Metadata, now_ms: i64) {
        for key in ["read_request_timeout", "range_request_timeout"] {
            self.longest_read_ms.raise_to(longest_ms(metadata, key, now_ms - FORMER_TIMEOUTS_MS));
        }
        self.longest_write_ms.raise_to(longest_ms(metadata, "write_request_timeout", now_ms - FORMER_TIMEOUTS_MS));
        self.longest_read_ms.raise_to(metadata.service_levels().longest_timeout_ms().map_or(0, u64::from));
        if self.configuration.read().follows(metadata.settings()) {
            return;
        }
        let (before, skipped, after) =
            self.change(|all| (all.changeable(), all.follow(metadata.settings()), all.changeable()));
        skipped.iter().for_each(|error| tracing::warn!("this node skips a setting of the cluster: {error}"));
        for (key, value, source) in after.iter().filter(|setting| !before.contains(setting)) {
            tracing::info!(source, "{key} is {}", value.as_deref().unwrap_or("not set"));
        }
    }

    fn copy_values(&self, configuration: &Configuration) {
        let settings = configuration.settings();
        let (read_ms, range_ms) = (settings.read_request_timeout.ms, settings.range_request_timeout.ms);
        self.longest_read_ms.raise_to(read_ms.max(range_ms));
        self.longest_plain_read_ms.raise_to(read_ms.max(range_ms));
        self.longest_write_ms.raise_to(settings.write_request_timeout.ms);
        self.read_timeout_ms.set(read_ms);
        self.range_timeout_ms.set(range_ms);
        self.write_timeout_ms.set(settings.write_request_timeout.ms);
        let slow_ms = settings.slow_query_log_timeout.ms;
        self.slow_us.set(if slow_ms == 0 { u64::MAX } else { slow_ms * 1_000 });
        self.tombstone_warn_threshold.set(settings.tombstone_warn_threshold.into());
        self.has_guardrails.store(!configuration.guardrails().is_empty(), Ordering::Relaxed);
    }
}
