//! Restrictions of a WHERE clause, with columns and types resolved, merged by column.

use starling_catalog::schema::ColumnKind;
use starling_cql_lite::ast::{self, Operator, RelationKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::indexes::check_words;
use super::operand::{AcceptedValues, Operand, column_choice, tuple_choice, tuple_columns, tuple_operand};
use crate::plan::errors::invalid;
use crate::plan::expressions::composite::element_receiver;
use crate::plan::expressions::term::{Term, Terms};
use crate::plan::names::TableInfo;
use crate::plan::variables::Receiver;

/// One bound of a range.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct End {
    /// Value of the bound.
    pub operand: Operand,
    /// Whether the value itself is included: `<=` or `>=`.
    pub inclusive: bool,
}

/// The condition of one relation, or of two that form a range.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Condition {
    /// Equal to one of these values.
    AcceptedValues(AcceptedValues),
    /// Within a range that has one or two bounds.
    Range {
        /// The bound of `>` or `>=`.
        lower: Option<End>,
        /// The bound of `<` or `<=`.
        upper: Option<End>,
    },
    /// CONTAINS: a collection has this element or value.
    Contains(Term),
    /// CONTAINS KEY: a map has this key.
    ContainsKey(Term),
    /// `m[key] = value`: a map has this entry.
    Entry {
        /// Key of the entry.
        key: Term,
        /// Value of the entry.
        value: Term,
    },
    /// LIKE: a text matches this pattern.
    Like(Term),
    /// `:`, which means that a text has all words of this text.
    Words(Term),
    /// `!=`, NOT IN, NOT CONTAINS and NOT CONTAINS KEY: there is a value, and it does not meet this condition.
    Not(Box<Condition>),
}

impl Condition {
    /// The condition without its NOT.
    pub fn positive(&self) -> &Condition {
        match self {
            Condition::Not(inner) => inner,
            other => other,
        }
    }

    fn negated(self) -> Condition {
        Condition::Not(Box::new(self))
    }
}

/// A condition on one column, or on a tuple of clustering columns.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Restriction {
    /// Indices of the columns in the table.
    pub columns: Vec<usize>,
    /// The condition.
    pub demand: Condition,
}

impl Restriction {
    /// Whether the condition is `=`, or `IN` with one value.
    pub fn is_equality(&self) -> bool {
        matches!(&self.demand, Condition::AcceptedValues(values) if values.is_single())
    }

    /// Whether the condition is about the elements of a collection.
    pub fn looks_inside(&self) -> bool {
        matches!(self.demand.positive(), Condition::Contains(_) | Condition::ContainsKey(_) | Condition::Entry { .. })
    }

    /// Whether the condition is a negation, LIKE or `:`. A column can have any number of these besides its other conditions.
    pub fn stands_alone(&self) -> bool {
        matches!(self.demand, Condition::Not(_) | Condition::Like(_) | Condition::Words(_))
    }

    /// The values that `!=` or NOT IN excludes.
    pub fn excluded_values(&self) -> Option<&AcceptedValues> {
        match (&self.demand, self.demand.positive()) {
            (Condition::Not(_), Condition::AcceptedValues(values)) => Some(values),
            _ => None,
        }
    }

    /// Position of the first column in the clustering key; `None` for other columns.
    pub fn clustering_position(&self, info: &TableInfo) -> Option<usize> {
        info.clustering.iter().position(|column| Some(column) == self.columns.first())
    }

    /// Whether the condition is a range.
    pub fn is_range(&self) -> bool {
        matches!(self.demand, Condition::Range { .. })
    }
}

/// All restrictions of a WHERE clause.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relations {
    /// Restrictions on columns.
    pub columns: Vec<Restriction>,
    /// The restriction on the partition key's token.
    pub token: Option<Condition>,
}

impl Relations {
    /// Prepares a WHERE clause.
    pub fn prepare(terms: &mut Terms<'_>, relations: &[ast::Relation]) -> Result<Relations, CqlError> {
        let mut all = Relations::default();
        for relation in relations {
            all.add(terms, &relation.kind)?;
        }
        Ok(all)
    }

