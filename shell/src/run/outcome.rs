//! Says what a statement without a result has done.

use crate::language::{Word, qualified_name, quoted, table_of, words};

/// A short sentence about a statement that has succeeded. `keyspace` is the keyspace in use after the statement.
pub(super) fn outcome(statement: &str, keyspace: Option<&str>, has_changed_schema: bool) -> String {
    sentence(&words(statement), keyspace, has_changed_schema)
        .unwrap_or_else(|| "Done".to_owned())
        .replace(char::is_control, "?")
}

fn sentence(words: &[Word<'_>], keyspace: Option<&str>, has_changed_schema: bool) -> Option<String> {
    let table = || table_of(words, 1).map(|(given, name)| full_name(given.as_deref().or(keyspace), &name));
    Some(match words.first()?.name()?.as_str() {
        "use" => format!("Using keyspace {}", quoted(keyspace?)),
        "insert" => format!("Wrote 1 row to {}", table()?),
        // The server does not read the rows, so it cannot count them.
        "update" => format!("Updated {}", table()?),
        "delete" => format!("Deleted any matching data from {}", table()?),
        "truncate" if !words.get(1)?.is("columnfamily") => format!("Deleted all rows of {}", table()?),
        // Without a SELECT, the server does not say whether the condition has held.
        "begin" if words.get(1)?.is("transaction") && words.iter().any(|word| word.is("if")) => {
            "Committed the transaction. To see whether its condition holds, let it SELECT the tested values".to_owned()
        }
        "begin" if words.get(1)?.is("transaction") => "Committed the transaction".to_owned(),
        "begin" => "Applied the batch".to_owned(),
        "grant" => "Granted".to_owned(),
        "revoke" => "Revoked".to_owned(),
        "attach" => "Attached the service level".to_owned(),
        "detach" => "The role has no service level of its own now".to_owned(),
        "create" => of_definition("Created", words, keyspace, has_changed_schema)?,
        "alter" => of_definition("Altered", words, keyspace, has_changed_schema)?,
        "drop" => of_definition("Dropped", words, keyspace, has_changed_schema)?,
        _ => return None,
    })
}

fn of_definition(done: &str, words: &[Word<'_>], keyspace: Option<&str>, has_changed_schema: bool) -> Option<String> {
    let at = if words.get(1)?.is_any(&["materialized", "custom", "service"]) { 2 } else { 1 };
    let (noun, is_create, is_conditional) =
        (words.get(at)?.name()?, words[0].is("create"), words.get(at + 1)?.is("if"));
    let condition_words = if is_conditional { 2 + usize::from(is_create) } else { 0 };
    let named = words.get(at + 1 + condition_words..)?;
    let name = |words: &[Word<'_>]| {
        qualified_name(words).map(|(given, name, _)| full_name(given.as_deref().or(keyspace), &name))
    };
    let object = match noun.as_str() {
        // The server does not say whether a conditional statement has changed a role.
        "role" | "user" if !is_conditional => {
            let role = named.first()?;
            return Some(format!("{done} {noun} {}", role.name().unwrap_or_else(|| role.unquoted())));
        }
        "level" | "service_level" if !is_conditional => return Some(format!("{done} the service level")),
        "keyspace" => format!("keyspace {}", quoted(&named.first()?.name()?)),
        "index" if is_create => format!("the index on {}", name(named.split(|word| word.is("on")).nth(1)?)?),
        "table" | "type" | "index" | "view" => format!("{noun} {}", name(named)?),
        _ => return None,
    };
    Some(match has_changed_schema {
        true => format!("{done} {object}"),
        false if is_create => format!("Nothing was changed: {object} already exists"),
        false if words[0].is("drop") => format!("Nothing was changed: {object} does not exist"),
        false => "Nothing was changed".to_owned(),
    })
}

pub(super) fn full_name(keyspace: Option<&str>, name: &str) -> String {
    keyspace.map(|keyspace| quoted(keyspace) + ".").unwrap_or_default() + &quoted(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outcome_names_the_object_and_claims_only_what_is_known() {
        for (statement, has_changed_schema, expected) in [
            ("use Shop", false, "Using keyspace shop"),
            ("DELETE a FROM k.\"T\" WHERE b = 1", false, "Deleted any matching data from k.\"T\""),
            ("TRUNCATE TABLE t", false, "Deleted all rows of shop.t"),
            ("CREATE KEYSPACE IF NOT EXISTS k WITH a = 1", true, "Created keyspace k"),
            ("CREATE CUSTOM INDEX i ON k.t (a)", true, "Created the index on k.t"),
            ("DROP MATERIALIZED VIEW IF EXISTS v", false, "Nothing was changed: view shop.v does not exist"),
            ("ALTER TABLE t ADD IF NOT EXISTS a int", false, "Nothing was changed"),
            ("ALTER ROLE 'Ada' WITH PASSWORD = 'secret'", false, "Altered role Ada"),
            ("DROP ROLE IF EXISTS ada", false, "Done"),
            ("DROP", false, "Done"),
        ] {
            assert_eq!(outcome(statement, Some("shop"), has_changed_schema), expected);
        }
    }
}
