//! The manual on the admin port.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::browser::Browser;
use crate::harness::{Cluster, http_get, manual, program, skip, wait_until};

/// Nodes whose binary is in `bin` of a directory of its own, as after an installation.
struct Installation {
    cluster: Cluster,
    prefix: TempDir,
}

impl Installation {
    fn of(name: &str, nodes: usize) -> Installation {
        // A hard link needs the binary's file system. The node would follow a symbolic link.
        let built = fs::canonicalize(program()).unwrap();
        let prefix = tempfile::tempdir_in(built.parent().unwrap()).unwrap();
        let binary = prefix.path().join("bin/starling");
        fs::create_dir(prefix.path().join("bin")).unwrap();
        fs::hard_link(built, &binary).unwrap();
        let mut cluster = Cluster::new(name);
        for _ in 0..nodes {
            let mut node = cluster.prepare(&[]);
            node.set_program(binary.clone());
            cluster.add_prepared(node);
        }
        Installation { cluster, prefix }
    }

    fn manual(&self) -> PathBuf {
        self.prefix.path().join("share/starling/manual")
    }
}

#[test]
fn the_files_of_the_manual_are_served_and_no_others() {
    let installation = Installation::of("manual-files", 1);
    let (directory, get) =
        (installation.manual(), |path: &str| http_get(installation.cluster.address(0), path).unwrap());
    let (status, text) = get("/manual/procedures/add-nodes.html");
    assert_eq!(status, 404);
    for wanted in [directory.to_str().unwrap(), "make book", "docs/manual/procedures/add-nodes.md"] {
        assert!(text.contains(wanted), "{text}");
    }

    fs::create_dir_all(directory.join("procedures")).unwrap();
    for (file, text) in [("index.html", "first"), ("procedures/add-nodes.html", "add"), ("../outside", "secret")] {
        fs::write(directory.join(file), text).unwrap();
    }
    assert_eq!(get("/manual").0, 307);
    assert_eq!(get("/manual/"), (200, "first".to_owned()));
    assert_eq!(get("/manual/procedures/add-nodes.html?highlight=node"), (200, "add".to_owned()));
    let absolute = directory.parent().unwrap().join("outside").display().to_string();
    let long = "a".repeat(300);
    let outside = ["../outside", "procedures/../../outside", "%2e%2e/outside", "..%2foutside", &absolute];
    for file in outside.into_iter().chain(["none.html", "procedures", "index.html/", "index.html%00", &long]) {
        let (status, text) = get(&format!("/manual/{file}"));
        assert!(status == 404 && text.contains("no such page"), "{file}: {status} {text}");
    }
}

#[test]
fn a_problem_names_its_page() {
    let cluster = Cluster::of("manual-health", 1);
    let client = super::Client::of(&cluster);
    client.create_shop(3);
    let health: Value = serde_json::from_str(&http_get(cluster.address(0), "/v1/health").unwrap().1).unwrap();
    let problems = health["problems"].as_array().unwrap();
    let problem = problems.iter().find(|problem| problem["summary"] == "Keyspace shop fails at QUORUM");
    assert_eq!(problem.unwrap()["manual"], "/manual/availability.html");
}

#[test]
fn a_wrong_setting_names_the_page_of_settings() {
    let cluster = Cluster::new("manual-settings");
    let settings = super::settings_file(&cluster, "num_tokens: 0\n");
    let error = cluster.prepare(&["--config", &settings]).refused();
    assert!(error.contains("num_tokens") && error.contains("See settings.md in the manual"), "{error}");
}

/// Building the book also checks all its links.
#[test]
fn the_book_is_reached_from_the_banner_and_can_be_searched() {
    let name = "the_book_is_reached_from_the_banner_and_can_be_searched";
    if Command::new("mdbook").arg("--version").output().is_err() {
        return skip(name, "mdbook is not installed (see `make setup-all`)");
    }
    let installation = Installation::of("manual-book", 1);
    let built = Command::new(manual::directory().join("../../deploy/book/build")).arg(installation.manual()).output();
    assert!(built.as_ref().unwrap().status.success(), "{}", String::from_utf8_lossy(&built.unwrap().stderr));
    let cluster = &installation.cluster;
    let Some(browser) = Browser::start(name, cluster.folder()) else { return };
    super::Client::of(cluster).create_shop(3);
    browser.open(&format!("http://{}:9180/", cluster.address(0)));
    browser.wait_for_text("Keyspace shop fails");
    browser.evaluate("document.querySelector(arguments[0]).click()", "#health a[href*='availability']");
    browser.wait_for_text(manual::page("availability.md").lines().find_map(|line| line.strip_prefix("# ")).unwrap());

    browser.open(&format!("http://{}:9180/manual/?search=paxos", cluster.address(0)));
    let results = "return [...document.querySelectorAll(arguments[0])].map((link) => link.pathname)";
    let found = || browser.evaluate(results, "#mdbook-searchresults a");
    wait_until("the search has results", || found() != json!([]));
    assert!(!found().to_string().contains("/internals/"), "{}", found());
    assert_eq!(browser.errors(), json!([]));
}