    fn add(&mut self, terms: &mut Terms<'_>, relation: &RelationKind) -> Result<(), CqlError> {
        let info = terms.info;
        let (columns, demand) = match relation {
            RelationKind::Column { column, operator, value } => comparison(terms, column, *operator, value)?,
            RelationKind::NotContains { column, operator, value } => {
                let (columns, demand) = comparison(terms, column, *operator, value)?;
                (columns, demand.negated())
            }
            RelationKind::In { column, values } | RelationKind::NotIn { column, values } => {
                let is_negated = matches!(relation, RelationKind::NotIn { .. });
                let index = info.find(column)?;
                check_open_collection(info, index, if is_negated { "NOT IN" } else { "IN" })?;
                let demand = Condition::AcceptedValues(column_choice(terms, values, &Receiver::column(info, index))?);
                (vec![index], if is_negated { demand.negated() } else { demand })
            }
            RelationKind::Tuple { columns, operator, value } => {
                let (indices, receivers) = tuple_columns(info, relation, columns)?;
                (indices, demand(*operator, tuple_operand(terms, value, &receivers)?)?)
            }
            RelationKind::TupleIn { columns, values } | RelationKind::TupleNotIn { columns, values } => {
                let is_negated = matches!(relation, RelationKind::TupleNotIn { .. });
                let (indices, receivers) = tuple_columns(info, relation, columns)?;
                let demand = Condition::AcceptedValues(tuple_choice(terms, values, &receivers)?);
                (indices, if is_negated { demand.negated() } else { demand })
            }
            RelationKind::Element { column, key, operator, value } => {
                let index = info.find(column)?;
                let (keys, values) = entry_receivers(info, index, *operator)?;
                let demand =
                    Condition::Entry { key: terms.prepare(key, &keys)?, value: terms.prepare(value, &values)? };
                (vec![index], if *operator == Operator::NotEq { demand.negated() } else { demand })
            }
            RelationKind::Between { subject, lower, upper } => {
                self.add(terms, &subject.compared(Operator::GtEq, lower.clone()))?;
                return self.add(terms, &subject.compared(Operator::LtEq, upper.clone()));
            }
            RelationKind::Token { columns, operator, value } => {
                return self.add_token(terms, columns, *operator, value);
            }
            RelationKind::IsNotNull { column } => {
                info.find(column)?;
                return Err(invalid(format!("Unsupported restriction: {column} IS NOT NULL")));
            }
            RelationKind::Expression { index, .. } => {
                return Err(invalid(match info.table.index(&index.name) {
                    Some(_) => format!("Index {index} does not support custom expressions"),
                    None => format!("Invalid index expression: no index {index}"),
                }));
            }
        };
        self.insert(info, Restriction { columns, demand })
    }

    fn add_token(
        &mut self,
        terms: &mut Terms<'_>,
        columns: &[ast::Identifier],
        operator: Operator,
        value: &ast::Term,
    ) -> Result<(), CqlError> {
        let info = terms.info;
        check_token(info, columns)?;
        if operator == Operator::NotEq {
            return Err(invalid("!= cannot be used with the token function"));
        }
        let receiver = Receiver::new("partition key token", CqlType::BigInt);
        let demand = demand(operator, Operand::Terms(vec![terms.prepare(value, &receiver)?]))?;
        let name = format!("token({})", info.names(&info.partition_key));
        self.token = Some(match self.token.take() {
            None => demand,
            Some(earlier) => combine(&name, earlier, demand)?,
        });
        Ok(())
    }

    /// A column can have several conditions on its elements, but no equality or range together with them.
    fn insert(&mut self, info: &TableInfo, new: Restriction) -> Result<(), CqlError> {
        if !new.looks_inside() && !new.stands_alone() {
            return self.merge(info, new.columns, new.demand);
        }
        let shares = |other: &Restriction| other.columns.iter().any(|column| new.columns.contains(column));
        let compares_whole = |other: &Restriction| !other.looks_inside() && !other.stands_alone();
        if !new.stands_alone() && self.columns.iter().any(|other| shares(other) && compares_whole(other)) {
            return Err(only_inside(&info.names(&new.columns)));
        }
        self.columns.push(new);
        Ok(())
    }

