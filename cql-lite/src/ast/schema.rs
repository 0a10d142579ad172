//! Statements that create, alter or drop keyspaces and tables.

use super::{Constant, Identifier, Operator, Position, QualifiedName, Term, TypeName};

/// One `name = value` option of a WITH clause.
#[derive(Clone, Debug, PartialEq)]
pub struct Property {
    /// The name.
    pub name: Identifier,
    /// The value.
    pub value: PropertyValue,
}

/// The value of an option in a WITH clause.
#[derive(Clone, Debug, PartialEq)]
pub enum PropertyValue {
    /// A literal, such as a string, number or boolean.
    Constant(Constant),
    /// An unquoted word, in lower case.
    Word(Identifier),
    /// `{'k': v, ...}`: a map; may be empty.
    Map(Vec<(Constant, Constant)>),
}

/// A CREATE KEYSPACE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateKeyspace {
    /// The name.
    pub name: Identifier,
    /// Whether IF NOT EXISTS is given.
    pub if_not_exists: bool,
    /// Options of the WITH clause.
    pub properties: Vec<Property>,
}

/// An ALTER KEYSPACE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterKeyspace {
    /// The name.
    pub name: Identifier,
    /// Whether IF EXISTS is given.
    pub if_exists: bool,
    /// Options of the WITH clause.
    pub properties: Vec<Property>,
}

/// A DROP KEYSPACE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct DropKeyspace {
    /// The name.
    pub name: Identifier,
    /// Whether IF EXISTS is given.
    pub if_exists: bool,
}

/// A DROP statement for a table, type, index or materialized view.
#[derive(Clone, Debug, PartialEq)]
pub struct DropObject {
    /// The name.
    pub name: QualifiedName,
    /// Whether IF EXISTS is given.
    pub if_exists: bool,
}

/// A CREATE TABLE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTable {
    /// The name.
    pub name: QualifiedName,
    /// Whether IF NOT EXISTS is given.
    pub if_not_exists: bool,
    /// The columns, in order.
    pub columns: Vec<ColumnDefinition>,
    /// All PRIMARY KEY clauses in order, including those next to a column. A valid table has exactly one, which the
    /// parser does not check.
    pub primary_keys: Vec<PrimaryKey>,
    /// Options of the WITH clause, except COMPACT STORAGE and CLUSTERING ORDER BY. `ID = '...'` is the property `id`.
    pub properties: Vec<Property>,
    /// Whether WITH COMPACT STORAGE is given.
    pub compact_storage: bool,
    /// The columns of WITH CLUSTERING ORDER BY.
    pub clustering_order: Vec<ClusteringOrder>,
}

/// A CREATE TABLE ... LIKE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct CopyTable {
    /// The name of the new table.
    pub name: QualifiedName,
    /// Whether IF NOT EXISTS is given.
    pub if_not_exists: bool,
    /// The table after LIKE.
    pub source: QualifiedName,
    /// Options of the WITH clause, except INDEXES.
    pub properties: Vec<Property>,
    /// Whether WITH INDEXES is given.
    pub with_indexes: bool,
}

/// The definition of a column.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnDefinition {
    /// The name.
    pub name: Identifier,
    /// The type.
    pub type_name: TypeName,
    /// Whether it is a static column.
    pub is_static: bool,
    /// The mask of MASKED WITH, for dynamic data masking.
    pub mask: Option<ColumnMask>,
    /// The constraints of CHECK. A NOT NULL after the type is the first of them.
    pub constraints: Vec<Constraint>,
}

/// One condition of a column's CHECK clause.
#[derive(Clone, Debug, PartialEq)]
pub enum Constraint {
    /// `NOT NULL`.
    NotNull,
    /// `c > 5`.
    Comparison {
        /// The column.
        column: Identifier,
        /// The operator.
        operator: Operator,
        /// The right-hand side.
        value: Constant,
    },
    /// `JSON`, `JSON()` or `LENGTH() < 5`.
    Function {
        /// The function.
        name: Identifier,
        /// The column, in the spelling `LENGTH(c)`.
        column: Option<Identifier>,
        /// The constants in the parentheses.
        arguments: Vec<Constant>,
        /// The operator and its right-hand side.
        bound: Option<(Operator, Constant)>,
    },
}

/// Dynamic data masking: what users without the UNMASK permission see in place of the column's values.
#[derive(Clone, Debug, PartialEq)]
pub enum ColumnMask {
    /// MASKED WITH DEFAULT: a fixed value of the column's type.
    Default,
    /// MASKED WITH f(...): the result of a function.
    Function {
        /// The function.
        name: QualifiedName,
        /// The function's arguments; the column's value is passed before them.
        arguments: Vec<Term>,
    },
}

/// A PRIMARY KEY clause.
#[derive(Clone, Debug, PartialEq)]
pub struct PrimaryKey {
    /// The columns of the partition key.
    pub partition_key: Vec<Identifier>,
    /// The clustering columns, in order.
    pub clustering: Vec<Identifier>,
    /// Line and column of the word PRIMARY.
    pub position: Position,
}

/// One column of CLUSTERING ORDER BY.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusteringOrder {
    /// The column.
    pub column: Identifier,
    /// `true` for DESC, `false` for ASC.
    pub descending: bool,
}

/// An ALTER TABLE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterTable {
    /// The name.
    pub name: QualifiedName,
    /// Whether IF EXISTS is given.
    pub if_exists: bool,
    /// The change to make.
    pub change: TableChange,
}

/// The changes that ALTER TABLE can make.
#[derive(Clone, Debug, PartialEq)]
pub enum TableChange {
    /// ADD: adds columns.
    Add {
        /// Whether IF NOT EXISTS is given.
        if_not_exists: bool,
        /// The new columns.
        columns: Vec<ColumnDefinition>,
    },
    /// DROP: drops columns.
    Drop {
        /// Whether IF EXISTS is given.
        if_exists: bool,
        /// The columns.
        columns: Vec<Identifier>,
        /// USING TIMESTAMP in microseconds since 1970: an integer literal.
        timestamp: Option<Term>,
    },
    /// RENAME: renames columns.
    Rename {
        /// Whether IF EXISTS is given.
        if_exists: bool,
        /// The old and new name of each column.
        names: Vec<(Identifier, Identifier)>,
    },
    /// ALTER column TYPE: changes the type of a column.
    AlterType {
        /// Whether IF EXISTS is given.
        if_exists: bool,
        /// The column.
        column: Identifier,
        /// The new type.
        type_name: TypeName,
    },
    /// ALTER column MASKED WITH or DROP MASKED: changes or removes a column's mask.
    AlterMask {
        /// Whether IF EXISTS is given.
        if_exists: bool,
        /// The column.
        column: Identifier,
        /// The new mask; `None` removes it.
        mask: Option<ColumnMask>,
    },
    /// ALTER column CHECK or DROP CHECK: replaces or removes a column's constraints.
    AlterConstraints {
        /// Whether IF EXISTS is given.
        if_exists: bool,
        /// The column.
        column: Identifier,
        /// The new constraints; empty for DROP CHECK.
        constraints: Vec<Constraint>,
    },
    /// DROP COMPACT STORAGE.
    DropCompactStorage,
    /// WITH: changes table options.
    Properties(Vec<Property>),
}
