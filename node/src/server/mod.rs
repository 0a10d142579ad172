//! The server: runs a node with real clocks, sockets, threads and disks.
//!
//! Each directory is a floor, and uses only the floors before it in this list:
//!
//! 1. `machine`: threads, clocks, the disk, keys and log files.
//! 2. `platform`: the node's `Platform`, and the services that it owns.
//! 3. [`native`]: the connections of CQL clients.
//! 4. `management`: snapshots, restores, reports, background jobs and metrics.
//! 5. [`admin`]: the admin API and the web page.
//! 6. `lifecycle`: starts and stops all of them.

pub mod admin;
mod lifecycle;
pub(crate) mod machine;
mod management;
pub mod native;
mod platform;

#[cfg(feature = "rocksdb")]
#[doc(hidden)]
pub use lifecycle::damaged_blocks::discard_damaged_blocks;
pub use lifecycle::running::{Running, StopSignals, start_node};
pub use machine::audit_log;
#[doc(hidden)]
pub use machine::process::background::BackgroundThread;
pub use machine::process::logging::init_logging;
pub use platform::operations::{changes, repairs};
pub use starling_links as links;

use std::time::{Duration, Instant};

use anyhow::Result;
use lifecycle::running::Purpose;
use machine::process::{descriptors, logging, supervision, threads, time_slices};
use starling_settings::{Configuration, Remarks, Settings, available_processors};

/// How long a node that has stopped waits for blocking calls.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The threads for blocking calls that a node starts in advance.
const SPARE_THREADS: usize = 8;

/// Runs a node until SIGTERM, SIGINT or SIGHUP, then lets running requests finish and stops it. Prints the ready line
/// on standard output.
pub fn run_node(settings: Settings) -> Result<()> {
    run_node_ignoring(settings, &[])
}

/// As [`run_node`], and logs the keys of the settings file that were ignored.
pub fn run_node_ignoring(settings: Settings, ignored: &[String]) -> Result<()> {
    run_node_with_remarks(settings, &Remarks { ignored: ignored.to_vec(), warnings: Vec::new() })
}

/// As [`run_node`], and logs the remarks on the settings file.
pub fn run_node_with_remarks(settings: Settings, remarks: &Remarks) -> Result<()> {
    run_configured_node(settings.into(), remarks)
}

/// As [`run_node_with_remarks`], with guardrails.
#[doc(hidden)]
pub fn run_configured_node(configuration: Configuration, Remarks { ignored, warnings }: &Remarks) -> Result<()> {
    let settings = configuration.settings();
    logging::init_logging_as(settings.log_format);
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    if !ignored.is_empty() {
        tracing::warn!("these settings of Cassandra have no meaning here, and are ignored: {}", ignored.join(", "));
    }
    starling_settings::environment_warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    match (settings.memory_warning(), settings.memory_advice()) {
        (Some(warning), _) => tracing::warn!("{warning}"),
        (None, Some(advice)) => tracing::info!("{advice}"),
        (None, None) => {}
    }
    run(configuration, Purpose::Cluster, std::future::pending())
}

/// Runs a throw-away node on an empty data directory, until a signal comes or `abandoned` returns. It gives each keyspace one replica,
/// and by default logs only warnings and errors.
#[doc(hidden)]
pub fn run_test_node<F: Future<Output = ()>>(settings: Settings, abandoned: F) -> Result<()> {
    logging::init_logging_with(settings.log_format, "warn");
    run(settings.into(), Purpose::Tests, abandoned)
}

fn run<F: Future<Output = ()>>(configuration: Configuration, purpose: Purpose, abandoned: F) -> Result<()> {
    descriptors::raise_limit();
    if purpose == Purpose::Cluster {
        descriptors::warn_of_low_limit();
    }
    let runtime = runtime()?;
    let has_name = configuration.settings().node_name.is_some();
    let ended = runtime.block_on(async {
        let mut signals = StopSignals::listen()?;
        let node = lifecycle::running::start(configuration, purpose).await?;
        let ended = tokio::select! {
            ended = until_ended(&node, has_name, purpose) => ended,
            reason = supervision::failure() => Err(anyhow::anyhow!(reason)),
            () = signals.wait() => Ok(()),
            () = abandoned => Ok(()),
        };
        node.stop().await;
        ended
    });
    // All data is synced by now. Dropping the runtime would wait for ever for a call to a backup directory that hangs.
    let began = Instant::now();
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    if began.elapsed() >= SHUTDOWN_TIMEOUT {
        tracing::warn!("the node exits although a call to a file system has not returned; a backup directory may hang");
    }
    ended
}

/// A runtime for [`start_node`], whose threads get a busy core before background work does.
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        builder.worker_threads(available_processors());
    }
    threads::build_with_spares(builder.on_thread_start(time_slices::shorten).enable_all(), SPARE_THREADS)
}

/// Prints the ready line once the node is ready; returns when the node has left its cluster or failed for good.
async fn until_ended(node: &Running, has_name: bool, purpose: Purpose) -> Result<()> {
    match node.ready().await {
        Ok(line) => {
            // An error means that nobody reads the output. That is a reason to stop only for a test node, whose ports are then unknown.
            if print_line(&line).is_err() && purpose == Purpose::Tests {
                return Ok(());
            }
        }
        // A node that was restarted during its decommission can finish it before it is ready.
        Err(_) if node.has_left() && !node.had_left => {}
        Err(error) => return Err(error),
    }
    let reason = node.fatal().await;
    anyhow::ensure!(node.has_left(), "{reason}");
    if has_name {
        // Kubernetes restarts a container whatever its exit code is, and the node would then join again.
        tracing::info!("this node waits to be stopped; when it is started again, it joins as a new node");
        std::future::pending::<()>().await;
    }
    Ok(())
}

/// Prints the ready line, the only output on standard output.
fn print_line(line: &str) -> std::io::Result<()> {
    use std::io::Write;
    let mut stdout = std::io::stdout();
    writeln!(stdout, "{line}").and_then(|()| stdout.flush())
}