    fn merge(&mut self, info: &TableInfo, columns: Vec<usize>, demand: Condition) -> Result<(), CqlError> {
        let shares = |other: &&mut Restriction| {
            !other.stands_alone() && other.columns.iter().any(|column| columns.contains(column))
        };
        let Some(earlier) = self.columns.iter_mut().find(shares) else {
            self.columns.push(Restriction { columns, demand });
            return Ok(());
        };
        if earlier.looks_inside() {
            return Err(only_inside(&info.names(&columns)));
        }
        let shared: Vec<usize> = columns.iter().filter(|column| earlier.columns.contains(column)).copied().collect();
        let name = info.names(&shared);
        // Tuples of different lengths can be combined if they start with the same column, as in (a, b) > (1, 2) AND (a)
        // < (5).
        let starts_alike = earlier.columns.first() == columns.first();
        if !starts_alike && earlier.is_range() && matches!(demand, Condition::Range { .. }) {
            // The common columns begin with the later of the two first columns.
            let first = info.names(shared.get(..1).unwrap_or_default());
            return Err(invalid(format!(
                "Column \"{first}\" cannot be restricted by two inequalities not starting with the same column"
            )));
        }
        earlier.demand = combine(&name, earlier.demand.clone(), demand)?;
        if columns.len() > earlier.columns.len() {
            earlier.columns = columns;
        }
        Ok(())
    }
}

/// Prepares a relation between a column and one value.
fn comparison(
    terms: &mut Terms<'_>,
    column: &ast::Identifier,
    operator: Operator,
    value: &ast::Term,
) -> Result<(Vec<usize>, Condition), CqlError> {
    let info = terms.info;
    let index = info.find(column)?;
    if let Some(text) = value.as_words() {
        check_words(info, index)?;
        return Ok((vec![index], Condition::Words(terms.prepare(text, &Receiver::column(info, index))?)));
    }
    check_operator(info, index, operator)?;
    let name = &info.column(index).name;
    let demand = match (operator, info.column(index).cql_type.unfrozen()) {
        (Operator::Contains, CqlType::List(element) | CqlType::Set(element) | CqlType::Map(_, element)) => {
            Condition::Contains(terms.prepare(value, &element_receiver("value", name, element))?)
        }
        (Operator::ContainsKey, CqlType::Map(key, _)) => {
            Condition::ContainsKey(terms.prepare(value, &element_receiver("key", name, key))?)
        }
        (Operator::Contains, _) => return Err(invalid(format!("Cannot use CONTAINS on non-collection column {name}"))),
        (Operator::ContainsKey, _) => return Err(invalid(format!("Cannot use CONTAINS KEY on non-map column {name}"))),
        (Operator::Like, CqlType::Text | CqlType::Ascii) => {
            Condition::Like(terms.prepare(value, &Receiver::column(info, index))?)
        }
        (Operator::Like, other) => {
            return Err(invalid(format!("LIKE is only supported on text columns ({name} is a {other})")));
        }
        _ => demand(operator, Operand::Terms(vec![terms.prepare(value, &Receiver::column(info, index))?]))?,
    };
    Ok((vec![index], demand))
}

fn check_operator(info: &TableInfo, index: usize, operator: Operator) -> Result<(), CqlError> {
    let column = info.column(index);
    let name = &column.name;
    match operator {
        // Checked in `comparison`.
        Operator::Contains | Operator::ContainsKey | Operator::Like => Ok(()),
        _ if column.cql_type.is_multi_cell() => check_open_collection(info, index, operator.as_str()),
        Operator::Eq | Operator::NotEq => Ok(()),
        _ if matches!(column.cql_type, CqlType::Duration) => {
            Err(invalid("Slice restrictions are not supported on duration columns"))
        }
        _ if column.cql_type.contains_duration() => Err(invalid(format!(
            "Slice restrictions are not supported on types containing durations ({name} is a {})",
            column.cql_type
        ))),
        _ => Ok(()),
    }
}

fn check_open_collection(info: &TableInfo, index: usize, operator: &str) -> Result<(), CqlError> {
    let column = info.column(index);
    if !column.cql_type.is_multi_cell() {
        return Ok(());
    }
    if column.cql_type.fields().is_some() {
        return Err(invalid(format!(
            "Non-frozen UDT column '{}' ({}) cannot be restricted by any relation",
            column.name, column.cql_type
        )));
    }
    Err(invalid(format!(
        "Collection column '{}' ({}) cannot be restricted by a '{operator}' relation",
        column.name, column.cql_type
    )))
}

