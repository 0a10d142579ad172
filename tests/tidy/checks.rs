//! The house rules as tests: who may depend on whom, what pure code must not name, how long a function may be, where links
//! lead. Each rule has a table in `rules`; an exception is listed there with its reason, and one that is no longer needed
//! fails.

#![allow(clippy::unwrap_used)]

mod advice;
mod budgets;
mod documents;
mod floors;
mod layers;
mod manual;
mod offers;
mod routes;
mod rules;
mod scan;
mod source;
mod versions;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use documents::Document;
use source::Source;

fn root() -> PathBuf {
    Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("../..").canonicalize().unwrap()
}

/// The text of a file, by its path from the root.
fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Every file of the project below `folder` whose name ends in one of `extensions`, as paths from the root.
fn files(folder: &Path, extensions: &[&str], found: &mut Vec<String>) {
    let mut entries: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    entries.sort();
    for path in entries {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            if !["target", ".git", ".venv", "__pycache__"].contains(&name.as_str()) {
                files(&path, extensions, found);
            }
        } else if extensions.iter().any(|extension| name.ends_with(extension)) {
            found.push(path.strip_prefix(root()).unwrap().to_string_lossy().replace('\\', "/"));
        }
    }
}

fn rust_sources() -> Vec<Source> {
    let mut paths = Vec::new();
    files(&root(), &[".rs"], &mut paths);
    paths.iter().map(|path| Source::new(path, &fs::read_to_string(root().join(path)).unwrap())).collect()
}

fn assert_none(what: &str, complaints: &[String]) {
    assert!(complaints.is_empty(), "{what}:\n  {}\n", complaints.join("\n  "));
}

/// Complaints about exceptions that name nothing any more.
fn stale<'a>(table: &str, listed: impl Iterator<Item = &'a str>, used: &BTreeSet<String>) -> Vec<String> {
    listed
        .filter(|entry| !used.contains(*entry))
        .map(|entry| format!("{table}: {entry} is listed but not needed"))
        .collect()
}

#[test]
fn dependencies_run_one_way() {
    let workspace = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let mut complaints = Vec::new();
    let mut seen = BTreeSet::new();
    let members = layers::members(&workspace).into_iter().map(|member| format!("{member}/Cargo.toml"));
    for path in members.chain(["Cargo.toml".to_owned()]) {
        let manifest = layers::Manifest::parse(&fs::read_to_string(root().join(&path)).unwrap());
        complaints.extend(layers::check(&manifest, rules::LAYERS));
        seen.insert(manifest.package);
    }
    complaints.extend(stale("LAYERS", rules::LAYERS.iter().map(|layer| layer.package), &seen));
    assert_none("layers", &complaints);
}

#[test]
fn modules_use_only_lower_floors() {
    let sources = rust_sources();
    assert_none("floors", &rules::FLOORS.iter().flat_map(|floors| floors.check(&sources)).collect::<Vec<_>>());
}

#[test]
fn only_the_driver_offers_new_items() {
    let members = layers::members(&read("Cargo.toml")).into_iter().filter(|member| !member.starts_with("tests/"));
    let library =
        |member: &str| layers::Manifest::parse(&read(&format!("{member}/Cargo.toml"))).package.replace('-', "_");
    let crates: Vec<_> = members.map(|member| (member.clone(), library(&member))).collect();
    let released = read("tests/compatibility/released/rust-items.txt");
    assert_none("public items", &offers::check(&rust_sources(), &crates, &released));
}

#[test]
fn no_write_bypasses_its_preparation() {
    let (sources, mut calls) = (rust_sources(), Vec::new());
    for source in &sources {
        let Some(path) = source.path.strip_prefix("node/assembly/src/") else { continue };
        let code: String = source.code.split_whitespace().collect();
        calls.extend(rules::COMMIT_CALLS.iter().flat_map(|call| code.matches(call)).map(|_| path));
    }
    assert_eq!(calls, rules::COMMITS.iter().map(|(path, _)| *path).collect::<Vec<_>>(), "see COMMITS");
}

