//! Every block of CQL in the manual runs as a reader would paste it: each page from top to bottom, on three new nodes.
//! `STARLING_PAGE=transactions.md` selects one page.
//!
//! | in a page | means |
//! | --- | --- |
//! | a `text` block right after an `sql` block | the output. Spaces do not count, and `…` stands for any text |
//! | `-- shows a, b` after a statement | the statement prints these texts in this order |
//! | `-- fails with text` after a statement | the statement fails with this text. No other statement may fail |
//! | `<!-- file: NAME -->` before a block | the shell's directory has this file |
//! | `<!-- with logins -->` | the nodes require a login, and the shell is the superuser |
//! | `<!-- tested by NAME -->` | that test runs the page's CQL, which needs more than three nodes and a shell |

use std::path::Path;
use std::process::Command;
use std::sync::Mutex;

use crate::harness::manual::{self, Block};
use crate::harness::{Cluster, program};

const PASSWORD: &str = "of the superuser";
const PAGES_AT_ONCE: usize = 2;

/// Whether the texts stand in `printed` in this order. Returns the first text that does not.
fn first_missing<'a>(texts: impl IntoIterator<Item = &'a str>, mut printed: &str) -> Option<&'a str> {
    texts.into_iter().find(|text| printed.split_once(text).map(|(_, rest)| printed = rest).is_none())
}

/// Checks what the shell has printed for a block of CQL against the block's comments and the block after it.
pub fn check_output(cql: &Block, next: Option<&Block>, printed: &str) {
    let code = cql.code;
    let comments = code.lines().filter_map(|line| line.split_once(" -- shows ").or(line.split_once(" -- fails with ")));
    let missing = first_missing(comments.flat_map(|(_, texts)| texts.split(", ")), printed);
    assert!(missing.is_none(), "{code}\ndoes not show {missing:?}:\n{printed}");
    assert_eq!(printed.matches("<stdin>:").count(), code.matches("-- fails with").count(), "{code}\n{printed}");
    if let Some(output) = next.filter(|next| next.language == "text" && next.before.trim().is_empty()) {
        let without_spaces = |text: &str| text.split_whitespace().collect::<String>();
        let shown = without_spaces(output.code);
        let missing = first_missing(shown.split('…'), &without_spaces(printed));
        assert!(missing.is_none(), "{code}\ndoes not print\n{}\nbut\n{printed}", output.code);
    }
}

/// Pipes CQL to the shell, so that a failed statement does not stop it. Returns the results and errors in order.
fn pipe_to_shell(cluster: &Cluster, has_logins: bool, cql: &str) -> String {
    std::fs::write(cluster.folder().join("block.cql"), cql).unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", r#""$0" shell "$@" --request-timeout 120 < block.cql 2>&1"#]);
    command.arg(program()).arg(cluster.address(0).to_string());
    if has_logins {
        command.args(["-u", "cassandra"]).env("STARLING_PASSWORD", PASSWORD);
    }
    let output = command.current_dir(cluster.folder()).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(i32::from(cql.contains("-- fails with"))), "{cql}\n{printed}");
    printed
}

fn run_page(page: &str) {
    let has_logins = page.contains("<!-- with logins -->");
    let mut cluster = Cluster::with_long_timeouts("documented-page");
    for _ in 0..3 {
        let mut node = cluster.prepare(&[]);
        if has_logins {
            node.set_environment("STARLING_AUTHENTICATOR", "PasswordAuthenticator");
            node.set_environment("STARLING_AUTH_SUPERUSER_PASSWORD", PASSWORD);
        }
        cluster.add_prepared(node);
    }
    // Each block gets a shell of its own, so that the output of one block cannot satisfy the comments of another.
    let (mut keyspace, mut level) = ("", "");
    let blocks = manual::blocks(page);
    for (index, block) in blocks.iter().enumerate() {
        if let Some((_, comment)) = block.before.split_once("<!-- file: ") {
            std::fs::write(cluster.folder().join(comment.split_once(" -->").unwrap().0), block.code).unwrap();
        } else if block.language == "sql" {
            let printed = pipe_to_shell(&cluster, has_logins, &format!("{keyspace}\n{level}\n{}", block.code));
            check_output(block, blocks.get(index + 1), &printed);
            let last = |start: &str| block.code.lines().rfind(|line| line.starts_with(start));
            (keyspace, level) = (last("USE ").unwrap_or(keyspace), last("CONSISTENCY ").unwrap_or(level));
        }
    }
}

/// The pages in a directory of the manual and below it.
fn pages_in(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(manual::directory().join(directory)).unwrap().map(Result::unwrap);
    let pages = entries.flat_map(|entry| match directory.join(entry.file_name()) {
        path if entry.file_type().unwrap().is_dir() => pages_in(&path),
        path => vec![path.display().to_string()],
    });
    pages.filter(|path| path.ends_with(".md")).collect()
}

#[test]
fn the_cql_of_each_page_works() {
    let has_cql = |page: &str| page.contains("```sql\n") && !page.contains("<!-- tested by ");
    let mut pages = std::env::var("STARLING_PAGE").map_or_else(|_| pages_in(Path::new("")), |page| vec![page]);
    pages.retain(|path| has_cql(manual::page(path)));
    assert!(!pages.is_empty());
    let (pages, failed) = (Mutex::new(pages), Mutex::new(Vec::new()));
    let next = || pages.lock().unwrap().pop();
    std::thread::scope(|scope| {
        for _ in 0..PAGES_AT_ONCE {
            scope.spawn(|| {
                while let Some(path) = next() {
                    if std::panic::catch_unwind(|| run_page(manual::page(&path))).is_err() {
                        failed.lock().unwrap().push(path);
                    }
                }
            });
        }
    });
    assert_eq!(failed.into_inner().unwrap(), Vec::<String>::new(), "these pages have failed");
}

#[test]
fn an_output_that_differs_from_the_page_is_found() {
    let blocks = manual::blocks("```sql\nSELECT a; -- shows x\n```\n\n```text\n a | b\n x | …\n(1 rows)\n```\n");
    let passes = |printed| std::panic::catch_unwind(|| check_output(&blocks[0], blocks.get(1), printed)).is_ok();
    assert!(passes("a  |  b\nx | 7\n\n(1 rows)\n"));
    assert!(!passes("a | b\nx | 7\n(2 rows)\n"));
    assert!(!passes("a | b\nx | 7\n(1 rows)\n<stdin>:1: InvalidRequest"));
}
