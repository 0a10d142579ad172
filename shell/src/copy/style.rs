//! Learns how one column of a file spells its numbers or dates.

use starling_driver::{CqlType, Value};

use super::read::{Cell, CellKind};
use crate::values::{
    DateOrder, Problem, Spelling, accounting_negative, decimal_mark_of, has_sub_milliseconds, is_null_word, order_of,
    proves_milliseconds, unsure_mark_of,
};

/// The decimal marks that some numbers prove.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Marks {
    pub has_point: bool,
    pub has_comma: bool,
}

impl Marks {
    pub fn of<'c>(cells: impl Iterator<Item = &'c Cell>) -> Marks {
        let proven = cells.filter(|cell| cell.kind == CellKind::Text).filter_map(|cell| decimal_mark_of(&cell.text));
        proven.fold(Marks::default(), |marks, mark| Marks {
            has_point: marks.has_point || mark == '.',
            has_comma: marks.has_comma || mark == ',',
        })
    }

    fn only(self) -> Option<char> {
        (self.has_point != self.has_comma).then_some(if self.has_point { '.' } else { ',' })
    }
}

/// Reads the cells of one column.
#[derive(Clone, Debug)]
pub(super) struct Style {
    pub cql_type: CqlType,
    pub spelling: Spelling,
    /// For the numbers of JSON and Parquet.
    exact: Spelling,
    /// The decimal marks that the numeric columns of the whole file prove.
    file_marks: Marks,
    /// Whether the column has had a value that needed a decision. Later values must follow that decision.
    is_settled: bool,
    has_dropped_digits: bool,
    has_accounting_negatives: bool,
    /// The words that have been read as null.
    pub null_words: Vec<String>,
    /// Decisions that have not been printed.
    pub decisions: Vec<String>,
}

impl Style {
    /// Learns from the column's cells at the beginning of the file. `spelling` comes from the options.
    pub fn learn(cql_type: &CqlType, spelling: Spelling, file_marks: Marks, sample: &[&Cell]) -> Style {
        let mut style = Style {
            cql_type: cql_type.clone(),
            exact: Spelling { decimal_mark: Some('.'), thousands_mark: None, ..spelling.clone() },
            spelling: Spelling { doubts_point: spelling.doubts_point || file_marks.has_comma, ..spelling },
            file_marks,
            is_settled: false,
            has_dropped_digits: false,
            has_accounting_negatives: false,
            null_words: Vec::new(),
            decisions: Vec::new(),
        };
        let unclear: Vec<&Cell> = sample.iter().copied().filter(|cell| style.needs_decision(cell)).collect();
        if !unclear.is_empty() {
            style.settle(&unclear);
        }
        sample.iter().filter(|cell| is_null_word(&cell.text)).for_each(|cell| _ = style.read(cell));
        style
    }

    pub fn read(&mut self, cell: &Cell) -> Result<Value, Problem> {
        if matches!(cell.kind, CellKind::Null | CellKind::Missing) {
            return Ok(Value::Null);
        }
        if !self.is_settled && self.needs_decision(cell) {
            self.settle(&[cell]);
        }
        let value = self.spelling_of(cell).field(&cell.text, &self.cql_type)?;
        match value {
            Value::Null => self.note_null_word(cell.text.trim()),
            Value::Timestamp(_) if !self.has_dropped_digits && self.drops_digits(&cell.text) => {
                self.has_dropped_digits = true;
                self.decisions.push(format!("digits below a millisecond are dropped, as in {}", cell.text.trim()));
            }
            _ if !self.has_accounting_negatives
                && self.cql_type.is_numeric()
                && accounting_negative(cell.text.trim()).is_some() =>
            {
                self.has_accounting_negatives = true;
                self.decisions.push(format!("numbers like {} are negative", cell.text.trim()));
            }
            _ => {}
        }
        Ok(value)
    }

    fn spelling_of(&self, cell: &Cell) -> &Spelling {
        if cell.kind == CellKind::Exact { &self.exact } else { &self.spelling }
    }

    fn drops_digits(&self, text: &str) -> bool {
        match self.spelling.datetime_format.as_deref() {
            Some("microseconds") if !text.contains(':') => !text.trim_end().ends_with("000"),
            Some("nanoseconds") if !text.contains(':') => !text.trim_end().ends_with("000000"),
            _ => has_sub_milliseconds(text),
        }
    }

    fn note_null_word(&mut self, word: &str) {
        if !word.is_empty() && !self.null_words.iter().any(|known| known == word) {
            self.null_words.push(word.to_owned());
            self.decisions.push(format!("{word} is read as null"));
        }
    }

