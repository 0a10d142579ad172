//! Checks the table of settings in docs/manual/node.md.

use std::path::Path;

use super::{Setting, Settings};

/// Formats text as code in Markdown.
fn code(text: &str) -> String {
    format!("`{text}`")
}

fn row(setting: &Setting) -> String {
    let flag = setting.flag.map(|(flag, _)| format!("--{flag}"));
    let names: Vec<String> = setting.alias.map(str::to_owned).into_iter().chain(flag).map(|name| code(&name)).collect();
    let names = if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) };
    let default = setting.default.as_deref().map(code).unwrap_or_default();
    let range = setting.range.as_ref().map(|(least, most)| format!("{least} to {most}")).unwrap_or_default();
    let fixed = setting.fixed.map(|since| format!(" Fixed {since}.")).unwrap_or_default();
    format!(
        "| {}{names} | {} | {default} | {range} | {}{fixed} |\n",
        code(setting.key),
        setting.kind,
        setting.description
    )
}

#[test]
fn the_manual_has_the_table_of_settings() {
    let rows: String = Settings::declared().iter().map(row).collect();
    let table = format!("| setting | type | default | allowed | |\n| --- | --- | --- | --- | --- |\n{rows}");
    let package = std::env::var_os("CARGO_MANIFEST_DIR").unwrap();
    let path = Path::new(&package).join("../../docs/manual/node.md");
    let manual = std::fs::read_to_string(path).unwrap();
    assert!(manual.contains(&table), "the table in docs/manual/node.md has to be:\n\n{table}");
}
