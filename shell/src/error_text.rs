//! Formats errors for the user.

use starling_driver::{CqlError, DriverError};

/// The error message. If it refers to a position in the statement, that line follows, with a caret under the column,
/// unless the statement may contain a password.
pub fn format_error(error: &DriverError, statement: &str) -> String {
    let DriverError::Server(server) = error else {
        return error.to_string();
    };
    let message = server.to_string();
    let position = position(&message).filter(|_| !crate::password::may_be_in(statement));
    let pointer = position.and_then(|(line, column)| caret(statement, line, column)).unwrap_or_default();
    format!("{}: {message}{pointer}", name(server))
}

/// The name of an error as cqlsh prints it.
fn name(error: &CqlError) -> &'static str {
    match error.code() {
        0x000A => "ProtocolError",
        0x0100 => "AuthenticationFailed",
        0x1000 => "Unavailable",
        0x1001 => "OverloadedException",
        0x1002 => "IsBootstrapping",
        0x1003 => "TruncateError",
        0x1100 => "WriteTimeout",
        0x1200 => "ReadTimeout",
        0x1300 => "ReadFailure",
        0x1400 => "FunctionFailure",
        0x1500 => "WriteFailure",
        0x1600 => "CDCWriteException",
        0x1700 => "CasWriteUnknown",
        0x2000 => "SyntaxException",
        0x2100 => "Unauthorized",
        0x2200 => "InvalidRequest",
        0x2300 => "ConfigurationException",
        0x2400 => "AlreadyExists",
        0x2500 => "PreparedQueryNotFound",
        _ => "ServerError",
    }
}

/// Line (starting at 1) and column (starting at 0) from an error message that begins with `line L:C`.
fn position(message: &str) -> Option<(usize, usize)> {
    let (place, _) = message.strip_prefix("line ")?.split_once(' ')?;
    let (line, column) = place.split_once(':')?;
    Some((line.parse().ok()?, column.parse().ok()?))
}

fn caret(statement: &str, line: usize, column: usize) -> Option<String> {
    let text = statement.lines().nth(line.checked_sub(1)?)?;
    let length = text.chars().count();
    if column > length {
        return None;
    }
    // Tabs are kept, so that the caret is under its column whatever the width of a tab.
    let before: String = text.chars().take(column).map(|c| if c == '\t' { '\t' } else { ' ' }).collect();
    Some(format!("\n  {text}\n  {before}^"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caret_stands_under_the_column() {
        assert_eq!(position("line 2:5 no viable alternative"), Some((2, 5)));
        assert_eq!(position("unconfigured table"), None);
        assert_eq!(position("line x:5 a"), None);
        assert_eq!(caret("SELECT *\n\tFORM t", 2, 1).unwrap(), "\n  \tFORM t\n  \t^");
        assert_eq!(caret("SELECT", 1, 6).unwrap(), "\n  SELECT\n        ^");
        assert_eq!(caret("SELECT", 1, 7), None);
        assert_eq!(caret("SELECT", 0, 0), None);
        assert_eq!(caret("SELECT", 3, 0), None);
    }
}
