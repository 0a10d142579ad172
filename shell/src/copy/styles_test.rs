//! Property tests with files whose columns have different real styles. An import is right, or stops and names the option that decides.
#![allow(clippy::unwrap_used)]

use chrono::{DateTime, Datelike};
use indicatif::ProgressBar;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use starling_driver::{CqlType as T, Value};

use super::import::convert::Converter;
use super::options::Options;
use super::propose::{Input, Proposal};
use super::read;
use super::table::{Field, Role, Table};
use crate::values::write_scalar;

const ROWS: usize = 4;

/// The type of a column, and for each row the text in the file and the value that it means.
#[derive(Clone, Debug)]
struct Column {
    cql_type: T,
    cells: Vec<(String, Value)>,
}

fn column(cql_type: T, cell: impl Strategy<Value = (String, Value)> + 'static) -> BoxedStrategy<Column> {
    vec(cell, ROWS).prop_map(move |cells| Column { cql_type: cql_type.clone(), cells }).boxed()
}

fn grouped(number: i64, mark: &str) -> String {
    let digits = number.unsigned_abs().to_string();
    let groups: Vec<&str> = digits.as_bytes().rchunks(3).rev().map(|group| str::from_utf8(group).unwrap()).collect();
    format!("{}{}", if number < 0 { "-" } else { "" }, groups.join(mark))
}

fn whole() -> impl Strategy<Value = i64> + Clone {
    prop_oneof![
        1..999_i64,
        1_000..999_999_i64,
        (1..999_i64).prop_map(|number| number * 1_000),
        -9_999_999..9_999_999_i64
    ]
}

/// A file with commas between its fields has no thousands with points and no fraction. Such a number has the same text as an export's `1.234`.
fn fractions(has_semicolons: bool) -> BoxedStrategy<Column> {
    let marks = select(vec![(".", ""), (".", ","), (",", ""), (",", "."), (",", " "), (".", "'")]);
    (marks, usize::from(!has_semicolons)..5)
        .prop_flat_map(|((decimal, group), scale)| {
            column(
                T::Double,
                (whole(), 0..10_u32.pow(scale as u32)).prop_map(move |(whole, fraction)| {
                    let tail = if scale == 0 { String::new() } else { format!("{decimal}{fraction:0scale$}") };
                    (
                        grouped(whole, group) + &tail,
                        Value::Double(format!("{whole}.{fraction:0scale$}").parse().unwrap()),
                    )
                }),
            )
        })
        .boxed()
}

fn integers() -> BoxedStrategy<Column> {
    let cell = |group: &'static str| whole().prop_map(move |number| (grouped(number, group), Value::BigInt(number)));
    select(vec!["", ",", ".", " "]).prop_flat_map(move |group| column(T::BigInt, cell(group))).boxed()
}

/// Writes the negative numbers of a column as in accounting.
fn in_accounting((mut column, has_brackets): (Column, bool)) -> Column {
    for (text, _) in column.cells.iter_mut().filter(|(text, _)| text.starts_with('-')) {
        *text = if has_brackets { format!("({})", &text[1..]) } else { format!("{}-", &text[1..]) };
    }
    column
}

/// Lists of numbers. Only a file with commas between its fields lets them be told from fractions.
fn lists(delimiter: char) -> BoxedStrategy<Column> {
    if delimiter == ',' {
        column(T::Text, "[0-9](,[0-9]){0,2}".prop_map(|text: String| (text.clone(), Value::Text(text))))
    } else {
        texts()
    }
}

fn moments() -> BoxedStrategy<Column> {
    let patterns = [
        "%F %T",
        "%FT%TZ",
        "%d/%m/%Y %R",
        "%-m/%-d/%Y %-I:%M %p",
        "%d.%m.%Y %R",
        "%d/%m/%y %R",
        "%a, %d %b %Y %T GMT",
        "%Y%m%d%H%M",
        "%Y%m%d%H%M%S",
        "%s",
        "%s000",
        "%s000000",
        "%s000000000",
    ];
    select(patterns.to_vec())
        .prop_flat_map(|pattern| {
            column(
                T::Timestamp,
                (16_000_000..33_000_000_i64, any::<bool>()).prop_map(move |(minutes, is_early)| {
                    let moment = DateTime::from_timestamp(minutes * 60, 0).unwrap();
                    let moment = if is_early { moment.with_day(moment.day() % 12 + 1).unwrap() } else { moment };
                    (moment.format(pattern).to_string(), Value::Timestamp(moment.timestamp_millis()))
                }),
            )
        })
        .boxed()
}