    fn needs_decision(&self, cell: &Cell) -> bool {
        match (&self.cql_type, cell.kind) {
            (_, CellKind::Null | CellKind::Missing) => false,
            (CqlType::Date | CqlType::Timestamp, _) => {
                cell.text.as_bytes().get(4) != Some(&b'-') && cell.text.bytes().any(|byte| byte.is_ascii_digit())
            }
            (other, kind) => {
                kind == CellKind::Text
                    && other.is_numeric()
                    && cell.text.bytes().any(|byte| matches!(byte, b'.' | b','))
            }
        }
    }

    /// Decides by cells that need a decision, and notes the decision with an example.
    fn settle(&mut self, cells: &[&Cell]) {
        self.is_settled = true;
        let example = if self.cql_type.is_numeric() { self.settle_mark(cells) } else { self.settle_dates(cells) };
        let Some(cell) = example else { return };
        if let Ok(value) = self.spelling_of(cell).field(&cell.text, &self.cql_type) {
            let shown = value.to_display().replace(".000000+0000", " UTC");
            self.decisions.push(format!("{} is read as {shown}", cell.text.trim()));
        }
    }

    /// Returns a cell that shows the decision, unless the column has only numbers as programs write them.
    fn settle_mark<'c>(&mut self, cells: &[&'c Cell]) -> Option<&'c Cell> {
        let own = Marks::of(cells.iter().copied());
        let unsure: Vec<&Cell> = cells.iter().copied().filter(|cell| unsure_mark_of(&cell.text).is_some()).collect();
        let is_told = self.spelling.decimal_mark.is_some() || self.spelling.thousands_mark.is_some();
        if !is_told {
            self.spelling.doubts_point |= own.has_comma;
            self.spelling.decimal_mark =
                if own.has_point || own.has_comma { own.only() } else { self.mark_without_proof(&unsure) };
        }
        let is_plain = (own.has_point || is_told) && self.spelling.decimal_mark == Some('.');
        let is_remarkable = |cell: &&Cell| {
            cell.text.contains(',') || !is_plain && (own.has_comma || unsure_mark_of(&cell.text).is_some())
        };
        unsure.iter().chain(cells).copied().find(is_remarkable)
    }

    /// The decimal mark of a column whose numbers are all like `1.234`. Other columns do not decide it, because the columns of a file
    /// can come from different programs. Other columns only confirm a reading if the other reading gives no value of the column's type.
    fn mark_without_proof(&self, unsure: &[&Cell]) -> Option<char> {
        let mark = unsure_mark_of(&unsure.first()?.text)?;
        let is_integer = !matches!(self.cql_type, CqlType::Float | CqlType::Double | CqlType::Decimal);
        let is_no_integer_otherwise = is_integer && unsure.iter().any(|cell| !cell.text.trim_end().ends_with("000"));
        match (self.file_marks.only(), mark) {
            _ if unsure.iter().any(|cell| unsure_mark_of(&cell.text) != Some(mark)) => None,
            (Some(proven), _) if proven != mark && is_no_integer_otherwise => Some(proven),
            (_, '.') if !self.spelling.doubts_point && !is_integer => Some('.'),
            (_, ',') if !self.spelling.doubts_point && is_integer => Some('.'),
            _ => None,
        }
    }

    /// Returns a cell that shows the decision, unless its month has a name.
    fn settle_dates<'c>(&mut self, cells: &[&'c Cell]) -> Option<&'c Cell> {
        let proofs = |order: DateOrder| cells.iter().filter(move |cell| order_of(&cell.text) == Some(order));
        let has_points = |cell: &&Cell| cell.text.trim_start().chars().take(3).any(|c| c == '.');
        let (has_day_first, has_month_first) =
            (proofs(DateOrder::DayFirst).next().is_some(), proofs(DateOrder::MonthFirst).next().is_some());
        self.spelling.doubts_order = has_day_first && has_month_first;
        self.spelling.date_order = self.spelling.date_order.or(match (has_day_first, has_month_first) {
            // Dates with points say nothing about dates with slashes, which come from another source.
            (true, false) if !proofs(DateOrder::DayFirst).all(has_points) => Some(DateOrder::DayFirst),
            (false, true) => Some(DateOrder::MonthFirst),
            _ => None,
        });
        self.spelling.counts_milliseconds = cells.iter().any(|cell| proves_milliseconds(cell.text.trim()));
        self.exact.counts_milliseconds = self.spelling.counts_milliseconds;
        let mut numeric =
            cells.iter().copied().filter(|cell| !cell.text.trim_start().chars().take(6).any(char::is_alphabetic));
        numeric.clone().find(|cell| order_of(&cell.text).is_none()).or_else(|| numeric.next())
    }
}