fn only_inside(name: &str) -> CqlError {
    invalid(format!(
        "Collection column {name} can only be restricted by CONTAINS, CONTAINS KEY, or map-entry equality if it already \
         restricted by one of those"
    ))
}

/// Names and types by which the key and value of `m[key] = value` are checked.
fn entry_receivers(info: &TableInfo, index: usize, operator: Operator) -> Result<(Receiver, Receiver), CqlError> {
    let column = info.column(index);
    let name = &column.name;
    let (key, value) = match &column.cql_type {
        CqlType::Map(key, value) => (key, value),
        other => {
            return Err(invalid(match other.unfrozen() {
                CqlType::List(_) => {
                    format!("Indexes on list entries ({name}[index] = value) are not currently supported.")
                }
                CqlType::Map(..) => {
                    format!("Map-entry equality predicates on frozen map column {name} are not supported")
                }
                _ => format!("Column {name} cannot be used as a map"),
            }));
        }
    };
    if !matches!(operator, Operator::Eq | Operator::NotEq) {
        return Err(invalid("Only EQ and != relations are supported on map entries"));
    }
    Ok((element_receiver("key", name, key), element_receiver("value", name, value)))
}

fn demand(operator: Operator, operand: Operand) -> Result<Condition, CqlError> {
    let end = |inclusive| Some(End { operand: operand.clone(), inclusive });
    Ok(match operator {
        Operator::Eq => Condition::AcceptedValues(AcceptedValues::One(operand)),
        Operator::NotEq => Condition::AcceptedValues(AcceptedValues::One(operand)).negated(),
        Operator::Gt => Condition::Range { lower: end(false), upper: None },
        Operator::GtEq => Condition::Range { lower: end(true), upper: None },
        Operator::Lt => Condition::Range { lower: None, upper: end(false) },
        Operator::LtEq => Condition::Range { lower: None, upper: end(true) },
        other => return Err(invalid(format!("Unsupported operator {} here", other.as_str()))),
    })
}

fn combine(name: &str, earlier: Condition, later: Condition) -> Result<Condition, CqlError> {
    // If two relations contradict each other, the error names the earlier one.
    let (a, b) = match earlier {
        Condition::AcceptedValues(choice) => {
            let what = match choice {
                AcceptedValues::One(_) => "an Equal",
                AcceptedValues::Any(_) | AcceptedValues::List(_) | AcceptedValues::Tuples(_) => "a IN",
            };
            return Err(invalid(format!(
                "{name} cannot be restricted by more than one relation if it includes {what}"
            )));
        }
        Condition::Range { lower, upper } => (lower, upper),
        _ => return Err(only_inside(name)),
    };
    let Condition::Range { lower: c, upper: d } = later else {
        return Err(invalid(format!(
            "Column \"{name}\" cannot be restricted by both an equality and an inequality relation"
        )));
    };
    let twice = |side: &str| invalid(format!("More than one restriction was found for the {side} bound on {name}"));
    if a.is_some() && c.is_some() {
        return Err(twice("start"));
    }
    if b.is_some() && d.is_some() {
        return Err(twice("end"));
    }
    Ok(Condition::Range { lower: a.or(c), upper: b.or(d) })
}

fn check_token(info: &TableInfo, columns: &[ast::Identifier]) -> Result<(), CqlError> {
    let mut indices = Vec::with_capacity(columns.len());
    for column in columns {
        let index = info.find(column)?;
        if !matches!(info.column(index).kind, ColumnKind::PartitionKey(_)) {
            return Err(invalid(
                "The token() function must be applied to all partition key components or none of them",
            ));
        }
        indices.push(index);
    }
    if indices == info.partition_key {
        return Ok(());
    }
    if indices.len() != info.partition_key.len() {
        return Err(invalid("The token() function must be applied to all partition key components or none of them"));
    }
    Err(invalid(format!(
        "The token function arguments must be in the partition key order: {}",
        info.names(&info.partition_key)
    )))
}
