//! Terms: expressions that stand for a value, such as literals, bind markers and function calls.

use super::{Identifier, Position, QualifiedName, TypeName};

/// An expression that stands for a value, with its position.
#[derive(Clone, Debug, PartialEq)]
pub struct Term {
    /// The form of the expression.
    pub kind: TermKind,
    /// Line and column of its start.
    pub position: Position,
}

/// The forms of terms.
#[derive(Clone, Debug, PartialEq)]
pub enum TermKind {
    /// A scalar literal.
    Constant(Constant),
    /// `null`.
    Null,
    /// `?` or `:name`: a bind marker.
    Marker(Marker),
    /// `[a, b]`: a list or vector.
    List(Vec<Term>),
    /// `{a, b}`: a set. `{}` can also be an empty map, depending on the type that is expected.
    Set(Vec<Term>),
    /// `{k: v}`: a map with at least one entry.
    Map(Vec<(Term, Term)>),
    /// `{field: v}`: a value of a user-defined type.
    UserType(Vec<(Identifier, Term)>),
    /// `(a, b)`: a tuple. `(a)` is a tuple of one element.
    Tuple(Vec<Term>),
    /// `f(a, b)`: a function call.
    Function(FunctionCall),
    /// `(type) term`: a type hint.
    TypeHint {
        /// The type.
        type_name: TypeName,
        /// The term that the hint is for.
        term: Box<Term>,
    },
    /// `cast(term AS type)`: a conversion.
    Cast {
        /// The term to convert.
        term: Box<Term>,
        /// The target type, which must be native.
        type_name: TypeName,
    },
    /// `a + b` and other arithmetic.
    Arithmetic {
        /// The operation.
        operator: ArithmeticOperator,
        /// Left operand.
        left: Box<Term>,
        /// Right operand.
        right: Box<Term>,
    },
    /// `-a`, except for number literals: `-5` is a constant.
    Negate(Box<Term>),
}

/// A scalar literal. Kept as text, since its value depends on the type that it is assigned to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constant {
    /// The kind of literal.
    pub kind: ConstantKind,
    /// The contents of a string with escapes resolved; all other literals as written, with the minus sign of a number
    /// and the `0x` of a blob.
    pub text: String,
}

/// The kinds of scalar literals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConstantKind {
    /// `'text'` or `$$text$$`.
    String,
    /// `-12`.
    Integer,
    /// `-1.5e3`, and also `NaN`, `Infinity` and `-Infinity`.
    Float,
    /// `true` or `false` in any case.
    Boolean,
    /// `01234567-89ab-cdef-0123-456789abcdef`.
    Uuid,
    /// `0xcafe`.
    Blob,
    /// `1h30m`, `-2d`, `P1Y2M`, `P2W` or `P0001-02-03T04:05:06`.
    Duration,
}

/// A bind marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    /// Index of the marker in the statement, starting at 0.
    pub index: usize,
    /// The name in `:name`; `None` for `?`.
    pub name: Option<String>,
}

/// A function call with terms as arguments.
#[derive(Clone, Debug, PartialEq)]
pub struct FunctionCall {
    /// The function.
    pub name: QualifiedName,
    /// The arguments.
    pub arguments: Vec<Term>,
}

/// Arithmetic operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ArithmeticOperator {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Modulo,
}

impl ArithmeticOperator {
    /// The operator in CQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulo => "%",
        }
    }
}

/// The name of the call that [`Term::words_of`] makes. No statement can have this name without quotes.
const WORDS: &str = ":";

impl Term {
    /// The words of a text. The syntax tree is a released type that cannot get new variants. So `c : text` is parsed as
    /// [`Operator::Like`](super::Operator::Like) with such a term, and `c BM25 OF text` as
    /// [`OrderingKind::NearestTo`](super::OrderingKind::NearestTo) with such a term.
    pub(crate) fn words_of(text: Term) -> Term {
        let position = text.position;
        let name =
            QualifiedName { keyspace: None, name: Identifier { name: WORDS.to_owned(), quoted: false, position } };
        Term { kind: TermKind::Function(FunctionCall { name, arguments: vec![text] }), position }
    }

    /// The text, if this term is the right-hand side of `:` or of `BM25 OF`. Those are parsed as LIKE and as `ANN OF`.
    pub fn as_words(&self) -> Option<&Term> {
        let TermKind::Function(FunctionCall { name, arguments }) = &self.kind else { return None };
        arguments.first().filter(|_| name.name.name == WORDS && !name.name.quoted)
    }
}
