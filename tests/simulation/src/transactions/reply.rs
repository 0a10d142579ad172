//! Decodes responses into values that can be stored and compared.

use std::collections::BTreeMap;

use starling_assembly::client::ClientResponse;
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_cql_lite::types::CqlType;

use super::model::{Answer, Contents, Operation, Row};
use super::request::Work;

/// How one attempt of a request has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The statement succeeded and has no result.
    Done,
    /// The result of an operation on a partition.
    Answer(Answer),
    /// The counters of a partition, or the rows of a place: their values by clustering key.
    Values(BTreeMap<i32, i64>),
    /// The result of [`Work::Cql`]. A cell is a list of numbers, which is empty for null; a boolean is 0 or 1.
    Rows(Vec<Columns>),
    /// The coordinator answered with an error.
    Error(CqlError),
    /// The coordinator died.
    Lost,
    /// The client gave up. The coordinator may still be working on the request.
    Silence,
}

/// The cells of a row by column name.
type Columns = BTreeMap<String, Vec<i64>>;

impl Reply {
    /// Whether the request has succeeded. A conditional write with a false condition has succeeded too.
    pub fn is_success(&self) -> bool {
        !matches!(self, Reply::Error(_) | Reply::Lost | Reply::Silence)
    }

    /// Whether the reply promises that the attempt has no effect.
    pub fn is_refusal(&self) -> bool {
        use CqlError::{Invalid, IsBootstrapping, Overloaded, Unavailable, WriteFailure, WriteTimeout};
        match self {
            // Once a coordinator has sent a proposal, its error is `CasWriteUnknown`.
            Reply::Error(WriteTimeout { write_type, .. } | WriteFailure { write_type, .. }) => {
                *write_type == WriteType::Cas
            }
            Reply::Error(error) => {
                matches!(error, Unavailable { .. } | Overloaded(_) | IsBootstrapping(_) | Invalid(_))
            }
            _ => false,
        }
    }

    /// Decodes the response to a request. Fails if the response does not have the form that the statement has to give.
    pub(super) fn decode(work: &Work, response: &ClientResponse) -> Result<Reply, String> {
        let rows = match response {
            ClientResponse::Warned(response, _) => return Reply::decode(work, response),
            ClientResponse::Error(error) => return Ok(Reply::Error(error.clone())),
            ClientResponse::Rows { metadata, page, .. } => {
                let columns = metadata.columns();
                let row = |cells: &[Option<bytes::Bytes>]| -> Option<Columns> {
                    let cells = columns.iter().zip(cells);
                    cells.map(|(of, cell)| Some((of.name.clone(), numbers(&of.cql_type, cell.as_deref())?))).collect()
                };
                Some(page.rows().map(row).collect::<Option<Vec<_>>>().ok_or_else(|| format!("bad cells in {page:?}"))?)
            }
            _ => None,
        };
        let reply = match (work, &rows) {
            (Work::Partition(_, operation), Some(rows)) => answer(operation, rows).map(Reply::Answer),
            (Work::ReadCounters(_), Some(rows)) => values(rows, "n"),
            (Work::ReadPlace(_), Some(rows)) => values(rows, "v"),
            (Work::Cql(_), Some(rows)) => Some(Reply::Rows(rows.clone())),
            (Work::Count(_) | Work::Batch(..) | Work::DeletePart(..) | Work::Cql(_), None) => Some(Reply::Done),
            _ => None,
        };
        reply.ok_or_else(|| format!("a result of the wrong form: {rows:?}"))
    }
}

fn numbers(cql_type: &CqlType, cell: Option<&[u8]>) -> Option<Vec<i64>> {
    let Some(bytes) = cell else { return Some(Vec::new()) };
    let bigint = |bytes: &[u8]| bytes.try_into().ok().map(i64::from_be_bytes);
    match cql_type {
        CqlType::Boolean => Some(vec![i64::from(*bytes.first()?)]),
        CqlType::Int => Some(vec![i32::from_be_bytes(bytes.try_into().ok()?).into()]),
        // After the number of elements, each element has a length of four bytes and a bigint.
        CqlType::List(_) => bytes.get(4..)?.chunks(12).map(|element| bigint(element.get(4..)?)).collect(),
        _ => Some(vec![bigint(bytes)?]),
    }
}

fn number(row: &Columns, name: &str) -> Option<i64> {
    row.get(name)?.first().copied()
}

fn values(rows: &[Columns], name: &str) -> Option<Reply> {
    let values = rows.iter().map(|row| Some((number(row, "c")? as i32, number(row, name)?)));
    values.collect::<Option<_>>().map(Reply::Values)
}

fn answer(operation: &Operation, rows: &[Columns]) -> Option<Answer> {
    let regular = |row: &Columns| Row { value: number(row, "v"), list: row.get("l").cloned().unwrap_or_default() };
    match (operation, rows) {
        (Operation::Read, _) => Some(Answer::Contents(Contents {
            version: rows.first().and_then(|row| number(row, "version")),
            rows: rows.iter().filter_map(|row| Some((number(row, "c")? as i32, regular(row)))).collect(),
        })),
        (Operation::ReadValue(_), [] | [_]) => Some(Answer::Value(rows.first().and_then(|row| number(row, "v")))),
        (_, [row]) if number(row, "[applied]")? == 1 => (row.len() == 1).then_some(Answer::Applied),
        (Operation::Batch { .. }, [row]) => {
            Some(Answer::NotApplied(Row { value: number(row, "version"), list: Vec::new() }))
        }
        (_, [row]) => Some(Answer::NotApplied(regular(row))),
        _ => None,
    }
}
