//! What the README and the manual show does what they say: the first statements, the driver's example, the procedures.

mod closed_cluster;
mod demo;
mod ipv6;
mod lessons;
pub mod machine;
#[path = "../../driver/examples/orders.rs"]
#[allow(dead_code, reason = "whoever runs the example begins in its `main`")]
mod orders;
mod pages;
mod procedures;
mod recipes;

use std::process::Command;

use crate::harness::{Cluster, manual, program};

/// The first block of CQL in the README.
fn first_statements() -> &'static str {
    let readme = manual::page("../../README.md");
    readme.split("```sql\n").nth(1).and_then(|rest| rest.split("```").next()).expect("a block of CQL")
}

/// The Debian package has one node. [`demo`] runs the same statements on three nodes.
#[test]
fn the_readme_writes_and_reads_a_row() {
    let cluster = Cluster::of("documented-readme", 1);
    let host = cluster.address(0).to_string();
    let output = Command::new(program()).args(["shell", &host, "-e", first_statements()]).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    assert!(printed.contains("ada") && printed.contains("12.50"), "{printed}");
}

#[tokio::test]
async fn the_drivers_example_reads_what_it_wrote() {
    let cluster = Cluster::of("documented-driver", 3);
    let total = orders::order(&cluster.address(0).to_string()).await.unwrap();
    assert_eq!(total.to_string(), "12.50");
}

#[test]
fn the_image_the_chart_and_the_changelog_have_the_version_of_the_binary() {
    let version = env!("CARGO_PKG_VERSION");
    for (text, before) in [
        (include_str!("../../deploy/Dockerfile"), "ARG VERSION="),
        (include_str!("../../deploy/compose.yaml"), "image: starling:"),
        (include_str!("../../deploy/kubernetes/starling/Chart.yaml"), "appVersion: \""),
        (include_str!("../../CHANGELOG.md"), "\n## "),
    ] {
        assert!(text.split_once(before).unwrap().1.starts_with(version), "{before}");
    }
}
