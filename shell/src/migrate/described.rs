//! Turns the statements of Cassandra's DESCRIBE into statements that can run. Cassandra leaves out the quotes of the names `true` and
//! `false`, and of a user-defined type that has the name of a built-in type.

use crate::table_rules::uncommented;

/// The beginnings of the statements that DESCRIBE returns, after which IF NOT EXISTS can follow.
const CREATIONS: [&str; 6] = [
    "CREATE KEYSPACE ",
    "CREATE TYPE ",
    "CREATE TABLE ",
    "CREATE INDEX ",
    "CREATE CUSTOM INDEX ",
    "CREATE MATERIALIZED VIEW ",
];
pub(super) const RATE_LIMIT: &str = "per_partition_rate_limit";
pub(super) const TRANSACTIONAL_MODE: &str = "transactional_mode";
/// Options of Cassandra 6, of Cassandra 3 and of ScyllaDB that have no meaning in Starling, and two that would hinder the copy.
const FOREIGN_OPTIONS: [&str; 10] = [
    RATE_LIMIT,
    "auto_repair",
    "fast_path",
    "transactional_migration_from",
    TRANSACTIONAL_MODE,
    "dclocal_read_repair_chance",
    "read_repair_chance",
    "paxos_grace_seconds",
    "tablets",
    "tombstone_gc",
];
/// The indentation of a column or field.
const INDENT: &str = "    ";

/// The names of a keyspace that a statement cannot tell from built-in types.
#[derive(Clone, Copy, Default)]
pub(super) struct UserTypes<'a> {
    pub names: &'a [String],
    /// The table's columns with a user-defined type that is described without `frozen`.
    pub columns: &'a [String],
}

/// Adds IF NOT EXISTS and the missing quotes.
pub(super) fn runnable(described: &str, types: UserTypes<'_>) -> String {
    let statement = with_quotes(uncommented(described), types);
    let changed = |start: &&str| Some(format!("{start}IF NOT EXISTS {}", statement.strip_prefix(start)?));
    CREATIONS.iter().find_map(changed).unwrap_or(statement)
}

/// Cassandra describes a compact table without clustering columns with the order of its hidden column.
pub(super) fn without_clustering_order(statement: &str) -> String {
    const ORDER: &str = " WITH COMPACT STORAGE\n    AND CLUSTERING ORDER BY (";
    match statement.split_once(ORDER).and_then(|(before, rest)| Some((before, rest.split_once(')')?.1))) {
        Some((before, after)) => format!("{before} WITH COMPACT STORAGE{after}"),
        None => statement.to_owned(),
    }
}

/// The statement without the [`FOREIGN_OPTIONS`], and the names of the removed options.
pub(super) fn without_foreign_options(statement: &str) -> (String, Vec<&'static str>) {
    let (mut out, mut rest, mut names) = (String::new(), statement, Vec::new());
    let (mut depth, mut is_in_options, mut has_kept, mut is_skipping) = (0, false, false, false);
    while !rest.is_empty() {
        let mut token;
        (token, rest) = rest.split_at(token_length(rest));
        depth += i32::from(token == "(") - i32::from(token == ")");
        is_in_options |= depth == 0 && token == "WITH";
        if is_in_options && matches!(token, "WITH" | "AND") {
            let foreign = FOREIGN_OPTIONS.into_iter().find(|name| rest.trim_start().split(' ').next() == Some(name));
            names.extend(foreign);
            (is_skipping, token) = (foreign.is_some(), if has_kept { "AND" } else { "WITH" });
            has_kept |= !is_skipping;
        }
        is_skipping &= token != ";";
        out.push_str(if is_skipping { "" } else { token });
    }
    (out, names)
}