#[test]
fn only_the_reclaimer_frees_disk_space() {
    let mut sources = rust_sources();
    sources
        .retain(|source| source.is_in("storage/src") && !rules::FREEING_FLOORS.iter().any(|floor| source.is_in(floor)));
    sources.retain(|source| rules::FREEING_CALLS.iter().any(|call| source.code.contains(call)));
    assert_none("calls that bypass the Reclaimer", &Vec::from_iter(sources.into_iter().map(|source| source.path)));
}

/// The released `NodeConfig` has the values of the start under the plain names.
#[test]
fn a_running_node_reads_its_settings_in_one_way() {
    let sources = rust_sources();
    let parts = sources.iter().filter(|source| source.is_in("node/assembly/src") && !source.is_test());
    let reads = |source: &&Source| source.code.matches("config.settings").count();
    let readers = Vec::from_iter(parts.map(|source| (source.path.as_str(), reads(&source))).filter(|(_, n)| *n > 0));
    assert_eq!(readers, [("node/assembly/src/node/mod.rs", 1)], "read `context.settings`");
}

/// `test = false` saves linking an empty test binary, but cargo would silently leave out a unit test that is added later.
#[test]
fn libraries_without_a_test_binary_have_no_unit_tests() {
    let workspace = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let mut paths = Vec::new();
    for member in layers::members(&workspace) {
        if fs::read_to_string(root().join(&member).join("Cargo.toml")).unwrap().contains("[lib]\ntest = false") {
            files(&root().join(member).join("src"), &[".rs"], &mut paths);
        }
    }
    paths.retain(|path| fs::read_to_string(root().join(path)).unwrap().contains("#[cfg(test)]"));
    assert_none("unit tests that never run; remove `test = false` from the package's Cargo.toml", &paths);
}

#[test]
fn pure_code_names_no_clock_randomness_threads_sockets_or_files() {
    let sources = rust_sources();
    let mut complaints = Vec::new();
    let mut used = BTreeSet::new();
    for source in &sources {
        let Some(folder) = rules::PURE.iter().find(|folder| source.is_in(folder)) else {
            continue;
        };
        used.insert((*folder).to_owned());
        if let Some((exempt, _)) = rules::NOT_PURE.iter().find(|(path, _)| source.is_in(path)) {
            used.insert((*exempt).to_owned());
            continue;
        }
        complaints.extend(scan::forbidden_words(source, rules::IMPURE_WORDS));
    }
    complaints.extend(stale("PURE", rules::PURE.iter().copied(), &used));
    complaints.extend(stale("NOT_PURE", rules::NOT_PURE.iter().map(|(path, _)| *path), &used));
    assert_none("impure names in pure code", &complaints);
}

#[test]
fn no_unfinished_or_unsafe_code() {
    let mut complaints = Vec::new();
    let mut allowed = BTreeSet::new();
    for source in rust_sources() {
        let mut found = scan::forbidden_words(&source, rules::FORBIDDEN_WORDS);
        if let Some((path, decision)) = rules::UNSAFE.iter().find(|(path, _)| *path == source.path) {
            found.retain(|complaint| !complaint.contains("`unsafe`"));
            allowed.insert((*path).to_owned());
            assert!(root().join(decision).is_file(), "{decision}");
        }
        complaints.extend(found);
    }
    complaints.extend(stale("UNSAFE", rules::UNSAFE.iter().map(|(path, _)| *path), &allowed));
    assert_none("forbidden words", &complaints);
}

/// A checkout may be built in the target directory of another one, which cargo then takes for the same: a test finds
/// its files by the variable that is set when it runs.
#[test]
fn no_test_keeps_the_folder_that_it_was_built_in() {
    let built_in = concat!("env!(\"CARGO_", "MANIFEST_DIR\")");
    let mut paths = Vec::new();
    files(&root(), &[".rs"], &mut paths);
    paths.retain(|path| fs::read_to_string(root().join(path)).unwrap().contains(built_in));
    assert_none("files that read CARGO_MANIFEST_DIR when they are compiled", &paths);
}

