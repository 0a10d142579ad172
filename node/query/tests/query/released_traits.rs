//! Released types keep their auto traits. `make semver` checks all types; this test notices the likeliest loss earlier.

use std::panic::{RefUnwindSafe, UnwindSafe};

use starling_query::plan::{Operation, Prepared};

/// It is the compiler that checks: a trait object or a `Cell` in a plan stops this test from building.
#[test]
fn plans_are_unwind_safe() {
    fn require<T: UnwindSafe + RefUnwindSafe>() {}
    require::<Prepared>();
    require::<Operation>();
}
