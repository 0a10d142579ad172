//! BEGIN TRANSACTION ... COMMIT TRANSACTION, as in Apache Cassandra 6. [`Statement`](super::Statement) is a released type, and cannot get a
//! variant for it.

use super::{
    BatchStatement, ConditionPart, Constant, ConstantKind, FunctionCall, Identifier, Operator, Position, QualifiedName,
    Select, Term, TermKind,
};

/// A transaction with its bind markers.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Transaction {
    /// The rows that LET names.
    pub lets: Vec<(Identifier, Select)>,
    /// A SELECT with FROM, whose rows are the result.
    pub select: Option<Select>,
    /// A SELECT without FROM: the indices of its references, each with its alias.
    pub selected: Vec<(usize, Option<Identifier>)>,
    /// The conditions after IF, all of which must hold.
    pub conditions: Vec<ReferenceTest>,
    pub writes: Vec<BatchStatement>,
    /// All references, in order of occurrence.
    pub references: Vec<Reference>,
    /// Whether the transaction follows EXPLAIN.
    pub is_explained: bool,
    /// As in [`ParsedStatement`](super::ParsedStatement).
    pub markers: Vec<Option<String>>,
    pub tokens: usize,
}

/// `row`, `row.column`, `row.column[key]` or `row.column.field`, where LET has named the row.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Reference {
    pub row: Identifier,
    pub column: Option<Identifier>,
    pub part: ConditionPart,
}

/// `reference operator value`. Without a value, `=` stands for IS NULL, and `!=` for IS NOT NULL.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ReferenceTest {
    /// Index of the reference.
    pub reference: usize,
    pub operator: Operator,
    pub value: Option<Term>,
}

/// The name of the call that [`Term::of_reference`] makes. No statement can have this name without quotes.
const REFERENCE: &str = ".";

impl Term {
    /// A reference within a write. The arguments of the call are the reference's index and its text.
    pub(crate) fn of_reference(index: usize, text: String, position: Position) -> Term {
        let name = Identifier { name: REFERENCE.to_owned(), quoted: false, position };
        let constant =
            |text| Term { kind: TermKind::Constant(Constant { kind: ConstantKind::Integer, text }), position };
        let arguments = vec![constant(index.to_string()), constant(text)];
        let call = FunctionCall { name: QualifiedName { keyspace: None, name }, arguments };
        Term { kind: TermKind::Function(call), position }
    }
}

impl FunctionCall {
    /// The index in [`Transaction::references`] and the text, if this call stands for a reference.
    #[doc(hidden)]
    pub fn as_reference(&self) -> Option<(usize, &str)> {
        let (name, [index, text]) = (&self.name, &self.arguments[..]) else { return None };
        match (&index.kind, &text.kind) {
            (TermKind::Constant(index), TermKind::Constant(text))
                if name.name.name == REFERENCE && !name.name.quoted =>
            {
                Some((index.text.parse().ok()?, &text.text))
            }
            _ => None,
        }
    }
}

impl std::fmt::Display for Reference {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}", self.row)?;
        self.column.iter().try_for_each(|column| write!(formatter, ".{column}"))?;
        match &self.part {
            ConditionPart::Whole => Ok(()),
            ConditionPart::Element(key) => write!(formatter, "[{key}]"),
            ConditionPart::Field(field) => write!(formatter, ".{field}"),
        }
    }
}
