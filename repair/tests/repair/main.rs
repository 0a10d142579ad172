//! Tests of reconciliation, repair sessions and the pace of hint delivery.

#[path = "../../../storage/tests/storage/common/mod.rs"]
mod common;
mod delivery;
mod reconcile;
mod sync;
