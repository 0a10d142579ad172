//! Reads Markdown as far as the rules about documents need it: links, headings, blocks of code.

use std::collections::{BTreeMap, BTreeSet};

/// A page.
pub struct Document {
    /// Path from the root, with `/`.
    pub path: String,
    /// Where its links lead, as they are written, with their lines.
    links: Vec<(usize, String)>,
    /// What its headings are called in links.
    anchors: BTreeSet<String>,
}

impl Document {
    /// Takes a page apart.
    pub fn new(path: &str, text: &str) -> Document {
        let mut document = Document { path: path.to_owned(), links: Vec::new(), anchors: BTreeSet::new() };
        let mut in_code = false;
        for (line, number) in text.lines().zip(1..) {
            if line.trim_start().starts_with("```") {
                in_code = !in_code;
            } else if !in_code {
                document.read_line(number, line);
            }
        }
        document
    }

    pub fn has_anchor(&self, anchor: &str) -> bool {
        self.anchors.contains(anchor)
    }

    fn read_line(&mut self, number: usize, line: &str) {
        let heading = line.trim_start_matches('#');
        if heading.len() < line.len() && heading.starts_with(' ') {
            let anchor = anchor(heading.trim());
            let repeated = (1..).map(|count| format!("{anchor}-{count}"));
            let free = std::iter::once(anchor.clone()).chain(repeated).find(|name| !self.anchors.contains(name));
            self.anchors.extend(free);
        }
        // What stands between backticks is no link.
        let prose: String = line.split('`').step_by(2).collect::<Vec<_>>().join("`");
        let targets = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        self.links.extend(targets.map(|target| (number, target.to_owned())));
    }

    /// Links to files of the project, as path from the root and anchor; the others lead elsewhere.
    fn inner_links(&self) -> impl Iterator<Item = (usize, String, Option<&str>)> {
        let inner = self.links.iter().filter(|(_, target)| !target.contains("://"));
        inner.map(|(line, target)| {
            let (path, anchor) = target.split_once('#').map_or((target.as_str(), None), |(path, a)| (path, Some(a)));
            let path = if path.is_empty() { self.path.clone() } else { resolve(&self.path, path) };
            (*line, path, anchor)
        })
    }
}

/// A heading's name in links, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.flat_map(char::to_lowercase).map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// The path that a link in `page` leads to, from the root.
pub fn resolve(page: &str, link: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// Complaints about links that lead nowhere, and about pages that no link leads to.
pub fn check_links(documents: &[Document], exists: impl Fn(&str) -> bool) -> Vec<String> {
    let pages: BTreeMap<&str, &Document> = documents.iter().map(|page| (page.path.as_str(), page)).collect();
    let mut complaints = Vec::new();
    let mut linked = BTreeSet::from(["README.md", "docs/manual/SUMMARY.md"].map(str::to_owned));
    for document in documents {
        for (line, path, anchor) in document.inner_links() {
            let place = format!("{}:{line}", document.path);
            if !exists(&path) {
                complaints.push(format!("{place}: there is no {path}"));
            } else if let Some(anchor) = anchor
                && !pages.get(path.as_str()).is_some_and(|page| page.anchors.contains(anchor))
            {
                complaints.push(format!("{place}: {path} has no heading #{anchor}"));
            }
            if path != document.path {
                linked.insert(path);
            }
        }
    }
    let lost = documents.iter().filter(|page| !linked.contains(&page.path));
    complaints.extend(lost.map(|page| format!("{}: no page links to it", page.path)));
    complaints
}

/// Whether a page shows a source file as it is, without what stands above its first item.
pub fn shows(page: &str, source: &str) -> bool {
    let is_head = |line: &&str| line.is_empty() || line.starts_with("//!") || line.starts_with("#![");
    let code: Vec<&str> = source.lines().skip_while(is_head).collect();
    page.contains(&format!("```rust\n{}\n```\n", code.join("\n")))
}

#[test]
fn links_that_lead_nowhere_are_found() {
    let readme = "# A\n[b](docs/b.md#the-b-s-c)\n[web](https://x.y/z.md)\n`[no](link)`\n```\n[no](link)\n```\n";
    let page = "## The *b*'s `c`\n[up](../README.md#a) [self](#the-bs-c)\n[lost](c.md)\n";
    let documents = [
        Document::new("README.md", readme),
        Document::new("docs/b.md", page),
        Document::new("docs/alone.md", "[me](alone.md)"),
    ];
    let there = ["README.md", "docs/b.md", "docs/alone.md"];
    assert_eq!(
        check_links(&documents, |path| there.contains(&path)),
        [
            "README.md:2: docs/b.md has no heading #the-b-s-c",
            "docs/b.md:3: there is no docs/c.md",
            "docs/alone.md: no page links to it"
        ]
    );
}

#[test]
fn headings_that_are_repeated_have_a_number() {
    let page = Document::new("a.md", "# B c\n## B c\n### B c\n#no heading\n");
    assert_eq!(page.anchors, ["b-c", "b-c-1", "b-c-2"].map(str::to_owned).into());
}

#[test]
fn a_page_shows_a_file_as_it_is() {
    let source = "//! What it is.\n#![allow(x)]\n\nuse a;\n\nfn main() {}\n";
    assert!(shows("So:\n\n```rust\nuse a;\n\nfn main() {}\n```\n", source));
    assert!(!shows("```rust\nuse a;\n\nfn main() { }\n```\n", source));
}
