//! `starling test-node`, its fixture for Rust, and nodes on free ports. The fixtures for other languages are tested in `applications`.

mod free_ports;
mod lifetime;
mod schemas;

use starling_driver::{ConsistencyLevel, QueryOptions, Session};
use tokio::runtime::Runtime;

use crate::operators::Client;

/// A client that uses the consistency level ALL.
fn connect(address: &str) -> Client {
    let runtime = Runtime::new().unwrap();
    let defaults = QueryOptions::default().consistency(ConsistencyLevel::All).timeout_ms(120_000);
    Client { session: runtime.block_on(Session::builder([address]).defaults(defaults).connect()).unwrap(), runtime }
}
