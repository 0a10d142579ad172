//! Tests of reconciliation, repair sessions and the pace of hint delivery and streaming.

#[path = "../../../storage/tests/storage/common/mod.rs"]
mod common;
mod delivery;
mod reconcile;
mod streaming_share;
mod sync;
