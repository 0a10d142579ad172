//! Tests of reconciliation, repair sessions and the pace of hint delivery and streaming.

#[path = "../../../storage/tests/storage/common/mod.rs"]
mod common;
mod delivery;
mod former_names;
mod reconcile;
mod sync;
