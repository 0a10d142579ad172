//! Finds the indexes with which a query needs no ALLOW FILTERING. `tests/advice` checks these rules against the server.

use std::collections::BTreeSet;
use std::fmt;

use starling_cql_lite::ast::{
    BetweenSubject, CreateIndex, CreateTable, IndexTargetKind, Operator, PropertyValue, Relation, RelationKind,
    Statement, TermKind, TypeName, TypeNameKind,
};
use starling_cql_lite::parser::parse_statement;

use crate::filtering::Columns;
use crate::grammar::TYPES;
use crate::{Word, quoted, words};

/// An index on a column, or on a part of a collection.
#[derive(PartialEq)]
pub(crate) struct Index {
    pub column: String,
    kind: IndexTargetKind,
}

impl fmt::Display for Index {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let column = quoted(&self.column);
        match self.kind {
            IndexTargetKind::Keys => write!(formatter, "KEYS({column})"),
            IndexTargetKind::Entries => write!(formatter, "ENTRIES({column})"),
            IndexTargetKind::Full => write!(formatter, "FULL({column})"),
            IndexTargetKind::Simple | IndexTargetKind::Values => formatter.write_str(&column),
        }
    }
}

/// How a relation restricts its column.
#[derive(Clone, Copy, PartialEq)]
enum Demand {
    /// `=` or IN.
    Equal,
    Range,
    /// The primary key cannot answer the relation, but this kind of index can.
    Search(IndexTargetKind),
}

/// The columns that a relation restricts; `None` if no index answers it.
fn demands(relation: RelationKind) -> Option<Vec<(String, Demand)>> {
    let of_operator = |operator| match operator {
        Operator::Eq => Some(Demand::Equal),
        Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => Some(Demand::Range),
        Operator::Like => Some(Demand::Search(IndexTargetKind::Simple)),
        Operator::Contains => Some(Demand::Search(IndexTargetKind::Values)),
        Operator::ContainsKey => Some(Demand::Search(IndexTargetKind::Keys)),
        Operator::NotEq => None,
    };
    let (columns, demand) = match relation {
        // The server accepts `:` only if the column has a text index.
        RelationKind::Column { value, .. } if value.as_words().is_some() => return Some(Vec::new()),
        RelationKind::Column { column, operator, .. } => (vec![column], of_operator(operator)?),
        RelationKind::In { column, .. } => (vec![column], Demand::Equal),
        RelationKind::Between { subject: BetweenSubject::Column(column), .. } => (vec![column], Demand::Range),
        RelationKind::Element { column, operator: Operator::Eq, .. } => {
            (vec![column], Demand::Search(IndexTargetKind::Entries))
        }
        RelationKind::Tuple { columns, operator, .. } => (columns, of_operator(operator)?),
        RelationKind::TupleIn { columns, .. } => (columns, Demand::Equal),
        RelationKind::Token { .. } => return Some(Vec::new()),
        _ => return None,
    };
    Some(columns.into_iter().map(|column| (column.name, demand)).collect())
}

