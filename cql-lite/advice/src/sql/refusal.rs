//! Says what to write in place of a statement that has the right syntax, but that the server has refused. The server's messages are
//! Cassandra's, and often name only the rule.

use starling_cql_lite::parser::{AnyStatement, parse_any};

use crate::quoted;

const LOGIN: &str = "Roles, permissions and service levels need logins, which this cluster has turned off. \
    In the shell that `starling demo` opens, run LOGINS ON. \
    For your own nodes, set authenticator: PasswordAuthenticator in their settings, and restart them.";
const NO_VALUES: &str =
    "Only a driver can send values for bind markers. Write the values into the statement, as in 'Sun' or 42.";

/// Calls that give a value of the second type where a function has given the first type.
const CONVERSIONS: [(&str, &str, &str); 6] = [
    ("uuid", "timeuuid", "now()"),
    ("timestamp", "timeuuid", "now()"),
    ("timeuuid", "timestamp", "current_timestamp()"),
    ("timeuuid", "date", "current_date()"),
    ("timestamp", "date", "current_date()"),
    ("timeuuid", "time", "current_time()"),
];
/// The functions that make a new value, so that another such function can take their place.
const NEW_VALUES: [&str; 6] =
    ["uuid", "now", "current_timeuuid", "currenttimeuuid", "current_timestamp", "currenttimestamp"];

fn between<'a>(message: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(message.split_once(start)?.1.split_once(end)?.0)
}

/// The advice that needs only the server's message.
pub(crate) fn for_message(message: &str) -> Option<String> {
    if let Some(name) = between(message, "Transactions are disabled on table ", " (See") {
        let name = Vec::from_iter(name.split('.').map(quoted)).join(".");
        return Some(format!(
            "To allow them, run ALTER TABLE {name} WITH transactional_mode = 'full'; That makes the table's other reads and writes \
             slower, and cannot be undone."
        ));
    }
    if let Some((_, column)) = message.split_once(" for non counter column ") {
        let column = quoted(column);
        return Some(format!(
            "A plain UPDATE cannot compute with the old value. Read the value, and write the new value with a condition: \
             SET {column} = new WHERE ... IF {column} = old\nFor a number, you can also put this statement between BEGIN TRANSACTION and \
             COMMIT TRANSACTION, or keep the number in a table whose columns have the type counter."
        ));
    }
    if let Some(column) = message.strip_prefix("Cannot use CONTAINS on non-collection column ") {
        let column = quoted(column);
        return Some(format!(
            "CONTAINS looks into a list, set or map. To find words in a text, write {column} : 'some words'. For a part of a word, \
             write {column} LIKE '%part%'."
        ));
    }
    let advice = match message {
        _ if message.starts_with("Type error: ") => return for_type_error(message),
        _ if message.starts_with("Top-K queries must have a limit") => {
            "A ranking returns only the best rows: add LIMIT 10 at the end."
        }
        _ if message.starts_with("You have to be logged in") => LOGIN,
        _ if lacks_values(message) => NO_VALUES,
        _ => return None,
    };
    Some(advice.to_owned())
}

fn for_type_error(message: &str) -> Option<String> {
    let (function, given, wanted) = match between(message, "cannot assign result of function system.", " ") {
        Some(function) => {
            (function, between(message, "(type ", ")")?, message.rsplit_once("(type ")?.1.strip_suffix(')')?)
        }
        None => (
            between(message, "Type error: system.", "()").filter(|name| *name == "uuid")?,
            "uuid",
            message.rsplit_once("of type ")?.1,
        ),
    };
    let (.., call) = CONVERSIONS.iter().find(|(from, to, _)| (*from, *to) == (given, wanted))?;
    NEW_VALUES.contains(&function).then(|| format!("{function}() makes a {given}. For a {wanted}, write {call}."))
}

/// Whether this is the server's message about a statement with bind markers that has come without values.
pub fn lacks_values(message: &str) -> bool {
    message.starts_with("Invalid amount of bind variables") && message.ends_with(" 0 bound variables")
}

/// Names the bind markers of a statement that was typed into the shell.
pub fn for_markers(statement: &str) -> Option<String> {
    let markers = match parse_any(statement) {
        AnyStatement::Released(parsed) => parsed.ok()?.markers,
        AnyStatement::Transaction(parsed) => parsed.ok()?.markers,
        _ => return None,
    };
    let mut names = Vec::from_iter(
        markers.iter().map(|name| name.as_ref().map_or("?".to_owned(), |name| format!(":{}", quoted(name)))),
    );
    names.sort_unstable();
    names.dedup();
    Some(format!("The shell has no values for {}. {NO_VALUES}", names.join(", ")))
}

/// Whether this is the server's message about a name in a keyspace's replication that is neither an option nor a datacenter.
pub fn is_about_datacenter(message: &str) -> bool {
    message.starts_with("Unrecognized strategy option")
}

/// The advice for such a message, in a cluster with these datacenters.
pub fn for_datacenter<'a>(message: &str, datacenters: impl IntoIterator<Item = &'a str>) -> String {
    let mut names = Vec::from_iter(datacenters.into_iter().map(|name| format!("'{}'", name.replace('\'', "''"))));
    names.sort_unstable();
    names.dedup();
    let class = match message.contains("passed to SimpleStrategy") {
        true => "Only the class 'NetworkTopologyStrategy' takes datacenters. ",
        false => "",
    };
    let noun = if names.len() == 1 { "datacenter" } else { "datacenters" };
    format!(
        "{class}This cluster has the {noun} {}. For the same number of replicas in each datacenter, write 'replication_factor': 3",
        names.join(", ")
    )
}
