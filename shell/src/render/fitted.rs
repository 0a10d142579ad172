//! Tables that fit a terminal. Long values are wrapped, and huge values are cut. If the columns are too many, each row gets a line per column.

use starling_driver::{Column, Row, Value};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::{Screen, Style, printable};

/// A column is not wrapped to less than this, so that a UUID stays in one line.
const WRAPPED_WIDTH_MIN: usize = 36;
/// Columns of text are narrowed down to this width if the rows would not fit the screen vertically.
const NARROW_WIDTH_MIN: usize = 10;
/// A longer value is cut, unless EXPAND is on. In characters.
const VALUE_LENGTH_MAX: usize = 4_000;

pub(crate) struct Fitted {
    pub screen: Screen,
    is_expanded: bool,
    is_vertical: bool,
    /// The widths that the columns would need for all values so far.
    needed: Vec<usize>,
    /// The widths under the last header that was printed.
    widths: Vec<usize>,
}

struct Cell {
    text: String,
    style: Option<Style>,
    is_number: bool,
}

impl Cell {
    fn of(value: &Value, is_whole: bool) -> Cell {
        let is_number = super::chart::number(value).is_some();
        let style = if *value == Value::Null { Some(Style::Faint) } else { is_number.then_some(Style::Number) };
        let mut text = value.to_display();
        if let Some((end, _)) = text.char_indices().nth(VALUE_LENGTH_MAX).filter(|_| !is_whole) {
            let more = format!("… ({} more characters; EXPAND ON shows all)", text[end..].chars().count());
            text.replace_range(end.., &more);
        }
        Cell { text, style, is_number }
    }

    fn label(text: &str, style: Style) -> Cell {
        Cell { text: printable(text), style: Some(style), is_number: false }
    }
}

impl Fitted {
    pub fn new(screen: Screen, is_expanded: bool) -> Fitted {
        Fitted { screen, is_expanded, is_vertical: is_expanded, needed: Vec::new(), widths: Vec::new() }
    }

    /// Renders a page whose first row has this number. The header is repeated only if a column has to grow.
    pub fn page(&mut self, columns: &[Column], rows: &[Row], first_number: usize) -> String {
        let names: Vec<Cell> = columns.iter().map(|column| Cell::label(&column.name, Style::Keyword)).collect();
        let types: Vec<Cell> =
            columns.iter().map(|column| Cell::label(&column.cql_type.to_string(), Style::Faint)).collect();
        let rows: Vec<Vec<Cell>> = rows
            .iter()
            .map(|row| row.values().iter().map(|value| Cell::of(value, self.is_expanded)).collect())
            .collect();
        self.needed.resize(columns.len(), 1);
        for cells in [&names, &types].into_iter().chain(&rows) {
            self.needed.iter_mut().zip(cells).for_each(|(needed, cell)| *needed = cell.text.width().max(*needed));
        }
        // A result that has begun as a table stays one, and wraps the values that no longer fit.
        let earlier = || Some(self.widths.clone()).filter(|widths| !widths.is_empty());
        let fit_down_to = |text_width: usize| {
            // A wrapped number would read as two numbers.
            let number_width = |place: usize| {
                rows.iter().map(|cells| &cells[place]).filter(|cell| cell.is_number).map(|cell| cell.text.width()).max()
            };
            let floors: Vec<usize> = (0..columns.len()).map(|place| number_width(place).unwrap_or(0)).collect();
            fit(&self.needed, &floors, text_width, self.screen.width)
        };
        let narrow = || fit_down_to(NARROW_WIDTH_MIN).filter(|_| rows.len() * (columns.len() + 1) > self.screen.height);
        let Some(widths) =
            fit_down_to(WRAPPED_WIDTH_MIN).or_else(earlier).or_else(narrow).filter(|_| !self.is_vertical)
        else {
            self.is_vertical = true;
            return self.vertical(&names, &types, rows, first_number);
        };
        let mut text = String::new();
        if widths != self.widths {
            let rule: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
            text = format!("\n{}{}", self.line(&names, &widths), self.line(&types, &widths));
            text += &format!("{}\n", self.faint(&rule.join("┼")));
        }
        text.extend(rows.iter().map(|cells| self.line(cells, &widths)));
        self.widths = widths;
        text
    }

    fn vertical(&self, names: &[Cell], types: &[Cell], rows: Vec<Vec<Cell>>, first_number: usize) -> String {
        let widest = |cells: &[Cell]| cells.iter().map(|cell| cell.text.width()).max().unwrap_or(1);
        let (name_width, type_width) = (widest(names).min(self.screen.width / 3), widest(types));
        let room = self.screen.width.saturating_sub(name_width + 5).max(2);
        let has_types = room >= type_width + 3 + WRAPPED_WIDTH_MIN;
        let widths =
            if has_types { vec![name_width, type_width, room - type_width - 3] } else { vec![name_width, room] };
        let mut text = if first_number == 1 { "\n".to_owned() } else { String::new() };
        for (number, cells) in (first_number..).zip(rows) {
            let title = format!("─ row {number} ");
            text += &format!("{}\n", self.faint(&format!("{title:─<width$}", width = self.screen.width.min(60))));
            for ((name, cql_type), cell) in names.iter().zip(types).zip(cells) {
                let value = Cell { is_number: false, ..cell };
                text += &self
                    .line([Some(name), has_types.then_some(cql_type), Some(&value)].into_iter().flatten(), &widths);
            }
        }
        text
    }

