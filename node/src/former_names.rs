//! Names from earlier releases, kept so that programs still compile.

use crate::server::native::budget::Budget;

#[doc(hidden)]
impl Budget {
    pub fn under_way_limit_bytes(&self) -> usize {
        self.in_flight_limit_bytes()
    }

    pub fn under_way_bytes(&self) -> usize {
        self.in_flight_bytes()
    }
}
