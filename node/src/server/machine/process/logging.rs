//! The node's log, on standard error.

use std::sync::OnceLock;

use parking_lot::Mutex;
use starling_settings::LogFormat;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use super::moved_modules::{present_path, with_moved_modules};

/// The filter of this process's log, with the directives that it started with and those that are in force.
struct Filter {
    handle: reload::Handle<EnvFilter, Registry>,
    initial: String,
    present: Mutex<String>,
}

static FILTER: OnceLock<Filter> = OnceLock::new();

/// Starts logging to standard error, at the level that `STARLING_LOG` sets (default: info).
pub fn init_logging() {
    init_logging_as(LogFormat::Text);
}

pub(crate) fn init_logging_as(format: LogFormat) {
    init_logging_with(format, "info");
}

pub(crate) fn init_logging_with(format: LogFormat, default_level: &str) {
    let initial =
        std::env::var("STARLING_LOG").ok().filter(|text| parse(text).is_ok()).unwrap_or_else(|| default_level.into());
    let (filter, handle) = reload::Layer::new(parse(&initial).unwrap_or_default());
    // A failed write would be reported on standard error too, with a panic if that fails: a full disk would end the node.
    let output = tracing_subscriber::fmt::layer().log_internal_errors(false).with_writer(std::io::stderr);
    let output = if format == LogFormat::Json { output.json().flatten_event(true).boxed() } else { output.boxed() };
    if tracing_subscriber::registry().with(filter).with(output).try_init().is_ok() {
        let _ = FILTER.set(Filter { handle, present: Mutex::new(initial.clone()), initial });
    }
}

fn parse(directives: &str) -> Result<EnvFilter, String> {
    EnvFilter::try_new(with_moved_modules(directives)).map_err(|error| error.to_string())
}

/// The directives in force, in the syntax of `STARLING_LOG`; `None` if this process has no log.
pub(crate) fn filter() -> Option<String> {
    FILTER.get().map(|filter| filter.present.lock().clone())
}

/// Sets the level of one module, or the default level. Without a level, the filter is again that of the start.
pub(crate) fn set_level(target: Option<&str>, level: Option<&str>) -> Result<(), String> {
    let filter = FILTER.get().ok_or("this process writes no log")?;
    let mut present = filter.present.lock();
    let changed = level.map_or(Ok(filter.initial.clone()), |level| with_level(&present, target, level))?;
    filter.handle.reload(parse(&changed)?).map_err(|error| error.to_string())?;
    *present = changed;
    Ok(())
}

fn with_level(directives: &str, target: Option<&str>, level: &str) -> Result<String, String> {
    let parsed = if level.eq_ignore_ascii_case("all") { Ok(LevelFilter::TRACE) } else { level.parse() };
    let level = parsed
        .map_err(|_| format!("{level} is not a level; the levels are off, error, warn, info, debug and trace"))?;
    // Scripts for nodetool name the root logger, or all of Cassandra.
    let target =
        target.filter(|target| !["root", "org.apache.cassandra"].iter().any(|all| target.eq_ignore_ascii_case(all)));
    let is_module = |target: &str| target.chars().all(|letter| letter.is_ascii_alphanumeric() || "_:".contains(letter));
    if let Some(wrong) = target.filter(|target| !is_module(target)) {
        return Err(format!(
            "{wrong} is not a module; a module is named as in the log, such as starling_assembly::replica::handoff"
        ));
    }
    let others = directives.split(',').filter(|old| {
        !old.is_empty() && old.split_once('=').map(|(name, _)| present_path(name)) != target.map(present_path)
    });
    let new = target.map_or(level.to_string(), |target| format!("{target}={level}"));
    Ok(others.chain([new.as_str()]).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_replaces_that_of_the_same_module_under_another_path() {
        let changed =
            with_level("info,starling_assembly::replica::handoff=off", Some("starling_assembly::handoff"), "debug");
        assert_eq!(changed.as_deref(), Ok("info,starling_assembly::handoff=debug"));
    }

    #[test]
    fn a_level_replaces_only_that_of_its_target() {
        assert_eq!(with_level("info,quinn=off", Some("ROOT"), "DEBUG").as_deref(), Ok("quinn=off,debug"));
        assert_eq!(with_level("info,quinn=off", Some("quinn"), "warn").as_deref(), Ok("info,quinn=warn"));
        assert!(
            with_level("info", None, "loud").is_err()
                && with_level("info", Some("org.apache.cassandra.db"), "info").is_err()
        );
    }
}