    fn faint(&self, text: &str) -> String {
        Style::Faint.paint_if(self.screen.has_colors, text)
    }

    /// The lines of one row.
    fn line<'c>(&self, cells: impl IntoIterator<Item = &'c Cell>, widths: &[usize]) -> String {
        let wrapped: Vec<_> =
            cells.into_iter().zip(widths).map(|(cell, width)| (cell, wrap(&cell.text, *width), width)).collect();
        let mut text = String::new();
        for index in 0..wrapped.iter().map(|(_, lines, _)| lines.len()).max().unwrap_or(0) {
            let padded = wrapped.iter().map(|(cell, lines, width)| {
                let part = lines.get(index).copied().unwrap_or_default();
                let padding = " ".repeat(width.saturating_sub(part.width()));
                let part = cell.style.map_or(part.to_owned(), |style| style.paint_if(self.screen.has_colors, part));
                if cell.is_number { format!(" {padding}{part} ") } else { format!(" {part}{padding} ") }
            });
            text += padded.collect::<Vec<_>>().join(&self.faint("│")).trim_end_matches(' ');
            text.push('\n');
        }
        text
    }
}

/// The widths of the columns on a screen; `None` if they do not fit. The widest columns are narrowed first, but no column below
/// `width_min` or below its own floor.
fn fit(needed: &[usize], floors: &[usize], width_min: usize, screen_width: usize) -> Option<Vec<usize>> {
    let room = (screen_width + 1).checked_sub(3 * needed.len())?;
    let widths = |limit: usize| needed.iter().zip(floors).map(move |(width, floor)| limit.min(*width).max(*floor));
    let limit = (width_min..=room.max(width_min)).rev().find(|limit| widths(*limit).sum::<usize>() <= room)?;
    Some(widths(limit).collect())
}

/// Splits a text into lines of at most this width, after a space where that is possible.
fn wrap(mut text: &str, width: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    loop {
        let mut used = 0;
        let overflows = |(at, character): &(usize, char)| {
            used += character.width().unwrap_or(0);
            used > width && *at > 0
        };
        let Some((end, _)) = text.char_indices().find(overflows) else {
            lines.push(text);
            return lines;
        };
        let (line, rest) =
            text.split_at(text[..end].rfind(' ').filter(|space| *space >= end / 2).map_or(end, |space| space + 1));
        lines.push(line);
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use starling_driver::CqlType;

    use super::*;
    use crate::stub::column;

    fn shown(width: usize, pages: &[&str]) -> String {
        let columns: Arc<[Column]> = vec![column("id", CqlType::Int), column("note", CqlType::Text)].into();
        let mut fitted = Fitted::new(Screen { width, height: 24, has_colors: false }, false);
        let page = |(index, note): (usize, &&str)| {
            fitted.page(&columns, &[Row::new(columns.clone(), vec![7.into(), (*note).into()])], index + 1)
        };
        pages.iter().enumerate().map(page).collect()
    }

    #[test]
    fn types_stand_under_the_names_and_the_header_repeats_only_when_a_column_grows() {
        let header = "\n id  │ note\n int │ text\n";
        let expected = format!("{header}─────┼──────\n   7 │ 漢字\n   7 │ b\n{header}─────┼────────\n   7 │ longer\n");
        assert_eq!(shown(80, &["漢字", "b", "longer"]), expected);
    }

    #[test]
    fn a_table_stays_a_table_and_a_huge_value_is_cut() {
        assert!(!shown(30, &["short", &"x".repeat(50)]).contains("row 2"));
        let cut = shown(80, &[&"é".repeat(VALUE_LENGTH_MAX + 25)]);
        assert!(cut.matches('é').count() == VALUE_LENGTH_MAX && cut.contains("(25"), "{cut}");
    }

    #[test]
    fn many_wide_rows_are_narrowed_and_numbers_stay_whole() {
        let names = ["a", "b", "c"].map(|name| column(name, CqlType::Text));
        let columns: Arc<[Column]> = names.into_iter().chain([column("n", CqlType::BigInt)]).collect();
        let note = Value::from("some words of a longer text");
        let row = Row::new(columns.clone(), vec![note.clone(), note.clone(), note, i64::MAX.into()]);
        for (rows, is_vertical) in [(2, true), (20, false)] {
            let mut fitted = Fitted::new(Screen { width: 70, height: 24, has_colors: false }, false);
            let text = fitted.page(&columns, &vec![row.clone(); rows], 1);
            assert_eq!(text.contains("─ row 1 ─"), is_vertical, "{text}");
            assert_eq!(text.matches(&i64::MAX.to_string()).count(), rows, "{text}");
            assert!(text.lines().all(|line| line.width() <= 70), "{text}");
        }
    }

    #[test]
    fn no_line_is_wider_than_the_screen_and_nothing_is_lost() {
        let note = "漢xy ".repeat(50);
        for width in 20..100 {
            let text = shown(width, &[&note]);
            assert!(text.lines().all(|line| line.width() <= width), "{width}:{text}");
            assert_eq!(text.matches('漢').count(), 50);
            assert_eq!(text.contains("─ row 1 ─"), width < 44, "{width}:{text}");
        }
    }
}
