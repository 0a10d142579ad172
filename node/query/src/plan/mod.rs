//! Query planning: translates statements with their bound values into mutations and read commands, and the replicas'
//! answers into result rows. Pure.
//!
//! [`prepare`] resolves a statement's names and types against a [`starling_catalog::schema::Schema`] once. [`Prepared::bind`]
//! inserts the values and returns an [`Operation`]. [`ReadProgress`] runs a read: it returns the commands to execute
//! and builds the page.

mod changes;
mod elements;
mod errors;
mod explain;
mod expressions;
mod footprint;
mod key_text;
mod keys;
mod materialized_view;
mod modification;
mod names;
mod operation;
mod prepared;
mod restrictions;
mod selection;
#[doc(hidden)]
pub mod transaction;
mod values;
mod variables;

pub(crate) use elements::virtual_table_cells;
pub use explain::{counted, path_text};
pub use expressions::timeuuid;
#[doc(hidden)]
pub use footprint::Footprint;
pub use key_text::{partition_key_of, partition_key_text};
pub(crate) use materialized_view::check_views;
pub use materialized_view::{NewEntries, RowFetch, Standing, StoredEntry, ViewPlan, scan_command};
pub use modification::conditional::{ConditionalWrite, Verdict};
#[doc(hidden)]
pub use modification::conflicts::{for_each_conflict, lift, read_of_written};
pub use modification::pending::PendingWrite;
pub use names::TableInfo;
pub use operation::{Operation, TableMutation, WriteOperation};
#[doc(hidden)]
pub use prepared::bind_transactional_batch;
pub use prepared::{EXPLAIN_COLUMN, Prepared, bind_batch, prepare};
pub use selection::clause::ResultColumn;
pub(crate) use selection::column_mask::PlannerMasks;
pub use selection::page::{EncodedPage, Page};
pub use selection::paging::PagingState;
pub use selection::progress::ReadProgress;
pub use selection::read::{ReadOperation, ResultMetadata};
pub use values::{BindContext, BoundValue, BoundValues};
pub use variables::Variable;
