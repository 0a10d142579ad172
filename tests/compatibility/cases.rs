//! Lists of what is typed, each with its outcome on the line after it: `= OUTCOME`. An outcome may end in `...`, where the
//! rest is different each time.

use std::fs;

use super::lists::{path, release_in_the_making};

/// What is typed, and what came of it when it was released.
struct Case<'a> {
    /// Number of its line in the list, from 0.
    line: usize,
    typed: &'a str,
    outcome: Option<&'a str>,
}

fn parse(text: &str) -> Vec<Case<'_>> {
    let mut cases: Vec<Case<'_>> = Vec::new();
    for (line, typed) in text.lines().enumerate().filter(|(_, text)| !text.is_empty() && !text.starts_with("# ")) {
        match (typed.strip_prefix("= "), cases.last_mut()) {
            (Some(outcome), Some(case)) => case.outcome = Some(outcome),
            _ => cases.push(Case { line, typed, outcome: None }),
        }
    }
    cases
}

/// What was refused may work by now; everything else has to come out as it did.
fn keeps(released: &str, now: &str) -> bool {
    let is_refused = |outcome: &str| outcome.starts_with("error ");
    let as_released = match released.strip_suffix("...") {
        Some(beginning) => now.starts_with(beginning),
        None => now == released,
    };
    as_released || (is_refused(released) && !is_refused(now))
}

/// Runs every line of a list, in its order. Answers which have another outcome than when they were released. While a
/// release is being made, the outcomes of new lines are written after them.
pub async fn check(kind: &str, run: impl AsyncFn(&str) -> String) -> Vec<String> {
    let text = fs::read_to_string(path(kind)).unwrap();
    let mut complaints = Vec::new();
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    for Case { line, typed, outcome } in parse(&text) {
        let now = run(typed).await;
        match outcome {
            Some(released) if keeps(released, &now) => {}
            Some(released) => {
                complaints.push(format!("{kind}: `{typed}` gave\n      {released}\n    and now gives\n      {now}"))
            }
            None if release_in_the_making().is_some() => lines[line] += &format!("\n= {now}"),
            None => complaints.push(format!("{kind}: `{typed}` has no outcome yet, it gives\n      {now}")),
        }
    }
    if release_in_the_making().is_some() {
        fs::write(path(kind), lines.join("\n") + "\n").unwrap();
    }
    complaints
}

#[test]
fn outcomes_are_compared() {
    let cases = parse("# Release 1\nSELECT 1\n= int: 1\n\n# Release 2\nSELECT 2\n");
    assert_eq!(
        cases.iter().map(|case| (case.typed, case.outcome)).collect::<Vec<_>>(),
        [("SELECT 1", Some("int: 1")), ("SELECT 2", None)]
    );
    assert!(keeps("int: 1", "int: 1") && keeps("uuid: ...", "uuid: 7") && keeps("error 0x2200", "done"));
    assert!(!keeps("int: 1", "int: 2") && !keeps("done", "error 0x2200") && !keeps("error 0x2200", "error 0x2000"));
}
