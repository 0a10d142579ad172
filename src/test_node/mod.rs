//! `starling test-node`: a throw-away node for the tests of an application.

mod directory;

use anyhow::Result;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use starling_node::settings::{CommitlogSync, Duration, Settings, Size};

use crate::parent::Parent;
use directory::Directory;

/// Machines that run tests are often overloaded, and a test should not fail for that.
const REQUEST_TIMEOUT: Duration = Duration { ms: 10_000 };

/// Arguments of `starling test-node`.
#[derive(Args)]
pub struct TestNodeArguments {
    /// The node's datacenter. Give the name that your application's driver has as its local datacenter.
    #[arg(long, value_name = "NAME", default_value_t = Settings::default().datacenter, value_parser = NonEmptyStringValueParser::new())]
    dc: String,
}

/// Runs the node until a signal comes or the parent has ended.
pub fn run(arguments: TestNodeArguments) -> Result<()> {
    let parent = Parent::of_this_process();
    let directory = Directory::create()?;
    // The environment is not read: its seeds or its backup location would belong to a real cluster.
    let settings = Settings {
        cluster_name: "Starling test node".into(),
        datacenter: arguments.dc,
        data_file_directories: vec![directory.path().to_owned()],
        storage_port: 0,
        native_transport_port: 0,
        admin_port: 0,
        commitlog_sync: CommitlogSync::Periodic,
        auto_snapshot: false,
        // On a small volume, the ballast file has four times this size.
        memtable_size: Size { bytes: 32 << 20 },
        read_request_timeout: REQUEST_TIMEOUT,
        write_request_timeout: REQUEST_TIMEOUT,
        ..Settings::default()
    };
    starling_node::server::run_test_node(settings, parent.ended())
}
