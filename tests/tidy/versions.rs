//! Version numbers, commits and paths that stand in several files.

use std::fs;

use crate::root;

#[test]
fn the_page_on_upgrading_names_the_newest_format_version() {
    let page = fs::read_to_string(root().join("docs/manual/upgrading.md")).unwrap();
    let row = format!(" | {} |", starling_format::FormatVersion::NEWEST);
    assert!(
        page.lines().any(|line| line.ends_with(&row)),
        "docs/manual/upgrading.md lacks a row that ends with `{row}`"
    );
}

#[test]
fn image_chart_and_compose_file_have_the_version_of_the_release() {
    let version = env!("CARGO_PKG_VERSION");
    for (path, line) in [
        ("deploy/Dockerfile", format!("ARG VERSION={version}")),
        ("deploy/kubernetes/starling/Chart.yaml", format!("version: {version}")),
        ("deploy/kubernetes/starling/Chart.yaml", format!("appVersion: \"{version}\"")),
        ("deploy/compose.yaml", format!("  image: starling:{version}")),
    ] {
        let text = fs::read_to_string(root().join(path)).unwrap();
        assert!(text.lines().any(|one| one == line), "{path} lacks the line `{line}`");
    }
}

#[test]
fn the_scripts_know_every_release() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (page, list) = (read("docs/manual/upgrading.md"), read(".ci/releases.txt"));
    let rows = page.lines().filter_map(|line| line.split_once(" (commit ")?.1.strip_suffix(" |"));
    let documented: Vec<String> = rows.map(|row| row.replace(") |", "")).collect();
    let listed: Vec<&str> = list.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(listed, documented, ".ci/releases.txt differs from the table in docs/manual/upgrading.md");
}

/// `cargo mutants` silently ignores a pattern that matches nothing.
#[test]
fn the_files_to_mutate_exist() {
    let settings = fs::read_to_string(root().join(".cargo/mutants.toml")).unwrap();
    let lines = settings.lines().filter(|line| !line.trim_start().starts_with('#'));
    let patterns: Vec<&str> = lines.flat_map(|line| line.split('"').skip(1).step_by(2)).collect();
    assert!(!patterns.is_empty());
    for pattern in patterns {
        assert!(root().join(pattern.trim_end_matches("/**")).exists(), ".cargo/mutants.toml: there is no {pattern}");
    }
}