#[test]
fn functions_are_short() {
    let mut complaints = Vec::new();
    let mut used = BTreeSet::new();
    for source in rust_sources().iter().filter(|source| !source.is_test()) {
        for function in scan::functions(source) {
            if function.lines <= rules::FUNCTION_LINES_MAX {
                continue;
            }
            let name = format!("{}::{}", source.path, function.name);
            if rules::LONG_FUNCTIONS.iter().any(|(listed, _)| *listed == name) {
                used.insert(name);
            } else {
                complaints.push(format!("{name} (line {}) has {} lines", function.line, function.lines));
            }
        }
    }
    complaints.extend(stale("LONG_FUNCTIONS", rules::LONG_FUNCTIONS.iter().map(|(name, _)| *name), &used));
    assert_none(&format!("functions over {} lines", rules::FUNCTION_LINES_MAX), &complaints);
}

#[test]
fn files_are_short() {
    let mut complaints = Vec::new();
    let mut used = BTreeSet::new();
    for source in rust_sources().iter().filter(|source| source.lines > rules::FILE_LINES_MAX) {
        if rules::LONG_FILES.iter().any(|(listed, _)| *listed == source.path) {
            used.insert(source.path.clone());
        } else {
            complaints.push(format!("{} has {} lines", source.path, source.lines));
        }
    }
    complaints.extend(stale("LONG_FILES", rules::LONG_FILES.iter().map(|(path, _)| *path), &used));
    assert_none(&format!("files over {} lines", rules::FILE_LINES_MAX), &complaints);
}

#[test]
fn every_exception_has_a_reason() {
    let tables = [rules::COMMITS, rules::NOT_PURE, rules::LONG_FUNCTIONS, rules::LONG_FILES];
    for (what, reason) in tables.into_iter().flatten() {
        assert!(reason.len() >= 10, "{what} is excepted without a reason");
    }
}

#[test]
fn files_are_named_after_their_subject() {
    let complaints: Vec<String> = rust_sources()
        .iter()
        .filter(|source| !source.is_test())
        .filter(|source| source.path.split('/').any(|part| rules::VAGUE_NAMES.contains(&part.trim_end_matches(".rs"))))
        .map(|source| format!("{}: say what it is about", source.path))
        .collect();
    assert_none("vague names", &complaints);
}

#[test]
fn nothing_is_left_to_do() {
    let mut paths = Vec::new();
    files(&root(), &[".rs", ".md", ".toml", ".py", ".yml", ".yaml"], &mut paths);
    let mut complaints = Vec::new();
    for path in paths.iter().filter(|path| !path.starts_with("tests/tidy/")) {
        let text = fs::read_to_string(root().join(path)).unwrap();
        complaints.extend(scan::words_in_text(path, &text, rules::UNFINISHED_WORDS));
    }
    assert_none("notes of unfinished work", &complaints);
}

#[test]
fn links_lead_somewhere() {
    let mut paths = Vec::new();
    files(&root(), &[".md"], &mut paths);
    let read = |path: &String| Document::new(path, &fs::read_to_string(root().join(path)).unwrap());
    let documents: Vec<Document> = paths.iter().map(read).collect();
    assert_none("links", &documents::check_links(&documents, |path| root().join(path).exists()));
}

#[test]
fn every_procedure_has_a_step_in_the_drill() {
    let steps = fs::read_to_string(root().join("tests/drill/steps/mod.rs")).unwrap();
    let has_step = |page: &str| {
        let quoted = format!("\"{}\"", page.trim_start_matches("docs/manual/"));
        steps.lines().any(|line| line.trim_start().starts_with("step(") && line.contains(&quoted))
    };
    let mut pages = Vec::new();
    files(&root().join("docs/manual/procedures"), &[".md"], &mut pages);
    pages.retain(|page| !page.ends_with("/README.md") && !has_step(page));
    assert_none("procedures without a step in tests/drill/steps", &pages);
}

#[test]
fn pages_show_examples_as_they_are() {
    let differs = rules::SHOWN.iter().filter(|(page, source)| !documents::shows(&read(page), &read(source)));
    let complaints: Vec<String> = differs.map(|(page, source)| format!("{page} does not show {source}")).collect();
    assert_none("examples", &complaints);
}
