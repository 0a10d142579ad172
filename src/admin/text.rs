//! Tables, sizes and durations for people.

use serde_json::Value;
use unicode_width::UnicodeWidthStr;

/// A number of bytes with its unit.
pub fn size(bytes: &Value) -> String {
    let Some(bytes) = bytes.as_u64() else { return "-".to_owned() };
    let units = [(1u64 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    let unit = units.into_iter().find(|(unit, _)| bytes >= *unit);
    unit.map_or_else(|| format!("{bytes} B"), |(unit, name)| format!("{:.1} {name}", bytes as f64 / unit as f64))
}

/// A number of microseconds with a unit that suits it.
pub fn duration(us: &Value) -> String {
    match us.as_u64() {
        None => "-".to_owned(),
        Some(us @ ..1_000) => format!("{us} us"),
        Some(us @ ..1_000_000) => format!("{:.1} ms", us as f64 / 1e3),
        Some(us @ ..120_000_000) => format!("{:.1} s", us as f64 / 1e6),
        Some(us @ ..7_200_000_000) => format!("{} min", us / 60_000_000),
        Some(us @ ..172_800_000_000) => format!("{} h", us / 3_600_000_000),
        Some(us) => format!("{} days", us / 86_400_000_000),
    }
}

/// Any value as text. Control characters are escaped, because keys and names come from users.
pub fn cell(value: &Value) -> String {
    let escape =
        |letter: char| if letter.is_control() { letter.escape_default().collect() } else { letter.to_string() };
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.chars().map(escape).collect(),
        Value::Number(number) if number.is_f64() => format!("{:.1}", number.as_f64().unwrap_or_default()),
        other => other.to_string(),
    }
}

/// `3 tables`, or `1 table`.
pub fn counted(count: &Value, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// One column of a table: its title, and how to get its text from a row.
pub struct Column {
    title: &'static str,
    key: &'static str,
    format: fn(&Value) -> String,
    is_number: bool,
}

impl Column {
    pub const fn text(title: &'static str, key: &'static str) -> Column {
        Column { title, key, format: cell, is_number: false }
    }

    pub const fn number(title: &'static str, key: &'static str) -> Column {
        Column { title, key, format: cell, is_number: true }
    }

    pub const fn size(title: &'static str, key: &'static str) -> Column {
        Column { title, key, format: size, is_number: true }
    }

    pub const fn duration(title: &'static str, key: &'static str) -> Column {
        Column { title, key, format: duration, is_number: true }
    }
}

/// Prints the rows, which are JSON objects, in aligned columns.
pub fn print_table(columns: &[Column], rows: &[Value]) {
    put!("{}", table(columns, rows));
}

fn table(columns: &[Column], rows: &[Value]) -> String {
    let titles = columns.iter().map(|column| column.title.to_owned()).collect();
    let cells = |row: &Value| columns.iter().map(|column| (column.format)(&row[column.key])).collect();
    let lines: Vec<Vec<String>> = std::iter::once(titles).chain(rows.iter().map(cells)).collect();
    let widths: Vec<usize> =
        (0..columns.len()).map(|index| lines.iter().map(|line| line[index].width()).max().unwrap_or(0)).collect();
    let aligned = |(index, text): (usize, &String)| {
        let padding = " ".repeat(widths[index] - text.width());
        if columns[index].is_number { padding + text } else { format!("{text}{padding}") }
    };
    let line = |cells: &Vec<String>| cells.iter().enumerate().map(aligned).collect::<Vec<_>>().join("  ");
    lines.iter().map(|cells| line(cells).trim_end().to_owned() + "\n").collect()
}

/// Prints some fields of one JSON object, each on a line.
pub fn print_fields(columns: &[Column], row: &Value) {
    let width = columns.iter().map(|column| column.title.len()).max().unwrap_or(0);
    columns.iter().for_each(|column| say!("{:<width$} : {}", column.title, (column.format)(&row[column.key])));
}

#[test]
fn columns_are_aligned_and_keys_cannot_control_the_terminal() {
    let rows = [serde_json::json!({ "key": "日本\u{1b}[2J\n", "bytes": 1536 }), serde_json::json!({ "key": "a" })];
    let shown = table(&[Column::text("Key", "key"), Column::size("Size", "bytes")], &rows);
    assert_eq!(shown, "Key                 Size\n日本\\u{1b}[2J\\n  1.5 KiB\na                      -\n");
}