fn texts() -> BoxedStrategy<Column> {
    let patterns = [
        "0[0-9]{4}",
        r"\+49[0-9]{9}",
        r"[1-3]\.1[0]?",
        "[1-9]E[1-9]",
        "[0-9a-f]{32}",
        r"1[0-9]{2}\.1[0-9]{2}\.1[0-9]{2}\.1[0-9]{2}",
        "[1-9]{2} Main Street",
        "555-[0-9]{3}-[0-9]{4}",
        "(NO|ON)",
        "[ab\",;\n]{0,4}a",
        "[1-9][0-9]{20}",
        "[0-9]:[0-5][0-9]",
    ];
    select(patterns.to_vec())
        .prop_flat_map(|pattern| column(T::Text, pattern.prop_map(|text: String| (text.clone(), Value::Text(text)))))
        .boxed()
}

/// The columns of a file, its delimiter, and its word for null.
fn any_file() -> impl Strategy<Value = (Vec<Column>, char)> {
    (select(vec![',', ';', '\t']), select(vec!["", "NA", "NULL", "\\N"])).prop_flat_map(|(delimiter, null)| {
        let numbers = prop_oneof![2 => fractions(delimiter == ';'), 1 => integers()];
        let amounts = (numbers.clone(), any::<bool>()).prop_map(in_accounting);
        let any_column = prop_oneof![3 => numbers, 1 => amounts, 1 => lists(delimiter), 2 => moments(), 2 => texts()];
        let with_nulls = (any_column, 0..3 * ROWS).prop_map(move |(mut column, row)| {
            // A word in text columns alone cannot be told from text.
            if row < ROWS && (column.cql_type != T::Text || ["", "\\N"].contains(&null)) {
                column.cells[row] = (null.to_owned(), Value::Null);
            }
            column
        });
        (vec(with_nulls, 1..4), Just(delimiter))
    })
}

/// Writes the file with a first column `id`, which repeats if `has_key` is false.
fn write(columns: &[Column], delimiter: char, has_key: bool) -> (tempfile::TempDir, Input) {
    let field = |text: &String| {
        if text.contains([delimiter, '"', '\n']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.clone() }
    };
    let mut text = (0..columns.len()).fold("id".to_owned(), |header, index| format!("{header}{delimiter}c{index}"));
    for row in 0..ROWS {
        text += &format!("\n{}", if has_key { row } else { 0 });
        text.extend(columns.iter().map(|column| format!("{delimiter}{}", field(&column.cells[row].0))));
    }
    file_with("t.csv", &text)
}

fn file_with(name: &str, text: &str) -> (tempfile::TempDir, Input) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(name);
    std::fs::write(&path, text).unwrap();
    (directory, Input::File(path))
}

fn import(input: &Input, table: &Table) -> Result<Vec<Vec<Value>>, String> {
    let options = Options::default();
    let mut source = read::open(input.origin(), &options, Some(table), &ProgressBar::hidden())?;
    let records = read::sample(source.as_mut())?;
    let mut converter = Converter::new(table, &options, source.as_ref(), &records)?;
    records.iter().map(|record| converter.convert(record, source.names())).collect()
}

fn names_an_option(problem: &str) -> bool {
    ["DECIMALSEP", "DATEORDER", "DATETIMEFORMAT", "NULL =", "QUOTE ="].iter().any(|option| problem.contains(option))
}

/// The rows of a file in its proposed table.
fn created(name: &str, text: &str) -> Result<Vec<Vec<Value>>, String> {
    let (_directory, input) = file_with(name, text);
    import(&input, &Proposal::of(&input, &Options::default())?.table)
}

#[test]
fn a_short_row_that_may_be_damaged_names_the_option() {
    for rows in ["1;35;\n2;83\n3;1;b\n", "1;35;\n2;83;\n3;1"] {
        assert!(created("t.csv", &format!("id;seen;note\n{rows}")).unwrap_err().contains("SHORTROWS"), "{rows}");
    }
}

