//! What the pages of the manual may contain, and the pages that code and releases link to.

use crate::documents::Document;
use crate::{assert_none, files, read, root};

pub const DIRECTORY: &str = "docs/manual/";
const TESTED_BY: &str = "<!-- tested by ";
const STATEMENTS: [&str; 14] = [
    "ALTER", "ATTACH", "BEGIN", "COPY", "CREATE", "DELETE", "DROP", "EXPLAIN", "GRANT", "INSERT", "REVOKE", "SELECT",
    "TRUNCATE", "UPDATE",
];
/// The only pages of the manual that may name earlier releases.
const ON_RELEASES: [&str; 2] = ["docs/manual/upgrading.md", "docs/manual/compatibility.md"];

/// The path and the text of each page of the manual.
pub fn pages() -> Vec<(String, String)> {
    let mut paths = Vec::new();
    files(&root().join(DIRECTORY), &[".md"], &mut paths);
    paths.retain(|path| !path.ends_with("/SUMMARY.md"));
    paths.into_iter().map(|path| (path.clone(), read(&path))).collect()
}

pub fn is_generated(page: &str) -> bool {
    page.starts_with("<!-- Generated from ")
}

/// The first statement in a block of code, unless the block is a sketch of the grammar. A sketch has an ellipsis, alternatives,
/// or an optional keyword.
fn statement_in(block: &str) -> Option<&str> {
    let has_option = block.split('[').skip(1).any(|rest| rest.trim_start().starts_with(char::is_uppercase));
    let is_sketch = has_option || ["...", "…", " | "].iter().any(|mark| block.contains(mark));
    let is_statement = |line: &&str| line.split_once(' ').is_some_and(|(word, _)| STATEMENTS.contains(&word));
    block.lines().map(str::trim).find(is_statement).filter(|_| !is_sketch)
}

/// The statements that tests/documented/pages.rs would not run, because their block is indented or lacks the tag `sql`.
fn untested_statements(page: &str) -> Vec<&str> {
    let parts: Vec<&str> = page.split("```").collect();
    let paragraphs = parts.iter().step_by(2).flat_map(|prose| prose.split("\n\n"));
    let indented = paragraphs.filter(|paragraph| paragraph.lines().all(|line| line.starts_with("    ")));
    let (mut found, mut previous) = (Vec::from_iter(indented.filter_map(statement_in)), "");
    for pair in parts.as_chunks::<2>().0 {
        let (language, code) = pair[1].split_once('\n').unwrap_or_default();
        let is_output = previous == "sql" && pair[0].trim().is_empty();
        let may_be_cql = match language {
            // Without a semicolon, it is a sketch or a message.
            "text" => !is_output && code.contains(";\n"),
            _ => ["", "cql", "CQL", "SQL"].contains(&language),
        };
        found.extend(statement_in(code).filter(|_| may_be_cql && !pair[0].contains("<!-- file: ")));
        previous = language;
    }
    found
}

#[test]
fn no_statement_escapes_the_test_of_its_page() {
    let mut complaints = Vec::new();
    for (path, text) in pages().iter().filter(|(_, text)| !text.contains(TESTED_BY)) {
        complaints.extend(untested_statements(text).iter().map(|statement| format!("{path}: {statement}")));
    }
    assert_none("CQL outside a fenced block with the tag `sql`", &complaints);
}

#[test]
fn statements_outside_sql_blocks_are_found() {
    let page = "A:\n\n    DROP a;\n\n```\nDROP b;\n```\n\n```text\nDROP c;\n```\n\n```sql\nDROP d;\n```\n\n```text\nCREATE e;\n```\n\n\
                ```text\nDROP TABLE [IF EXISTS] f;\n```\n\nDROP g is prose.\n\n    starling admin status\n";
    assert_eq!(untested_statements(page), ["DROP a;", "DROP b;", "DROP c;"]);
}

#[test]
fn the_tests_that_pages_name_exist() {
    let mut paths = Vec::new();
    files(&root().join("tests"), &[".rs"], &mut paths);
    let sources: Vec<String> = paths.iter().map(|path| read(path)).collect();
    let exists = |name: &str| {
        let head = format!("fn {}()", name.rsplit("::").next().unwrap());
        let before = sources.iter().filter_map(|text| Some(text.split_once(&head)?.0));
        before
            .filter_map(|text| text.rsplit("\n\n").next())
            .any(|head| head.contains("#[test]") || head.contains("::test"))
    };
    let mut complaints = Vec::new();
    for (path, text) in pages() {
        let names = text.split(TESTED_BY).skip(1).flat_map(|rest| rest.split(" -->").next().unwrap().split(", "));
        complaints.extend(names.filter(|name| !exists(name)).map(|name| format!("{path}: {name}")));
    }
    assert_none("tests that do not exist", &complaints);
}

