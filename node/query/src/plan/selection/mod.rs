//! SELECT statements: the select clause, grouping, paging, and the rows of the result.

pub(crate) mod cell_metadata;
pub(crate) mod clause;
pub(crate) mod column_mask;
pub(crate) mod dropped_columns;
pub(crate) mod element_selector;
pub(crate) mod grouping;
pub(crate) mod nearest;
pub(crate) mod needed_cells;
pub(crate) mod output;
pub(crate) mod page;
pub(crate) mod paging;
pub(crate) mod progress;
pub(crate) mod projection;
pub(crate) mod ranking;
pub(crate) mod read;
pub(crate) mod relevance;
pub(crate) mod row;
pub(crate) mod search;
pub(crate) mod select;
pub(crate) mod selector;
pub(crate) mod selector_type;
pub(crate) mod targets;
pub(crate) mod title;
