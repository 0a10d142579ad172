//! The node's log, on standard error.

use std::sync::OnceLock;

use parking_lot::Mutex;
use starling_settings::LogFormat;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

/// The filter of this process's log, with the directives that it started with and those that are in force.
struct Filter {
    handle: reload::Handle<EnvFilter, Registry>,
    initial: String,
    present: Mutex<String>,
}

static FILTER: OnceLock<Filter> = OnceLock::new();

/// Modules of `starling_node` that log and have become crates of their own. Release 2 named them by the first path.
const MOVED_MODULES: [(&str, &str); 2] =
    [("starling_node::assembly", "starling_assembly"), ("starling_node::server::links", "starling_links")];

/// Starts logging to standard error, at the level that `STARLING_LOG` sets (default: info).
pub fn init_logging() {
    init_logging_as(LogFormat::Text);
}

pub(crate) fn init_logging_as(format: LogFormat) {
    let initial =
        std::env::var("STARLING_LOG").ok().filter(|text| parse(text).is_ok()).unwrap_or_else(|| "info".into());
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
            "{wrong} is not a module; a module is named as in the log, such as starling_assembly::handoff"
        ));
    }
    let others =
        directives.split(',').filter(|old| !old.is_empty() && old.split_once('=').map(|(name, _)| name) != target);
    let new = target.map_or(level.to_string(), |target| format!("{target}={level}"));
    Ok(others.chain([new.as_str()]).collect::<Vec<_>>().join(","))
}

/// Adds directives for the crates that a directive such as `starling_node=debug` covered when they were modules.
fn with_moved_modules(directives: &str) -> String {
    let mut given: Vec<&str> = directives.split(',').collect();
    // Of two directives for one target the later one wins, so the more specific ones have to come last.
    given.sort_by_key(|directive| directive.find('=').unwrap_or(directive.len()));
    let mut all = Vec::new();
    for directive in given.into_iter().filter(|directive| directive.starts_with("starling_node")) {
        let (target, level) = directive.split_at(directive.find('=').unwrap_or(directive.len()));
        for (module, package) in MOVED_MODULES {
            if let Some(submodule) = target.strip_prefix(module) {
                all.push(format!("{package}{submodule}{level}"));
            } else if module.starts_with(target) {
                all.push(format!("{package}{level}"));
            }
        }
    }
    all.push(directives.to_owned());
    all.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_replaces_only_that_of_its_target() {
        assert_eq!(with_level("info,quinn=off", Some("ROOT"), "DEBUG").as_deref(), Ok("quinn=off,debug"));
        assert_eq!(with_level("info,quinn=off", Some("quinn"), "warn").as_deref(), Ok("info,quinn=warn"));
        assert!(
            with_level("info", None, "loud").is_err()
                && with_level("info", Some("org.apache.cassandra.db"), "info").is_err()
        );
    }

    #[test]
    fn directives_of_release_2_cover_the_moved_modules() {
        assert_eq!(with_moved_modules("warn,quinn=debug"), "warn,quinn=debug");
        assert_eq!(
            with_moved_modules("warn,starling_node::assembly::log=trace"),
            "starling_assembly::log=trace,warn,starling_node::assembly::log=trace"
        );
        assert_eq!(
            with_moved_modules("starling_node::server=off,starling_node=debug"),
            "starling_assembly=debug,starling_links=debug,starling_links=off,starling_node::server=off,starling_node=debug"
        );
    }
}
