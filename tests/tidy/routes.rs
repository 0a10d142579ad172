//! Generates docs/manual/routes.md from the comments at the routes of the admin API.

use std::collections::BTreeSet;
use std::fs;

use crate::source::Source;
use crate::{read, root, rust_sources};

const PAGE: &str = "docs/manual/routes.md";
const HEAD: &str = "\
<!-- Generated from the comments in node/src/server/admin. `STARLING_BLESS=1 cargo t --test tidy routes::` rewrites it. -->
# Routes of the admin API

[Operating a cluster](admin.md#over-http) explains the requests and the status codes. Where a row names a command, that is a command of
[`starling admin`](admin-reference.md).

| request | meaning |
| --- | --- |
";

/// A comment `// METHOD /path?arguments: text`. Its further lines begin with `//` and three spaces.
struct Comment {
    method: String,
    target: String,
    text: String,
}

impl Comment {
    fn route(&self) -> (String, String) {
        (self.target.split('?').next().unwrap().to_owned(), self.method.clone())
    }
}

fn comments(text: &str) -> Vec<Comment> {
    let joined = Vec::from_iter(text.lines().map(str::trim)).join("\n").replace("\n//   ", " ");
    let comment = |line: &str| {
        let (method, rest) = line.strip_prefix("// ")?.split_once(' ')?;
        let (target, text) = rest.split_once(": ")?;
        let is_route = ["GET", "POST"].contains(&method) && target.starts_with('/');
        is_route.then(|| Comment { method: method.to_owned(), target: target.to_owned(), text: text.to_owned() })
    };
    joined.lines().filter_map(comment).collect()
}

/// The path and method of each call of `route` whose path is a literal, or a constant of the same file. Other paths are those of
/// the web page's files, and of calls between nodes.
fn routes(source: &Source, text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (at, call) in source.code.match_indices(".route(") {
        let (start, mut depth) = (at + call.len(), 1);
        let length = source.code[start..].find(|letter| {
            depth += i32::from(letter == '(') - i32::from(letter == ')');
            depth == 0
        });
        let (path, handlers) = text[start..start + length.unwrap()].split_once(',').unwrap();
        let constant = text.split_once(&format!("const {}: &str = ", path.trim())).map(|(_, rest)| rest);
        let Some(path) = constant.unwrap_or(path).split('"').nth(1) else { continue };
        let methods = [("GET", "get("), ("POST", "post("), ("POST", "changing(")];
        let used = methods.iter().filter(|(_, call)| handlers.contains(call) && !path.starts_with("/internal/"));
        found.extend(used.map(|(method, _)| (path.to_owned(), (*method).to_owned())));
    }
    found
}

#[test]
fn the_page_of_routes_is_current() {
    let (mut described, mut served) = (Vec::<Comment>::new(), BTreeSet::<(String, String)>::new());
    for source in rust_sources().iter().filter(|source| source.is_in("node/src/server/admin")) {
        let text = read(&source.path);
        described.extend(comments(&text));
        served.extend(routes(source, &text));
    }
    let differing = &served ^ &BTreeSet::from_iter(described.iter().map(Comment::route));
    assert!(differing.is_empty(), "each route needs a comment `// METHOD /path?arguments: text`: {differing:?}");
    described.sort_by_key(Comment::route);
    let rows = described.iter().map(|Comment { method, target, text }| format!("| `{method} {target}` | {text} |\n"));
    let page = HEAD.to_owned() + &rows.collect::<String>();
    if std::env::var_os("STARLING_BLESS").is_some() {
        fs::write(root().join(PAGE), &page).unwrap();
    }
    assert!(read(PAGE) == page, "{PAGE} is outdated: run this test with STARLING_BLESS=1");
}