fn is_earlier_version(word: &str) -> bool {
    let numbers =
        |version: &str| version.split('.').map(str::parse).collect::<Result<Vec<u32>, _>>().unwrap_or_default();
    numbers(word).len() == 3 && numbers("0.1.0") <= numbers(word) && numbers(word) < numbers(env!("CARGO_PKG_VERSION"))
}

/// The phrases of a page that name an earlier release or a format version.
fn earlier_releases(page: &str) -> Vec<String> {
    let words = page.split_whitespace().map(|word| word.trim_matches(|c: char| !c.is_alphanumeric()).to_lowercase());
    let words: Vec<String> = ["".to_owned()].into_iter().chain(words).collect();
    let is_named = |three: &&[String]| {
        let is_number = three[2].parse::<u8>().is_ok();
        match (three[0].as_str(), three[1].as_str(), three[2].as_str()) {
            (_, "earlier" | "older", "release" | "releases") => true,
            (_, "release" | "releases" | "format", _) | ("format", "version" | "versions", _) => is_number,
            (_, _, word) => is_earlier_version(word),
        }
    };
    words.windows(3).filter(is_named).map(|three| three.join(" ").trim().to_owned()).collect()
}

#[test]
fn only_the_pages_on_upgrades_name_earlier_releases() {
    let mut complaints = Vec::new();
    for (path, text) in
        pages().iter().filter(|(path, text)| !ON_RELEASES.contains(&path.as_str()) && !is_generated(text))
    {
        complaints.extend(earlier_releases(text).iter().map(|phrase| format!("{path}: {phrase}")));
    }
    assert_none("conditions that belong in upgrading.md", &complaints);
}

#[test]
fn earlier_releases_are_found() {
    let page = "Release 4 lacks it. It needs format\nversion 8, unlike an older release such as 0.1.2. Protocol version 5 works.";
    assert_eq!(earlier_releases(page), ["release 4", "format version 8", "an older release", "such as 0.1.2"]);
}

/// Why a link, given as a path from the root with an optional anchor, leads nowhere.
fn fault_of(link: &str) -> Option<String> {
    let (path, anchor) = link.split_once('#').map_or((link, None), |(path, anchor)| (path, Some(anchor)));
    if !root().join(path).is_file() {
        return Some(format!("there is no {path}"));
    }
    let lost = anchor.filter(|anchor| !Document::new(path, &read(path)).has_anchor(anchor));
    lost.map(|anchor| format!("{path} has no heading #{anchor}"))
}

/// The pages that a file of code names, as paths from the root: `docs/X.md`, `/manual/x.html`, or `x.md` for a page of the manual.
fn pages_named_in(code: &str) -> Vec<String> {
    let words = code.split(|c: char| !c.is_ascii_alphanumeric() && !"/.#_-".contains(c));
    let page = |word: &str| {
        let served =
            word.strip_prefix("/manual/").map(|page| page.replace("index.html", "README.md").replace(".html", ".md"));
        let link = served.as_deref().unwrap_or(word).trim_end_matches(['.', '#']);
        let name = link.split('#').next()?.strip_suffix(".md")?;
        match name.starts_with("docs/") || name.starts_with("tests/") {
            true => Some(link.to_owned()),
            false => name.starts_with(char::is_lowercase).then(|| format!("{DIRECTORY}{link}")),
        }
    };
    words.filter_map(page).collect()
}

#[test]
fn the_pages_that_code_names_exist() {
    let mut paths = Vec::new();
    files(&root(), &[".rs", ".js", ".html", ".yaml", ".json", ".service"], &mut paths);
    let mut complaints = Vec::new();
    for path in paths.iter().filter(|path| !path.starts_with("tests/")) {
        let faults = pages_named_in(&read(path)).into_iter().filter_map(|link| fault_of(&link));
        complaints.extend(faults.map(|fault| format!("{path}: {fault}")));
    }
    assert_none("links in code", &complaints);
}

#[test]
fn pages_are_found_in_code() {
    let code = "See docs/A.md. \"b.md#c\" [d](e/f.md) manual: /manual/g.html#h /manual/ README.md \".md\"";
    let wanted = ["docs/A.md", "docs/manual/b.md#c", "docs/manual/e/f.md", "docs/manual/g.md#h"];
    assert_eq!(pages_named_in(code), wanted);
    assert!(fault_of("docs/manual/none.md").is_some() && fault_of("README.md#no-such-heading").is_some());
}

#[test]
fn the_links_of_releases_still_lead_somewhere() {
    let links = read("tests/compatibility/released/links.txt");
    let faults = links.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).filter_map(fault_of);
    assert_none("released links", &Vec::from_iter(faults));
}