#[test]
fn only_a_total_in_the_last_row_gets_a_note() {
    for (text, has_note) in [("k,n\na,1\nTotal:,1\n,\n", true), ("k,n\nTotal,1\na,1", false)] {
        let decisions = Proposal::of(&file_with("t.csv", text).1, &Options::default()).unwrap().decisions;
        assert_eq!(decisions.concat().contains("looks like a total"), has_note);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, max_shrink_iters: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn an_import_is_right_or_names_the_option_that_decides((columns, delimiter) in any_file()) {
        let field = |name: String, role: Role, cql_type: &T| Field { selector: name.clone(), name, role, cql_type: cql_type.clone(), is_open_list: false };
        let values = columns.iter().enumerate().map(|(index, column)| field(format!("c{index}"), Role::Regular, &column.cql_type));
        let table = Table { fields: [field("id".into(), Role::PartitionKey, &T::Int)].into_iter().chain(values).collect(), ..Table::default() };
        match import(&write(&columns, delimiter, true).1, &table) {
            Ok(rows) => {
                let meant = |row: usize| [Value::Int(row as i32)].into_iter().chain(columns.iter().map(|column| column.cells[row].1.clone())).collect();
                prop_assert_eq!(rows, (0..ROWS).map(meant).collect::<Vec<Vec<Value>>>());
            }
            Err(problem) => prop_assert!(names_an_option(&problem), "{}", problem),
        }
    }

    #[test]
    fn an_object_around_the_rows_changes_nothing(outer in r#"("id":7,)?("name":"list",)?("count":2,)?"#, ids in vec(0..4, 1..4)) {
        let rows = Vec::from_iter(ids.iter().map(|id| format!(r#"{{"id":{id},"name":"a"}}"#))).join(",");
        prop_assert_eq!(created("t.json", &format!(r#"{{{outer}"rows":[{rows}]}}"#)), created("t.json", &format!("[{rows}]")));
    }

    #[test]
    fn later_rows_may_leave_out_empty_last_fields(ends in vec(";{0,2}", 1..5), delimiter in "[,;\t]") {
        let rows = |is_full: bool| {
            let rows = ends.iter().enumerate().map(|(id, end)| format!("{id};83{}\n", if is_full { ";;" } else { end }));
            created("t.csv", &format!("id;seen;a;b\n9;35;;\n{}", rows.collect::<String>()).replace(';', &delimiter))
        };
        prop_assert_eq!(rows(false), Ok(rows(true).unwrap()));
    }

    /// A value is kept if its export is the file's text, or if it is the value that the text means.
    #[test]
    fn the_proposed_table_keeps_every_value_and_every_row((columns, delimiter) in any_file(), has_key in any::<bool>()) {
        let (_directory, input) = write(&columns, delimiter, has_key);
        let table = match Proposal::of(&input, &Options::default()) {
            Ok(proposal) => proposal.table,
            Err(problem) => {
                prop_assert!(problem.contains("\\N can be null or text") || problem.contains("QUOTE ="), "{}", problem);
                return Ok(());
            }
        };
        let rows = import(&input, &table).unwrap();
        let key = |row: &Vec<Value>| format!("{:?}", table.fields.iter().zip(row).filter(|(field, _)| field.role.is_key()).map(|(_, value)| value).collect::<Vec<_>>());
        prop_assert!(table.generated_key().is_some() || rows.iter().map(key).collect::<std::collections::BTreeSet<_>>().len() == ROWS);
        for (index, column) in columns.iter().enumerate() {
            let field = table.field_named(&format!("c{index}")).unwrap();
            for (row, (text, meant)) in rows.iter().zip(&column.cells) {
                let mut exported = String::new();
                write_scalar(&row[field], &mut exported);
                let number = if let Value::Double(number) = meant { Some(*number) } else { meant.as_i64().map(|number| number as f64) };
                let is_same_number = number.is_some() && exported.parse().ok() == number;
                prop_assert!(exported == *text || row[field] == *meant || is_same_number, "{} became {}", text, exported);
            }
        }
    }
}
