//! Turns results into text: tables for people, and formats for programs.

pub(crate) mod chart;
mod fitted;
pub(crate) mod names;
pub(crate) mod plain;
pub(crate) mod prose;

use starling_driver::{Column, QueryResult, Row, Value};

use crate::values::{self, CsvStyle};
pub(crate) use fitted::Fitted;

/// How rows are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    #[default]
    Table,
    Csv,
    Json,
    Jsonl,
    Markdown,
}

/// The colours are among the terminal's basic eight, which its theme keeps readable on a light or a dark background.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    Keyword = 1,
    Faint = 2,
    Error = 31,
    Text = 32,
    Number = 35,
    Type = 36,
}

impl Style {
    pub fn paint(self, text: &str) -> String {
        format!("\x1b[{}m{text}\x1b[0m", self as u8)
    }

    pub fn paint_if(self, has_colors: bool, text: &str) -> String {
        if has_colors { self.paint(text) } else { text.to_owned() }
    }
}

/// Removes the colours from rendered text. Values cannot contain escape sequences: their control characters are escaped.
pub(crate) fn without_colors(text: &str) -> String {
    let mut parts = text.split('\x1b');
    parts.next().into_iter().chain(parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest))).collect()
}

/// The size of the terminal that shows the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Screen {
    pub width: usize,
    pub height: usize,
    pub has_colors: bool,
}

/// A name with its control characters escaped.
pub(crate) fn printable(name: &str) -> String {
    Value::Text(name.to_owned()).to_display()
}

/// The server pads the lines of a tree for cqlsh.
fn without_padding(columns: &[Column], row: &Row) -> Row {
    let trim = |value: &Value| if let Value::Text(line) = value { line.trim_end().into() } else { value.clone() };
    Row::new(columns.into(), row.values().iter().map(trim).collect())
}

/// Renders the pages of one result.
pub(crate) struct Renderer {
    format: Format,
    is_expanded: bool,
    /// Present if the result goes to a terminal.
    fitted: Option<Fitted>,
    has_begun: bool,
    /// Whether the rows are the lines of a tree, which must be aligned left.
    pub is_tree: bool,
    pub rows: usize,
}

impl Renderer {
    pub fn new(format: Format, is_expanded: bool, screen: Option<Screen>) -> Renderer {
        let fitted = screen.map(|screen| Fitted::new(screen, is_expanded));
        Renderer { format, is_expanded, fitted, has_begun: false, is_tree: false, rows: 0 }
    }

    pub fn page(&mut self, page: &QueryResult) -> String {
        let (columns, rows, is_first) = (page.columns(), page.rows(), !std::mem::replace(&mut self.has_begun, true));
        let unpadded: Option<Vec<Row>> =
            self.is_tree.then(|| rows.iter().map(|row| without_padding(columns, row)).collect());
        let rows = unpadded.as_deref().unwrap_or(rows);
        let names = || columns.iter().map(|column| Value::Text(column.name.clone())).collect::<Vec<_>>();
        let shown_names = || columns.iter().map(|column| printable(&column.name)).collect::<Vec<_>>();
        let mut text = String::new();
        match (self.format, &mut self.fitted) {
            (Format::Table, Some(fitted)) => text = fitted.page(columns, rows, self.rows + 1),
            (Format::Table, None) if self.is_expanded => {
                text = format!("\n{}", plain::expanded(&shown_names(), rows, self.rows + 1))
            }
            (Format::Table, None) if self.is_tree => text = format!("\n{}", plain::aligned_left(&shown_names(), rows)),
            (Format::Table, None) if is_first || !rows.is_empty() => {
                text = format!("\n{}", plain::aligned(&shown_names(), rows))
            }
            (Format::Table, None) => {}
            (Format::Csv, _) => {
                let (style, header) = (CsvStyle::standard(), is_first.then(names));
                for values in header.as_deref().into_iter().chain(rows.iter().map(|row| row.values())) {
                    style.write_row(values, &mut text);
                }
            }
            (Format::Markdown, _) => {
                if is_first {
                    text = format!("{}|{}\n", markdown_row(&names()), " --- |".repeat(columns.len()));
                }
                text.extend(rows.iter().map(|row| markdown_row(row.values())));
            }
            (Format::Json | Format::Jsonl, _) => {
                for (index, row) in rows.iter().enumerate() {
                    self.write_object(columns, row.values(), self.rows + index == 0, &mut text);
                }
            }
        }
        self.rows += rows.len();
        text
    }

    fn write_object(&self, columns: &[Column], values: &[Value], is_first: bool, text: &mut String) {
        if self.format == Format::Json {
            text.push_str(if is_first { "[\n" } else { ",\n" });
        }
        values::write_json_object(columns.iter().map(|column| column.name.as_str()).zip(values), text);
        if self.format == Format::Jsonl {
            text.push('\n');
        }
    }

    /// What follows the last page. `elapsed` is the time that the statement has taken, if that is shown.
    pub fn end(&self, elapsed: Option<&str>) -> String {
        match (self.format, &self.fitted) {
            (Format::Table, Some(fitted)) => {
                let rows = if self.rows == 1 { "1 row".to_owned() } else { format!("{} rows", self.rows) };
                let summary = elapsed.map_or(format!("({rows})"), |elapsed| format!("({rows}, {elapsed})"));
                format!("\n{}\n", Style::Faint.paint_if(fitted.screen.has_colors, &summary))
            }
            (Format::Table, None) => format!("\n{}\n\n", plain::count(self.rows)),
            (Format::Json, _) => if self.rows == 0 { "[]\n" } else { "\n]\n" }.to_owned(),
            (Format::Markdown, _) => "\n".to_owned(),
            (Format::Csv | Format::Jsonl, _) => String::new(),
        }
    }
}

/// Values stay text: nothing in them becomes a link, a tag or the end of a cell.
fn markdown_row(values: &[Value]) -> String {
    let mut line = String::new();
    for value in values {
        line += "| ";
        for character in value.to_display().chars() {
            line.extend("\\|`*_[]<>&~$".contains(character).then_some('\\').into_iter().chain([character]));
        }
        line += " ";
    }
    line + "|\n"
}
