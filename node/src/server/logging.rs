//! The node's log, on standard error.

use tracing_subscriber::EnvFilter;

/// Modules of `starling_node` that log and have become crates of their own. Release 2 named them by the first path.
const MOVED_MODULES: [(&str, &str); 2] =
    [("starling_node::assembly", "starling_assembly"), ("starling_node::server::links", "starling_links")];

/// Starts logging to standard error, at the level that `STARLING_LOG` sets (default: info).
pub fn init_logging() {
    let directives = std::env::var("STARLING_LOG").ok().map(|text| with_moved_modules(&text));
    let filter = directives.and_then(|text| EnvFilter::try_new(text).ok()).unwrap_or_else(|| EnvFilter::new("info"));
    // A failed write would be reported on standard error too, with a panic if that fails: a full disk would end the node.
    let logger = tracing_subscriber::fmt().log_internal_errors(false);
    let _ = logger.with_env_filter(filter).with_writer(std::io::stderr).try_init();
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
