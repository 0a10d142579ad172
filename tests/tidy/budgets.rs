//! The parts of the book, and their budgets of words.

use std::collections::BTreeMap;

use crate::documents::resolve;
use crate::manual::{DIRECTORY, is_generated, pages};
use crate::rules::WORDS_MAX;
use crate::{assert_none, files, read, root};

const SUMMARY: &str = "docs/manual/SUMMARY.md";

/// The part and the path of each page in a table of contents. Pages above the first part belong to Start.
fn contents(summary: &str) -> Vec<(&str, String)> {
    let (mut part, mut found) = ("Start", Vec::new());
    for line in summary.lines().filter(|line| *line != "# Summary") {
        part = line.strip_prefix("# ").unwrap_or(part);
        let link = line.split_once("](").and_then(|(_, rest)| rest.strip_suffix(".md)"));
        found.extend(link.map(|link| (part, resolve(SUMMARY, &format!("{link}.md")))));
    }
    found
}

#[test]
fn every_page_is_in_the_summary_once() {
    let summary = read(SUMMARY);
    let listed = contents(&summary);
    let mut wrong = Vec::from_iter(pages().into_iter().map(|(path, _)| path));
    wrong.retain(|path| listed.iter().filter(|(_, page)| page == path).count() != 1);
    assert_none("pages that SUMMARY.md does not list exactly once", &wrong);
}

#[test]
fn each_part_is_within_its_budget_of_words() {
    let (summary, mut internals) = (read(SUMMARY), Vec::new());
    let mut counted = contents(&summary);
    counted.retain(|(_, path)| path.starts_with(DIRECTORY));
    files(&root().join("docs"), &[".md"], &mut internals);
    counted.extend(internals.into_iter().filter(|path| !path.starts_with(DIRECTORY)).map(|path| ("Internals", path)));
    counted.push(("README", "README.md".to_owned()));
    let mut words = BTreeMap::<&str, usize>::new();
    for (part, text) in counted.iter().map(|(part, path)| (part, read(path))).filter(|(_, text)| !is_generated(text)) {
        *words.entry(part).or_default() += text.split_whitespace().count();
    }
    let mut complaints = Vec::new();
    for (part, budget) in WORDS_MAX {
        let count = words.remove(part).unwrap_or_else(|| panic!("{part} has no pages"));
        println!("{part:<10} {count:>6} of {budget:>6} words");
        complaints.extend((count > budget).then(|| format!("{part} has {} words too many", count - budget)));
    }
    complaints.extend(words.keys().map(|part| format!("{part} has no budget in WORDS_MAX")));
    assert_none("budgets of words", &complaints);
}

#[test]
fn pages_belong_to_the_part_above_them() {
    let summary = "# Summary\n[A](a.md)\n# Build\n- [B](b.md)\n  - [C](../C.md)\n- [No page]()\n";
    let pages = [("Start", "docs/manual/a.md"), ("Build", "docs/manual/b.md"), ("Build", "docs/C.md")];
    assert_eq!(contents(summary), pages.map(|(part, path)| (part, path.to_owned())));
}
