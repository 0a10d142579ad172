//! Statements about service levels. They stand beside [`Statement`](super::Statement), because that released enum cannot grow.

use super::Constant;

/// The options of a WITH clause by name. `None` is NULL, which resets the option.
pub type LevelOptions = Vec<(String, Option<Constant>)>;

#[derive(Clone, Debug, PartialEq)]
pub enum LevelStatement {
    Change(LevelChange),
    List(LevelList),
}

#[derive(Clone, Debug, PartialEq)]
pub enum LevelChange {
    Create { name: String, if_not_exists: bool, options: LevelOptions },
    Alter { name: String, options: LevelOptions },
    Drop { name: String, if_exists: bool },
    Attach { name: String, role: String },
    Detach { role: String },
}

#[derive(Clone, Debug, PartialEq)]
pub enum LevelList {
    /// The level with this name, or all levels.
    Levels(Option<String>),
    /// The level that is attached to this role, or to each role.
    Attached(Option<String>),
    /// The options that hold for this role, with those of the roles that were granted to it.
    Effective(String),
}
