//! Shortens the output of DESCRIBE.

/// A CREATE TABLE with only the options that have an effect and are not at their default.
pub fn briefly(statement: &str) -> String {
    const SEPARATOR: &str = "\n    AND ";
    const DEFAULTS: [(&str, &str); 7] = [
        ("allow_auto_snapshot", "true"),
        ("client_timestamps", "'honour'"),
        ("comment", "''"),
        ("default_time_to_live", "0"),
        ("gc_grace_seconds", "864000"),
        ("read_repair", "'BLOCKING'"),
        ("speculative_retry", "'99p'"),
    ];
    let Some((columns, options)) = statement.strip_suffix(';').and_then(|text| text.split_once("\n) WITH ")) else {
        return statement.to_owned();
    };
    let matters = |option: &&str| {
        option
            .split_once(" = ")
            .is_none_or(|(name, value)| DEFAULTS.iter().any(|default| default.0 == name && default.1 != value))
    };
    let kept: Vec<&str> = options.split(SEPARATOR).filter(matters).collect();
    format!("{columns}\n){}{};", if kept.is_empty() { "" } else { " WITH " }, kept.join(SEPARATOR))
}
