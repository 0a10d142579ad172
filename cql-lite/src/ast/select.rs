//! The SELECT statement.

use super::{ArithmeticOperator, Identifier, Position, QualifiedName, Relation, Term, TypeName};

/// A SELECT statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Select {
    /// Whether it is a SELECT JSON.
    pub json: bool,
    /// Whether it is a SELECT DISTINCT.
    pub distinct: bool,
    /// The columns and expressions to return.
    pub selection: Selection,
    /// The table after FROM.
    pub table: QualifiedName,
    /// Relations of the WHERE clause, all of which must hold; empty without one.
    pub relations: Vec<Relation>,
    /// Selectors of the GROUP BY clause; empty without one.
    pub group_by: Vec<Selector>,
    /// Columns of the ORDER BY clause; empty without one.
    pub order_by: Vec<Ordering>,
    /// PER PARTITION LIMIT, in rows.
    pub per_partition_limit: Option<Term>,
    /// LIMIT, in rows.
    pub limit: Option<Term>,
    /// Whether ALLOW FILTERING is given.
    pub allow_filtering: bool,
}

/// What a SELECT returns for each row.
#[derive(Clone, Debug, PartialEq)]
pub enum Selection {
    /// `*`: all columns.
    All,
    /// At least one selector.
    Selectors(Vec<AliasedSelector>),
}

/// A selector with its alias.
#[derive(Clone, Debug, PartialEq)]
pub struct AliasedSelector {
    /// The selector.
    pub selector: Selector,
    /// The alias after AS.
    pub alias: Option<Identifier>,
}

/// An expression in the SELECT clause: a column, a function call and the like.
#[derive(Clone, Debug, PartialEq)]
pub struct Selector {
    /// The form of the expression.
    pub kind: SelectorKind,
    /// Line and column of its start.
    pub position: Position,
}

/// The forms of selectors.
#[derive(Clone, Debug, PartialEq)]
pub enum SelectorKind {
    /// A column.
    Column(Identifier),
    /// A scalar literal, `null` or a bind marker: `TermKind::{Constant, Null, Marker}`.
    Term(Term),
    /// `count(*)` or `count(1)`: the number of rows.
    CountAll,
    /// `writetime(...)`
    WriteTime(Box<Selector>),
    /// `maxwritetime(...)`
    MaxWriteTime(Box<Selector>),
    /// `ttl(...)`
    Ttl(Box<Selector>),
    /// `cast(... AS type)`: a conversion.
    Cast {
        /// The expression to convert.
        selector: Box<Selector>,
        /// The type.
        type_name: TypeName,
    },
    /// `(type) ...`: a type hint.
    TypeHint {
        /// The type.
        type_name: TypeName,
        /// The expression that the hint is for.
        selector: Box<Selector>,
    },
    /// `f(...)`: a function call, including `token(...)`.
    Function {
        /// The function.
        name: QualifiedName,
        /// The arguments.
        arguments: Vec<Selector>,
    },
    /// `x.field`: a field of a user-defined type.
    Field {
        /// The value of a user-defined type.
        base: Box<Selector>,
        /// The field.
        field: Identifier,
    },
    /// `x[key]`: an element of a collection.
    Element {
        /// The collection.
        base: Box<Selector>,
        /// The key.
        key: Box<Term>,
    },
    /// `x[from..to]`: a slice of a collection.
    Slice {
        /// The collection.
        base: Box<Selector>,
        /// The first key; `None` to begin at the start.
        from: Option<Box<Term>>,
        /// The last key; `None` to go on to the end.
        to: Option<Box<Term>>,
    },
    /// `[a, b]`: a list or vector.
    List(Vec<Selector>),
    /// `{a, b}`: a set. `{}` can also be an empty map.
    Set(Vec<Selector>),
    /// `{k: v}`: a map.
    Map(Vec<(Selector, Selector)>),
    /// `{field: v}`: a value of a user-defined type.
    UserType(Vec<(Identifier, Selector)>),
    /// `(a, b)`: a tuple. `(a)` is a tuple of one element, or just `a` in parentheses.
    Tuple(Vec<Selector>),
    /// `a + b` and other arithmetic.
    Arithmetic {
        /// The operation.
        operator: ArithmeticOperator,
        /// Left operand.
        left: Box<Selector>,
        /// Right operand.
        right: Box<Selector>,
    },
    /// `-a`
    Negate(Box<Selector>),
}

/// One element of the ORDER BY clause.
#[derive(Clone, Debug, PartialEq)]
pub struct Ordering {
    /// The column.
    pub column: Identifier,
    /// The sort order.
    pub kind: OrderingKind,
}

/// Sort orders of the ORDER BY clause.
#[derive(Clone, Debug, PartialEq)]
pub enum OrderingKind {
    /// `c` or `c ASC`
    Ascending,
    /// `c DESC`
    Descending,
    /// `c ANN OF vector`: by distance from a vector (approximate nearest neighbours).
    NearestTo(Term),
    /// `c ANN OF vector DESC`, which the grammar allows and no index answers.
    FarthestFrom(Term),
}
