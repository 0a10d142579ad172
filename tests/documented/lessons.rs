//! The pages that teach run word for word. The tutorial runs in a network of its own, because it uses 127.0.0.1.
//!
//! A statement that ends with `-- shows a, b` must print those texts in that order. One with `-- fails with text` must fail so.

use std::process::Command;

use crate::harness::{Cluster, namespace, program};

const END_OF_BLOCK: &str = "@@ end of block";

/// The language and the text of each fenced block.
fn blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    page.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap())
}

/// Checks the output of CQL against its comments.
fn check_comments(cql: &str, printed: &str) {
    let mut rest = printed;
    for comment in cql.lines().filter_map(|line| Some(line.split_once(" -- ")?.1)) {
        let texts = comment.strip_prefix("shows ").or(comment.strip_prefix("fails with ")).unwrap();
        for text in texts.split(", ") {
            rest = rest.split_once(text).unwrap_or_else(|| panic!("{cql}\ndoes not show {text}:\n{printed}")).1;
        }
    }
    assert_eq!(printed.matches("<stdin>:").count(), cql.matches("-- fails with").count(), "{cql}\n{printed}");
}

fn run_tutorial() {
    let (place, page) = (Cluster::new("tutorial"), include_str!("../../docs/manual/tutorial.md"));
    let mut script = "set -e; trap 'kill -9 $(jobs -p) 2> /dev/null || true' EXIT\n".to_owned();
    for (language, text) in blocks(page) {
        script += &match language {
            "sh" => text.to_owned(),
            _ => format!("starling shell --request-timeout 120 2>&1 <<'END' || true\n{text}END\n"),
        };
        script += &format!("echo '{END_OF_BLOCK}'\n");
    }
    let path = format!("{}:{}", program().parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("timeout");
    command.args(["900", "bash", "-c", &script]).current_dir(place.folder());
    let output = command.env_clear().env("PATH", path).env("HOME", place.folder()).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    for ((_, cql), printed) in
        blocks(page).zip(printed.split(END_OF_BLOCK)).filter(|((language, _), _)| *language == "sql")
    {
        check_comments(cql, printed);
    }
}

#[test]
fn the_tutorial_works() {
    namespace::within_network("documented::lessons::the_tutorial_works", run_tutorial);
}

/// Pipes CQL to the shell, so that a failed statement does not stop it. Returns the results and errors in order.
fn pipe_to_shell(cluster: &Cluster, cql: &str) -> String {
    std::fs::write(cluster.folder().join("block.cql"), cql).unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", r#""$0" shell "$1" --request-timeout 120 < block.cql 2>&1"#]);
    command.arg(program()).arg(cluster.address(0).to_string());
    let output = command.current_dir(cluster.folder()).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(i32::from(cql.contains("-- fails with"))), "{cql}\n{printed}");
    printed
}

#[test]
fn the_examples_of_the_cql_reference_work() {
    let cluster = Cluster::of("documented-cql", 1);
    for page in [
        include_str!("../../docs/manual/cql.md"),
        include_str!("../../docs/manual/cql-types.md"),
        include_str!("../../docs/manual/cql-functions.md"),
    ] {
        // Each block gets a shell of its own, so that the output of one block cannot satisfy the comments of another.
        let mut last_use = "";
        for (_, cql) in blocks(page).filter(|(language, _)| *language == "sql") {
            check_comments(cql, &pipe_to_shell(&cluster, &format!("{last_use}\n{cql}")));
            last_use = cql.lines().find(|line| line.starts_with("USE ")).unwrap_or(last_use);
        }
    }
}

#[test]
fn the_examples_of_data_modelling_and_consistency_work() {
    let cluster = Cluster::of("documented-lessons", 3);
    for page in [include_str!("../../docs/manual/data-modelling.md"), include_str!("../../docs/manual/consistency.md")]
    {
        let cql: String = blocks(page).map(|(_, text)| text).collect();
        std::fs::write(cluster.folder().join("page.cql"), &cql).unwrap();
        let mut shell = Command::new(program());
        shell.args(["shell", &cluster.address(0).to_string(), "--request-timeout", "120", "-f", "page.cql"]);
        let output = shell.current_dir(cluster.folder()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        check_comments(&cql, &String::from_utf8_lossy(&output.stdout));
    }
}
