//! Keeps the log filters of earlier releases working, although the modules that they name have moved.

use tracing::level_filters::LevelFilter;

/// Modules that log and have moved: the common start of their paths, and each old path with its new path.
struct Moves(&'static str, &'static [(&'static str, &'static str)]);

/// The oldest moves come first, because a module can move more than once.
const MOVES: [Moves; 3] = [
    // The names of release 2.
    Moves("", &[("starling_node::assembly", "starling_assembly"), ("starling_node::server::links", "starling_links")]),
    // The names of releases 3 and 4.
    Moves(
        "starling_assembly::",
        &[
            ("anti_entropy", "replica::anti_entropy"),
            ("anti_entropy::streaming", "replica::anti_entropy::range_transfer"),
            ("automatic_snapshots", "replica::epoch_log::automatic_snapshots"),
            ("batch_log", "replica::batch_log"),
            ("bootstrap", "replica::bootstrap"),
            ("clock", "shared::clock"),
            ("context", "shared::context"),
            ("handoff", "replica::handoff"),
            ("indexing", "replica::indexing"),
            ("log", "replica::epoch_log"),
            ("materialized", "derived::materialized_views"),
            ("member_lines", "replica::epoch_log::member_lines"),
            ("request::replica", "shared::reply"),
            ("snapshot_checkpoints", "replica::epoch_log::checkpoints"),
            ("streams", "derived::change_streams"),
        ],
    ),
    Moves(
        "starling_node::server::",
        &[
            ("admin::relay", "platform::relay"),
            ("archive", "platform::archive"),
            ("audit_log", "machine::audit_log"),
            ("disk", "machine::disk"),
            ("jobs", "management::jobs"),
            ("jobs::runner", "platform::job_runner"),
            ("lifecycle::drain", "native::drain"),
            ("metrics", "admin::node_source"),
            ("operations", "platform::operations"),
            ("operations::schedule", "management::snapshots::schedule"),
            ("process", "machine::process"),
            ("reports", "management::reports"),
            ("reports::otlp", "platform::otlp"),
            ("restore", "management::restore"),
            ("security", "machine::security"),
            ("security::certificates", "lifecycle::certificates"),
            ("security::encryption_at_rest", "management::jobs::encryption"),
            ("world", "platform::world"),
        ],
    ),
];

/// Adds directives for the present paths of the modules that `directives` covered in an earlier release.
pub(super) fn with_moved_modules(directives: &str) -> String {
    MOVES.iter().fold(directives.to_owned(), |directives, moves| moves.add_to(&directives))
}

/// The present path of a module that is named by any of its paths.
pub(super) fn present_path(module: &str) -> String {
    MOVES.iter().fold(module.to_owned(), |module, Moves(start, moves)| {
        // A submodule is listed after its module.
        let moved = moves
            .iter()
            .rev()
            .find_map(|(old, new)| Some(format!("{start}{new}{}", module.strip_prefix(start)?.strip_prefix(old)?)));
        moved.unwrap_or(module)
    })
}

impl Moves {
    fn add_to(&self, directives: &str) -> String {
        let Moves(start, moves) = self;
        let split =
            directives.split(',').map(|directive| directive.split_at(directive.find('=').unwrap_or(directive.len())));
        let mut given: Vec<(&str, &str)> = split.collect();
        // Of two directives for one target the later one wins, so the more specific ones have to come last.
        given.sort_by_key(|(target, _)| target.len());
        let moves = moves.iter().map(|(old, new)| (format!("{start}{old}"), format!("{start}{new}")));
        let mut added = Vec::new();
        for (target, level) in &given {
            for (old, new) in moves.clone() {
                if let Some(submodule) = target.strip_prefix(&old) {
                    added.push((format!("{new}{submodule}"), *level));
                } else if old.starts_with(target) && !new.starts_with(target) {
                    added.push((new, *level));
                }
            }
        }
        // A module that has moved into a module with an added directive keeps its own level.
        let default = directives
            .split(',')
            .rfind(|directive| !directive.is_empty() && directive.parse::<LevelFilter>().is_ok())
            .unwrap_or("off");
        let nested = moves
            .map(|(_, new)| new)
            .filter(|new| added.iter().any(|(outer, _)| new.starts_with(&format!("{outer}::"))));
        let kept =
            nested.map(|new| match given.iter().rfind(|(target, _)| !target.is_empty() && new.starts_with(target)) {
                Some((_, level)) => format!("{new}{level}"),
                None => format!("{new}={default}"),
            });
        let all = kept.chain(added.iter().map(|(target, level)| format!("{target}{level}")));
        all.chain([directives.to_owned()]).collect::<Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing_subscriber::filter::Targets;

    use super::*;

    fn logs_debug(directives: &str, module: &str) -> bool {
        let targets: Targets = with_moved_modules(directives).parse().expect("valid directives");
        targets.would_enable(module, &tracing::Level::DEBUG)
    }

    #[test]
    fn directives_of_release_2_cover_the_moved_modules() {
        assert_eq!(with_moved_modules("warn,quinn=debug"), "warn,quinn=debug");
        assert!(logs_debug("warn,starling_node::assembly::log=trace", "starling_assembly::replica::epoch_log"));
        let directives = "starling_node::server=off,starling_node=debug";
        assert!(
            logs_debug(directives, "starling_assembly::shared::clock") && !logs_debug(directives, "starling_links")
        );
    }

    #[test]
    fn directives_of_release_4_cover_the_moved_modules() {
        let directives = "info,starling_assembly::anti_entropy::streaming=off,starling_assembly::anti_entropy=debug";
        assert!(logs_debug(directives, "starling_assembly::replica::anti_entropy::scrub"));
        assert!(!logs_debug(directives, "starling_assembly::replica::anti_entropy::range_transfer::sender"));
        assert!(!logs_debug(directives, "starling_assembly::replica::handoff"));
        assert!(logs_debug("info,starling_node::server::jobs=debug", "starling_node::server::platform::job_runner"));
    }

    #[test]
    fn an_old_directive_does_not_silence_the_modules_that_have_moved_into_its_module() {
        for directives in
            ["debug,starling_assembly::log=off", "warn,starling_assembly=debug,starling_assembly::log=off"]
        {
            assert!(!logs_debug(directives, "starling_assembly::replica::epoch_log"));
            assert!(logs_debug(directives, "starling_assembly::replica::epoch_log::member_lines"));
        }
    }

    #[test]
    fn the_new_paths_exist() {
        for (Moves(_, moves), directory) in MOVES[1..].iter().zip(["assembly/src", "src/server"]) {
            for (_, new) in *moves {
                let path = Path::new(directory).join(new.replace("::", "/"));
                assert!(path.is_dir() || path.with_extension("rs").is_file(), "{new} has moved again");
            }
        }
    }
}
