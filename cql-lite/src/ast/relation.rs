//! Relations: the conditions of a WHERE clause.

use super::{Identifier, Marker, Position, Term};

/// One condition of a WHERE clause. All conditions of the clause must hold.
#[derive(Clone, Debug, PartialEq)]
pub struct Relation {
    /// The form of the condition.
    pub kind: RelationKind,
    /// Line and column of its start.
    pub position: Position,
}

/// The forms of conditions.
#[derive(Clone, Debug, PartialEq)]
pub enum RelationKind {
    /// `c = t`, `c CONTAINS t`, `c LIKE t` ...
    Column {
        /// The column.
        column: Identifier,
        /// The operator.
        operator: Operator,
        /// The right-hand side.
        value: Term,
    },
    /// `c IN (...)`
    In {
        /// The column.
        column: Identifier,
        /// The values.
        values: InValues,
    },
    /// `c IS NOT NULL`
    IsNotNull {
        /// The column.
        column: Identifier,
    },
    /// `c[k] = t`
    Element {
        /// The column, of type map.
        column: Identifier,
        /// The key in the map.
        key: Term,
        /// The operator.
        operator: Operator,
        /// The right-hand side.
        value: Term,
    },
    /// `token(a, b) > t`
    Token {
        /// The columns in the call of `token`.
        columns: Vec<Identifier>,
        /// The operator.
        operator: Operator,
        /// The right-hand side.
        value: Term,
    },
    /// `(a, b) > (1, 2)`
    Tuple {
        /// The columns.
        columns: Vec<Identifier>,
        /// The operator.
        operator: Operator,
        /// The right-hand side: a tuple literal or a bind marker.
        value: Term,
    },
    /// `(a, b) IN ((1, 2), (3, 4))`
    TupleIn {
        /// The columns.
        columns: Vec<Identifier>,
        /// The tuples: literals and bind markers.
        values: InValues,
    },
    /// `c BETWEEN a AND b`, which means `c >= a AND c <= b`.
    Between {
        /// The left-hand side.
        subject: BetweenSubject,
        /// The lower bound.
        lower: Term,
        /// The upper bound.
        upper: Term,
    },
    /// `c NOT IN (...)`
    NotIn {
        /// The column.
        column: Identifier,
        /// The values.
        values: InValues,
    },
    /// `(a, b) NOT IN ((1, 2), (3, 4))`
    TupleNotIn {
        /// The columns.
        columns: Vec<Identifier>,
        /// The tuples: literals and bind markers.
        values: InValues,
    },
    /// `c NOT CONTAINS t` or `c NOT CONTAINS KEY t`
    NotContains {
        /// The column, a collection.
        column: Identifier,
        /// The operator after NOT: [`Operator::Contains`] or [`Operator::ContainsKey`].
        operator: Operator,
        /// The right-hand side.
        value: Term,
    },
    /// `expr(index, 'expression')`: a search in a custom index.
    Expression {
        /// The index.
        index: Identifier,
        /// The search expression.
        value: Term,
    },
}

/// The left-hand side of BETWEEN.
#[derive(Clone, Debug, PartialEq)]
pub enum BetweenSubject {
    /// `c`
    Column(Identifier),
    /// `(a, b)`
    Tuple(Vec<Identifier>),
    /// `token(a, b)`
    Token(Vec<Identifier>),
}

impl BetweenSubject {
    /// The relation that compares this left-hand side with one bound.
    pub fn compared(&self, operator: Operator, value: Term) -> RelationKind {
        match self.clone() {
            Self::Column(column) => RelationKind::Column { column, operator, value },
            Self::Tuple(columns) => RelationKind::Tuple { columns, operator, value },
            Self::Token(columns) => RelationKind::Token { columns, operator, value },
        }
    }
}

/// The right-hand side of IN and NOT IN.
#[derive(Clone, Debug, PartialEq)]
pub enum InValues {
    /// `(a, b, ...)`: a list of values; may be empty.
    List(Vec<Term>),
    /// `IN ?`: one bind marker for the whole list.
    Marker {
        /// The bind marker.
        marker: Marker,
        /// Line and column of the marker.
        position: Position,
    },
}

/// The operators of WHERE and IF conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operator {
    /// `=`
    Eq,
    /// `!=`
    NotEq,
    /// `<`
    Lt,
    /// `<=`
    LtEq,
    /// `>`
    Gt,
    /// `>=`
    GtEq,
    /// `CONTAINS`
    Contains,
    /// `CONTAINS KEY`
    ContainsKey,
    /// `LIKE`
    Like,
}

impl Operator {
    /// The operator in CQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Eq => "=",
            Self::NotEq => "!=",
            Self::Lt => "<",
            Self::LtEq => "<=",
            Self::Gt => ">",
            Self::GtEq => ">=",
            Self::Contains => "CONTAINS",
            Self::ContainsKey => "CONTAINS KEY",
            Self::Like => "LIKE",
        }
    }
}
