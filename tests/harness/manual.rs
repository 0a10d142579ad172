//! Reads the pages of the manual when a test runs, so that an edited page needs no new build.

use std::path::PathBuf;

/// The directory `docs/manual`.
pub fn directory() -> PathBuf {
    PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("docs/manual")
}

/// The text of a page, by its path from [`directory`].
pub fn page(path: &str) -> &'static str {
    std::fs::read_to_string(directory().join(path)).unwrap_or_else(|error| panic!("{path}: {error}")).leak()
}

/// A fenced block of code.
pub struct Block<'a> {
    pub language: &'a str,
    pub code: &'a str,
    /// The text between the previous block and this one.
    pub before: &'a str,
}

/// The fenced blocks of a page, in order.
pub fn blocks(page: &str) -> Vec<Block<'_>> {
    let parts: Vec<&str> = page.split("```").collect();
    let blocks = parts.as_chunks().0.iter().map(|&[before, block]| {
        let (language, code) = block.split_once('\n').unwrap();
        Block { language, code, before }
    });
    blocks.collect()
}

/// Compares a generated page with `text`, or writes the page if `STARLING_BLESS` is set. `source` says what it is made of.
pub fn check_generated(path: &str, source: &str, text: &str) {
    let command = "STARLING_BLESS=1 cargo t --test processes metrics::generated::";
    let wanted = format!("<!-- Generated from {source}. `{command}` rewrites it. -->\n{text}");
    if std::env::var_os("STARLING_BLESS").is_some() {
        std::fs::write(directory().join(path), &wanted).unwrap();
    }
    let present = page(path);
    let lacking = wanted.lines().find(|line| !present.contains(line));
    assert!(present == wanted, "{path} is outdated: run `{command}`. The first line that it lacks: {lacking:?}");
}
