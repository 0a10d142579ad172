//! The driver, and the crates of this workspace that it needs, can be packaged for a registry.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

fn cargo(arguments: &[&str]) -> String {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap());
    command
        .args(arguments)
        .args(["--offline", "--locked"])
        .current_dir(std::env::var_os("CARGO_MANIFEST_DIR").unwrap());
    let output = command.output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Checks that a package has its licence, and each file that its sources include.
fn check_files(name: &str, directory: &Path) {
    let listing = cargo(&["package", "--list", "--allow-dirty", "--package", name]);
    assert!(listing.lines().any(|file| file == "LICENSE"), "{name} has no licence:\n{listing}");
    let packaged: BTreeSet<_> = listing.lines().filter_map(|file| directory.join(file).canonicalize().ok()).collect();
    for source in packaged.iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
        for rest in std::fs::read_to_string(source).unwrap().split("include_str!(\"").skip(1) {
            let included = source.with_file_name(rest.split_once('"').unwrap().0).canonicalize().unwrap();
            assert!(packaged.contains(&included), "the package {name} lacks {}", included.display());
        }
    }
}

#[test]
fn the_driver_and_its_dependencies_can_be_published() {
    let metadata: Value = serde_json::from_str(&cargo(&["metadata", "--no-deps", "--format-version=1"])).unwrap();
    let (mut due, mut checked) = (vec!["starling-driver"], BTreeSet::new());
    while let Some(name) = due.pop() {
        if !checked.insert(name) {
            continue;
        }
        let package = metadata["packages"].as_array().unwrap().iter().find(|package| package["name"] == name).unwrap();
        assert!(
            package["publish"].is_null() && package["description"].is_string() && package["license"].is_string(),
            "{name}"
        );
        for dependency in package["dependencies"].as_array().unwrap().iter().filter(|one| one["path"].is_string()) {
            assert_ne!(dependency["req"], "*", "{name} names no version of {}", dependency["name"]);
            due.push(dependency["name"].as_str().unwrap());
        }
        check_files(name, Path::new(package["manifest_path"].as_str().unwrap()).parent().unwrap());
    }
    // docs/RELEASING.md publishes these.
    let published =
        ["starling-cql-lite", "starling-cql-quic", "starling-driver", "starling-driver-macros", "starling-ring"];
    assert_eq!(checked, BTreeSet::from(published));
}