fn relations(query: &[Word<'_>]) -> Option<Vec<Relation>> {
    let select: Vec<&str> = query.iter().skip_while(|word| !word.is("select")).map(|word| word.text).collect();
    let Statement::Select(select) = parse_statement(&select.join(" ")).ok()?.statement else { return None };
    Some(select.relations)
}

/// The column and the words of the first relation of the form `column LIKE '%words%'`.
pub(crate) fn sought_words(query: &[Word<'_>]) -> Option<(String, String)> {
    relations(query)?.into_iter().find_map(|relation| {
        let RelationKind::Column { column, operator: Operator::Like, value } = relation.kind else { return None };
        let TermKind::Constant(pattern) = value.kind else { return None };
        let words = pattern.text.strip_prefix('%')?.strip_suffix('%')?;
        let are_words =
            words.chars().all(|letter| letter.is_alphanumeric() || letter == ' ') && !words.trim().is_empty();
        are_words.then(|| (column.name, words.to_owned()))
    })
}

/// One index for each relation that the primary key does not answer; `None` if indexes cannot help.
pub(crate) fn needed(query: &[Word<'_>], columns: &Columns) -> Option<Vec<Index>> {
    let mut open =
        relations(query)?.into_iter().map(|relation| demands(relation.kind)).collect::<Option<Vec<_>>>()?.concat();
    let key = || columns.partition_key.iter().chain(&columns.clustering);
    let fixed = key().take_while(|name| open.contains(&((*name).clone(), Demand::Equal))).count();
    if fixed >= columns.partition_key.len() {
        // The key also answers a range on the first clustering column that is not fixed.
        open.retain(|(name, demand)| {
            matches!(demand, Demand::Search(_)) || key().take(fixed + 1).all(|part| part != name)
        });
    }
    let mut indexes = Vec::new();
    for (column, demand) in open {
        let index =
            Index { column, kind: if let Demand::Search(kind) = demand { kind } else { IndexTargetKind::Simple } };
        if matches!(&columns.partition_key[..], [only] if *only == index.column) {
            return None;
        }
        if !indexes.contains(&index) {
            indexes.push(index);
        }
    }
    Some(indexes)
}

/// A table, and the other statements of its keyspace.
pub(crate) struct Definition<'a> {
    table: &'a CreateTable,
    schema: &'a [Statement],
}

impl<'a> Definition<'a> {
    /// `None` for a system table, which is described in a comment.
    pub fn find(schema: &'a [Statement], name: &str) -> Option<Self> {
        schema.iter().find_map(|statement| match statement {
            Statement::CreateTable(table) if table.name.name.name == name => Some(Definition { table, schema }),
            _ => None,
        })
    }

    /// The needed indexes that the table lacks; `None` if the server would refuse any of them.
    pub fn missing(&self, mut needed: Vec<Index>, columns: &Columns) -> Option<Vec<Index>> {
        let has_counters = self.table.columns.iter().any(|column| column.type_name.to_string() == "counter");
        for index in &mut needed {
            let type_name = &self.table.columns.iter().find(|column| column.name.name == index.column)?.type_name;
            let suits_compact = columns.clustering.is_empty() && columns.others.contains(&index.column);
            if has_counters || self.has_duration(type_name) || (self.table.compact_storage && !suits_compact) {
                return None;
            }
            index.kind = match &type_name.kind {
                TypeNameKind::Frozen(inner) if is_collection(inner) => {
                    (index.kind == IndexTargetKind::Simple).then_some(IndexTargetKind::Full)?
                }
                // A user-defined type that is not frozen.
                TypeNameKind::Named(name) if TYPES.split(' ').all(|native| native != name.name.name) => return None,
                _ => index.kind,
            };
        }
        needed.retain(|index| !self.has_index(index));
        Some(needed)
    }

    /// Whether the column has an index with the option `index_analyzer`.
    pub fn has_text_index(&self, column: &str) -> bool {
        self.schema.iter().any(|statement| match statement {
            Statement::CreateIndex(index) if index.table.name.name == self.table.name.name.name => {
                is_of_words(index) && index.targets.iter().any(|target| target.column.name == column)
            }
            _ => false,
        })
    }

    fn has_index(&self, wanted: &Index) -> bool {
        self.schema.iter().any(|statement| match statement {
            Statement::CreateIndex(index) if index.table.name.name == self.table.name.name.name => {
                index.targets.iter().any(|target| target.column.name == wanted.column && target.kind == wanted.kind)
            }
            _ => false,
        })
    }

    fn has_duration(&self, type_name: &TypeName) -> bool {
        let names_in = |of: &TypeName| words(&of.to_string()).iter().filter_map(Word::name).collect::<BTreeSet<_>>();
        let mut names = names_in(type_name);
        // DESCRIBE lists a user-defined type after the types of its fields.
        for statement in self.schema.iter().rev() {
            if let Statement::CreateType(user_type) = statement
                && names.contains(&user_type.name.name.name)
            {
                names.extend(user_type.fields.iter().flat_map(|(_, of_field)| names_in(of_field)));
            }
        }
        names.contains("duration")
    }
}

fn is_of_words(index: &CreateIndex) -> bool {
    index.properties.iter().any(|property| {
        matches!(&property.value, PropertyValue::Map(options) if options.iter().any(|(name, _)| name.to_string() == "'index_analyzer'"))
    })
}

fn is_collection(type_name: &TypeName) -> bool {
    matches!(type_name.kind, TypeNameKind::List(_) | TypeNameKind::Set(_) | TypeNameKind::Map(..))
}
