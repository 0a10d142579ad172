//! Version numbers that stand in several files.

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
