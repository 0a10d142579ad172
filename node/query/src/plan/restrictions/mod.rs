//! Restrictions: translates a WHERE clause into partitions, clustering slices and filters.

pub(crate) mod clustering;
pub(crate) mod filter;
pub(crate) mod indexes;
pub(crate) mod locate;
pub(crate) mod operand;
pub(crate) mod pattern;
pub(crate) mod predicate;
pub(crate) mod relation;
pub(crate) mod restriction;
pub(crate) mod slices;