fn with_quotes(statement: &str, types: UserTypes<'_>) -> String {
    let (mut out, mut rest) = (String::new(), statement);
    // The tokens of the present line. Masks and constraints have constants, and end a column's line.
    let mut line: Vec<&str> = Vec::new();
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest));
        let is_type = types.names.iter().any(|name| name == token);
        let is_name = match line[..] {
            _ if line.contains(&"MASKED") || line.contains(&"CHECK") => false,
            [.., "=", " "] | [.., ":", " "] => false,
            _ if token == "true" || token == "false" => true,
            [.., "frozen", "<"] => is_type && after.starts_with('>'),
            ["CREATE", " ", "TYPE", " ", _, "."] => is_type,
            [INDENT, column, " "] | [INDENT, column, .., "vector", "<"] if !after.starts_with('<') => {
                is_type && types.columns.contains(&unquoted(column))
            }
            _ => false,
        };
        out.extend(if is_name { ["\"", token, "\""] } else { ["", token, ""] });
        if token == "\n" {
            line.clear()
        } else {
            line.push(token)
        }
        rest = after;
    }
    out
}

/// The length of the first word, quoted text, run of spaces or other character, in bytes.
fn token_length(text: &str) -> usize {
    let is_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let run = |belongs: &dyn Fn(char) -> bool| text.find(|letter| !belongs(letter)).unwrap_or(text.len());
    match text.chars().next() {
        Some(quote @ ('\'' | '"')) => {
            // A doubled quote ends one quoted part, and begins the next.
            let mut end = 0;
            while text[end..].starts_with(quote) {
                end = text[end + 1..].find(quote).map_or(text.len(), |length| end + length + 2);
            }
            end
        }
        Some(' ') => run(&|letter| letter == ' '),
        Some(letter) if is_word(letter) => run(&is_word),
        other => other.map_or(0, char::len_utf8),
    }
}

/// A name without its quotes, if it has some.
pub(super) fn unquoted(name: &str) -> String {
    let inner = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
    inner.map_or_else(|| name.to_owned(), |inner| inner.replace("\"\"", "\""))
}

#[test]
fn described_statements_can_run_again() {
    let types = UserTypes { names: &["text".to_owned(), "list".to_owned()], columns: &["a\"b".to_owned()] };
    for (described, expected) in [
        ("\n    \"a\"\"b\" list<vector<list, 2>>", "\n    \"a\"\"b\" list<vector<\"list\", 2>>"),
        ("CREATE CUSTOM INDEX i ON t (false);", "CREATE CUSTOM INDEX IF NOT EXISTS i ON t (\"false\");"),
        (
            "/*\nWarning: ...\n\nCREATE TABLE k.t (p int PRIMARY KEY) WITH COMPACT STORAGE;\n*/",
            "CREATE TABLE IF NOT EXISTS k.t (p int PRIMARY KEY) WITH COMPACT STORAGE;\n",
        ),
        (
            "CREATE TYPE k.text (\n    true frozen<list<text>>\n);",
            "CREATE TYPE IF NOT EXISTS k.\"text\" (\n    \"true\" frozen<list<text>>\n);",
        ),
        (
            "(\n    \"a\"\"b\" text,\n    c text,\n    d frozen<text>,\n    e boolean MASKED WITH f(true)\n) WITH cdc = false AND comment = 'it''s true'",
            "(\n    \"a\"\"b\" \"text\",\n    c text,\n    d frozen<\"text\">,\n    e boolean MASKED WITH f(true)\n) WITH cdc = false AND comment = 'it''s true'",
        ),
    ] {
        assert_eq!(runnable(described, types), expected);
    }
}

#[test]
fn foreign_options_are_left_out() {
    for (described, expected) in [
        ("k WITH a = 1 AND tablets = {'enabled': true};", "k WITH a = 1 ;"),
        (
            "t (v int MASKED WITH f()) WITH fast_path = ' AND ;' AND a = ' AND tablets = 1';",
            "t (v int MASKED WITH f()) WITH a = ' AND tablets = 1';",
        ),
        ("WHERE a = 1 AND tablets = 1 WITH auto_repair = {}\n    AND fast_path = '';", "WHERE a = 1 AND tablets = 1 ;"),
    ] {
        assert_eq!(without_foreign_options(described).0, expected);
    }
}
