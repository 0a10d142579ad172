//! The WHERE clause of a view. The schema stores it as CQL, and the planner evaluates it.

use starling_cql_lite::ast::{
    BetweenSubject, ConstantKind, Identifier, InValues, Relation, RelationKind, Statement, Term, TermKind,
};
use starling_cql_lite::parser::parse_statement;
use starling_cql_lite::protocol::error::CqlError;

use super::MaterializedView;
use crate::schema::error::invalid;

/// The functions without a fixed result, in lower case and without underscores.
const CHANGING_FUNCTIONS: [&str; 6] =
    ["now", "uuid", "currenttimeuuid", "currenttimestamp", "currentdate", "currenttime"];

impl MaterializedView {
    /// The relations of the WHERE clause.
    ///
    /// # Errors
    /// `Invalid` if the stored text does not parse.
    pub fn relations(&self) -> Result<Vec<Relation>, CqlError> {
        match parse_statement(&format!("SELECT * FROM t WHERE {}", self.where_clause)).map(|parsed| parsed.statement) {
            Ok(Statement::Select(select)) => Ok(select.relations),
            _ => Err(invalid(format!("The WHERE clause of materialized view '{}' cannot be stored", self.name))),
        }
    }
}

/// The columns that a relation restricts, and the terms that it compares them with.
pub(super) fn parts(relation: &mut Relation) -> Result<(&mut [Identifier], Vec<&mut Term>), CqlError> {
    use RelationKind as Kind;
    fn listed(values: &mut InValues) -> Vec<&mut Term> {
        if let InValues::List(terms) = values { terms.iter_mut().collect() } else { Vec::new() }
    }
    let one = std::slice::from_mut;
    Ok(match &mut relation.kind {
        Kind::IsNotNull { column } => (one(column), Vec::new()),
        Kind::Column { column, value, .. } | Kind::NotContains { column, value, .. } => (one(column), vec![value]),
        Kind::Element { column, key, value, .. } => (one(column), vec![key, value]),
        Kind::In { column, values } | Kind::NotIn { column, values } => (one(column), listed(values)),
        Kind::Tuple { columns, value, .. } => (columns, vec![value]),
        Kind::TupleIn { columns, values } | Kind::TupleNotIn { columns, values } => (columns, listed(values)),
        Kind::Between { subject: BetweenSubject::Column(column), lower, upper } => (one(column), vec![lower, upper]),
        Kind::Between { subject: BetweenSubject::Tuple(columns), lower, upper } => (columns, vec![lower, upper]),
        Kind::Token { .. } | Kind::Between { subject: BetweenSubject::Token(_), .. } => {
            return Err(invalid("Cannot use token relation when defining a materialized view"));
        }
        Kind::Expression { .. } => {
            return Err(invalid("The WHERE clause of a materialized view cannot contain custom index expressions"));
        }
    })
}

/// Writes relations as CQL that can be parsed again.
pub(super) fn to_cql(mut relations: Vec<Relation>) -> Result<String, CqlError> {
    for relation in &mut relations {
        parts(relation)?.1.into_iter().try_for_each(prepare_term)?;
    }
    Ok(relations.iter().map(Relation::to_string).collect::<Vec<_>>().join(" AND "))
}

/// Doubles the quotes in a term's strings, which its `Display` does not do. Refuses functions without a fixed result.
fn prepare_term(term: &mut Term) -> Result<(), CqlError> {
    match &mut term.kind {
        TermKind::Constant(constant) if constant.kind == ConstantKind::String => {
            constant.text = constant.text.replace('\'', "''");
            Ok(())
        }
        TermKind::Constant(_) | TermKind::Null | TermKind::Marker(_) => Ok(()),
        TermKind::List(terms) | TermKind::Set(terms) | TermKind::Tuple(terms) => {
            terms.iter_mut().try_for_each(prepare_term)
        }
        TermKind::Map(entries) => entries.iter_mut().flat_map(|(key, value)| [key, value]).try_for_each(prepare_term),
        TermKind::UserType(fields) => fields.iter_mut().try_for_each(|(_, value)| prepare_term(value)),
        TermKind::Function(call)
            if CHANGING_FUNCTIONS.contains(&&*call.name.name.name.to_lowercase().replace('_', "")) =>
        {
            Err(invalid(format!(
                "The WHERE clause of a materialized view cannot call {}(), because its result changes",
                call.name
            )))
        }
        TermKind::Function(call) => call.arguments.iter_mut().try_for_each(prepare_term),
        TermKind::TypeHint { term, .. } | TermKind::Cast { term, .. } | TermKind::Negate(term) => prepare_term(term),
        TermKind::Arithmetic { left, right, .. } => prepare_term(left).and_then(|()| prepare_term(right)),
    }
}

/// A view's WHERE clause after a column was renamed.
pub(super) fn renamed(view: &MaterializedView, old: &str, new: &str) -> Result<String, CqlError> {
    let mut relations = view.relations()?;
    for relation in &mut relations {
        parts(relation)?
            .0
            .iter_mut()
            .filter(|column| column.name == old)
            .for_each(|column| new.clone_into(&mut column.name));
    }
    to_cql(relations)
}
