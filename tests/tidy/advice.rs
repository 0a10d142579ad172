//! Keeps `tests/advice/messages.txt` complete: finds the messages that may advise a statement or a command.

use std::collections::BTreeSet;
use std::fs;

use crate::source::Source;
use crate::{assert_none, root, rust_sources, scan};

const LIST: &str = "tests/advice/messages.txt";
/// The code whose messages users see.
const PLACES: [&str; 5] = ["cql-lite/advice", "driver/src", "node", "shell", "src"];
/// A message with one of these parts names a statement or a command.
const COMMANDS: &str = "CREATE |ALTER |DROP |TRUNCATE|DELETE |INSERT|UPDATE |GRANT |REVOKE |BEGIN |ADD |MATERIALIZED|`starling |cdc = |\
    --force|--into|--rewind|--rejects|--replace|--roles|--changes-from|--allow-";
/// A clause that begins with one of these words asks for a change.
const VERBS: &str = "alter |create |decommission |delete |drop |empty |insert |lower |rebuild |remove |replace |restore |truncate |\
    write to |set it |set a |set cdc |run the same ";
const BEFORE_CLAUSE: [&str; 8] = [". ", "; ", ": ", ", ", " or ", " and ", " then ", "first "];
/// The titles of the sections that name no test.
const WITHOUT_TEST: [&str; 2] = ["no advice", "changes neither data nor schema"];

/// The string literals of a file outside its unit tests, each on one line. Raw strings are left out.
fn literals(source: &Source, text: &str) -> Vec<String> {
    let before_tests = source.code.split("\n#[test]").next().unwrap();
    let quotes = before_tests.match_indices('"').map(|(at, _)| at);
    let quotes: Vec<usize> = quotes.filter(|at| !source.code[..*at].ends_with(['r', '#'])).collect();
    let literal = |&[start, end]: &[usize; 2]| text[start + 1..end].split("\\\n").map(str::trim_start).collect();
    quotes.as_chunks().0.iter().map(literal).collect()
}

fn may_advise(message: &str) -> bool {
    let words: Vec<&str> = message.split(' ').collect();
    let is_upper = |word: &str| word.len() > 3 && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let is_lower = |word: &str| word.starts_with(|letter: char| letter.is_ascii_lowercase());
    let is_statement = is_upper(words[0]) && !words.get(1).is_some_and(|word| is_lower(word));
    if is_statement || message.contains('|') || words.len() < 4 || !words.iter().any(|word| is_lower(word)) {
        return false;
    }
    let clauses = format!(". {}", message.to_lowercase().replace("\\n", " "));
    let begins_clause = |verb| BEFORE_CLAUSE.iter().any(|before| clauses.contains(&format!("{before}{verb}")));
    let names_option = words.windows(2).any(|pair| is_upper(pair[0]) && pair[1] == "=");
    names_option || COMMANDS.split('|').any(|command| message.contains(command)) || VERBS.split('|').any(begins_clause)
}

#[test]
fn advice_is_listed_with_the_test_that_follows_it() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (sources, list) = (rust_sources(), read(LIST));
    let (mut messages, mut complaints, mut listed) = (Vec::new(), Vec::new(), BTreeSet::new());
    let is_shipped = |source: &&Source| {
        !source.is_test()
            && !source.path.contains("/tests/")
            && !source.path.ends_with("_test.rs")
            && !source.path.contains("/examples/")
            && source.path != "node/settings/src/manual.rs"
    };
    for source in sources.iter().filter(is_shipped).filter(|source| PLACES.iter().any(|place| source.is_in(place))) {
        messages
            .extend(literals(source, &read(&source.path)).into_iter().map(|message| (source.path.as_str(), message)));
    }
    let is_test = |(path, name): (&str, &str)| {
        sources.iter().filter(|source| source.path == path).flat_map(scan::functions).any(|test| test.name == name)
    };
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some((path, part)) = line.strip_prefix("  ").and_then(|entry| entry.split_once(": ")) {
            let found: Vec<_> =
                messages.iter().filter(|message| message.0 == path && message.1.contains(part)).collect();
            complaints.extend(found.is_empty().then(|| format!("no such message: {path}: {part}")));
            listed.extend(found);
        } else if !WITHOUT_TEST.iter().any(|title| line.starts_with(title))
            && !line.split_once(' ').is_some_and(is_test)
        {
            complaints.push(format!("no such test: {line}"));
        }
    }
    let unlisted = messages.iter().filter(|message| may_advise(&message.1) && !listed.contains(message));
    complaints.extend(unlisted.map(|(path, message)| format!("not listed: {path}: {message}")));
    assert_none(LIST, &complaints);
}

#[test]
fn advice_is_told_from_statements_and_other_messages() {
    let text = r##"f(r#"a "b"#, '"', "{t} exists: drop \
        it first", "DROP TABLE IF EXISTS t", "cannot drop the table", "set HEADER = true"); // "so run DROP t""##;
    let mut found = literals(&Source::new("a.rs", text), text);
    found.retain(|message| may_advise(message));
    assert_eq!(found, ["{t} exists: drop it first", "set HEADER = true"]);
}
