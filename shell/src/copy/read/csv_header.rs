//! Decides which column each field of a CSV file goes to.

use starling_driver::CqlType;

use super::csv_layout::Layout;
use super::field_for;
use crate::copy::options::Options;
use crate::copy::table::{Field, Table, is_like_name, resembles_header};
use crate::values::{Problem, Spelling};

const SET_HEADER: &str = "can be a header or a row of data; set HEADER = true or false";

/// The names of a file's fields: those of its header, or else the table's columns in their order. It adds its decisions
/// to `decisions`.
pub(super) fn names(
    layout: &Layout,
    options: &Options,
    table: Option<&Table>,
    decisions: &mut Vec<String>,
) -> Result<Vec<String>, String> {
    let Some(table) = table else { return names_for_new_table(layout, options) };
    let left_out = table.generated_key().filter(|_| layout.width < table.fields.len());
    let fields = table.fields.iter().enumerate().filter(|(index, _)| Some(*index) != left_out);
    let fields: Vec<Field> = fields.map(|(_, field)| field.clone()).collect();
    let columns: Vec<String> = fields.iter().map(|field| field.name.clone()).collect();
    let Some(header) = &layout.header else {
        let first: Vec<&str> = layout.first_record.iter().map(String::as_str).collect();
        if options.has_header.is_none() && options.skipped_rows == 0 && !first.is_empty() {
            if resembles_header(&fields, &first) {
                return Err(format!("the first row, {}, {SET_HEADER}", first.join(", ")));
            } else if first.iter().all(|text| is_like_name(text)) {
                decisions.push(format!("there is no header: the first row, {}, is data", first.join(", ")));
            }
        }
        return Ok(columns);
    };
    let target = |index: usize| field_for(table, header, index).map(|field| &table.fields[field].name);
    let unknown: Vec<usize> =
        (0..header.len()).filter(|index| target(*index).is_none() && !options.skips(&header[*index], header)).collect();
    // As in cqlsh, HEADER = true can skip a header with other names. No name may then contradict its position.
    let is_positional = header.len() == columns.len()
        && !unknown.is_empty()
        && options.has_header == Some(true)
        && (table.is_listed || (0..header.len()).all(|index| target(index).is_none_or(|name| *name == columns[index])));
    if !is_positional {
        return Ok(header.clone());
    }
    let is_confusable = |index: &usize| {
        unknown.iter().any(|other| other != index && are_alike(&fields[*index].cql_type, &fields[*other].cql_type))
    };
    let unclear: Vec<&str> =
        unknown.iter().filter(|index| is_confusable(index)).map(|index| header[*index].as_str()).collect();
    if !table.is_listed && !unclear.is_empty() {
        return Err(format!(
            "the header has {}, which are not among the columns {}. List the columns in the order of the file's fields, as in COPY {} (...) FROM",
            unclear.join(", "),
            columns.join(", "),
            table.name
        ));
    }
    let renamed = (0..header.len()).filter(|index| target(*index) != Some(&columns[*index]));
    decisions
        .extend(renamed.map(|index| {
            format!("the field {} goes to the column {}, by its position", header[index], columns[index])
        }));
    Ok(columns)
}

/// Whether the values for a column of one type would also be accepted by a column of the other type.
fn are_alike(first: &CqlType, second: &CqlType) -> bool {
    use CqlType as T;
    let family = |cql_type: &T| match cql_type.unfrozen() {
        T::Ascii => T::Text,
        T::Date => T::Timestamp,
        T::TimeUuid => T::Uuid,
        T::List(_) | T::Set(_) | T::Tuple(_) | T::Vector(..) => T::Tuple(Vec::new()),
        number if number.is_numeric() => T::Int,
        other => other.clone(),
    };
    family(first) == family(second)
}

/// Without a header, the names sort in the order of the fields, so that an import finds the same order.
fn names_for_new_table(layout: &Layout, options: &Options) -> Result<Vec<String>, String> {
    let digits = layout.width.to_string().len();
    let Some(header) = &layout.header else {
        return Ok((1..=layout.width).map(|number| format!("column_{number:0digits$}")).collect());
    };
    let is_value = |name: &&String| {
        let fits = |cql_type: &CqlType| !matches!(Spelling::default().field(name, cql_type), Err(Problem::Invalid(_)));
        name.contains(|c: char| c.is_ascii_digit())
            && [CqlType::Double, CqlType::Timestamp, CqlType::Uuid].iter().any(fits)
    };
    match header.iter().find(is_value).filter(|_| options.has_header.is_none()) {
        Some(value) => Err(format!("the first row has {value}, so it {SET_HEADER}")),
        None => Ok(header.clone()),
    }
}
