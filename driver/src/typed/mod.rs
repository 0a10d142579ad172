//! Statements with Rust types for their values and rows.

mod conditional;
mod from_row;
mod from_value;
mod interop;
mod query;
mod row_stream;
mod to_value;
mod transaction;
mod values;

pub use conditional::Conditional;
pub use from_row::{Cells, FromRow};
pub use from_value::FromValue;
pub(crate) use from_value::convert;
#[cfg(feature = "serde_json")]
pub use interop::json::Json;
pub use query::{Query, Statement};
pub use row_stream::RowStream;
pub use to_value::{MaybeUnset, ToValue};
pub use transaction::TransactionOutcome;
pub use values::Values;

/// Functions for the code that the derive macros generate. They can change in any release.
#[doc(hidden)]
pub mod derived {
    pub use super::from_row::position_by_name;
    pub use super::from_value::{accepts_field, field, field_or_default};
    pub use super::values::by_name;
}

/// Calls a macro for the tuples of 1 to 16 elements, with the type and the index of each element.
macro_rules! for_tuples {
    ($implement:ident) => {
        $crate::typed::for_tuples!($implement; []; A 0, B 1, C 2, D 3, E 4, F 5, G 6, H 7, I 8, J 9, K 10, L 11, M 12, N 13,
            O 14, P 15,);
    };
    ($implement:ident; [$($done:tt)*];) => {};
    ($implement:ident; [$($done:tt)*]; $element:ident $index:tt, $($rest:tt)*) => {
        $implement!($($done)* $element $index,);
        $crate::typed::for_tuples!($implement; [$($done)* $element $index,]; $($rest)*);
    };
}
use for_tuples;
