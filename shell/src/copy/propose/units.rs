//! Finds rows of units or descriptions below a header. They would turn all columns into text, and be imported as data.

use starling_driver::CqlType;

use super::column::Profile;
use crate::copy::options::Options;
use crate::copy::read::{Cell, CellKind, Record, Source};
use crate::values::is_null_word;

/// The most such rows that a file has.
const ROWS_MAX: usize = 3;
/// Words that people write for a missing number. They name no unit.
const MISSING_WORDS: [&str; 6] = ["unknown", "missing", "undefined", "pending", "tba", "tbd"];

fn text_of(record: &Record, index: usize) -> Option<&str> {
    let cell = record.cells.get(index).filter(|cell| cell.kind == CellKind::Text)?;
    Some(cell.text.trim()).filter(|text| !is_null_word(text))
}

/// Whether the field with this index has a type other than text in these rows.
fn is_typed(rows: &[&Record], index: usize, source: &dyn Source, options: &Options) -> bool {
    let cells: Vec<&Cell> = rows.iter().filter_map(|record| record.cells.get(index)).collect();
    let mut profile = Profile::new(None, source, options.spelling_of(&source.names()[index]), &cells);
    cells.iter().for_each(|cell| profile.add(cell));
    !matches!(profile.choose().0, CqlType::Text | CqlType::Boolean)
}

/// Whether a text is a code such as `A1` or `10a`. The digits in `m2` and in `[1/s]` belong to units.
fn is_code(text: &str) -> bool {
    !text.starts_with(['(', '[']) && text.replace("m2", "").replace("m3", "").contains(|c: char| c.is_ascii_digit())
}

/// Whether a text stands for a missing number: a word, dashes, question marks, or an error of a spreadsheet such as `#REF!`.
fn is_missing(text: &str) -> bool {
    MISSING_WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
        || text.chars().all(|c| matches!(c, '-' | '–' | '?'))
        || text.starts_with('#') && text.ends_with(['!', '?'])
}

/// Checks the first rows of a file, which `rows` begins with. Fails if they are probably no data, and returns a remark if that is
/// only possible.
pub(super) fn check(rows: &[&Record], source: &dyn Source, options: &Options) -> Result<Option<String>, String> {
    let fields = || 0..source.names().len();
    let lacks_numbers = |record: &&&Record| {
        let is_number = |text: &str| text.contains(|c: char| c.is_ascii_digit()) && !text.contains(char::is_alphabetic);
        !fields().filter_map(|index| text_of(record, index)).any(is_number)
    };
    let count = rows.iter().take(ROWS_MAX).take_while(lacks_numbers).count();
    if source.has_types() || options.has_skipped_rows || count == 0 || rows.len() <= count {
        return Ok(None);
    }
    let (mut misfits, mut has_other_values) = (Vec::new(), false);
    for index in fields() {
        let Some(text) = text_of(rows[count - 1], index) else { continue };
        if is_typed(&rows[count..], index, source, options) && !is_typed(&rows[count - 1..], index, source, options) {
            misfits.push(text);
        } else {
            has_other_values |= text != "-";
        }
    }
    let Some(example) = misfits.iter().min_by_key(|text| **text == "-") else { return Ok(None) };
    let problem = format!(
        "line {} has {example} where the later rows have numbers or dates. If it names units or describes the columns, set SKIPROWS = {count}",
        rows[count - 1].line
    );
    // Beside ordinary values, words and dashes can stand for missing numbers. A single column has nothing to compare with.
    // A row of nothing but dashes is a rule below the header.
    if has_other_values
        || fields().len() == 1
        || misfits.iter().copied().all(is_missing) && *example != "-"
        || misfits.iter().copied().any(is_code)
    {
        return Ok(Some(format!("A column is text because {problem}.")));
    }
    Err(format!("{problem}. If it is data, set SKIPROWS = 0"))
}
