//! The hidden subcommand that runs one node of the demo. Unlike `starling node`, it takes no settings from the environment.

use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use rustix::process::{Signal, getpid, kill_process};
use starling_node::settings::{Authenticator, Settings};
use tokio::runtime::Builder;

use crate::parent::Parent;

/// Arguments of `starling demo-node`.
#[derive(Args)]
pub struct DemoNodeArguments {
    address: IpAddr,
    seed: IpAddr,
    data_dir: PathBuf,
    /// With this file, clients must log in.
    superuser_password_file: Option<PathBuf>,
}

/// Runs the node until it is stopped, or the demo has ended.
pub fn run(arguments: DemoNodeArguments) -> Result<()> {
    end_with_parent()?;
    let mut settings = Settings {
        cluster_name: "Starling demo".into(),
        listen_address: arguments.address,
        rpc_address: arguments.address,
        seeds: vec![arguments.seed],
        data_file_directories: vec![arguments.data_dir],
        ..Settings::default()
    };
    if let Some(file) = arguments.superuser_password_file {
        settings.authenticator = Some(Authenticator::Password);
        settings.auth_superuser_password_file = Some(file);
    }
    starling_node::server::run_node(settings)
}

/// If the demo is killed, the node ends at once, so that its ports are free for the next demo. Its acknowledged writes are
/// already on disk.
fn end_with_parent() -> Result<()> {
    let (parent, runtime) = (Parent::of_this_process(), Builder::new_current_thread().enable_time().build()?);
    std::thread::Builder::new().name("parent".into()).spawn(move || {
        runtime.block_on(parent.ended());
        kill_process(getpid(), Signal::KILL)
    })?;
    Ok(())
}
