//! What is in `deploy`. The chart runs on the real control plane of Kubernetes: etcd, API server, controllers and scheduler run as
//! processes. In place of the kubelets, `machines` runs each pod as a process in a network namespace of its own.

mod admission;
mod api;
mod balancer;
mod compose;
mod control_plane;
mod machines;
mod manifests;
mod network;
mod pod;
mod rehearsal;
mod values;

use std::path::PathBuf;
use std::process::Command;

fn root() -> PathBuf {
    std::env::var_os("CARGO_MANIFEST_DIR").unwrap().into()
}

fn chart() -> String {
    root().join("deploy/kubernetes/starling").display().to_string()
}

/// The current time plus an offset such as `1 hour`, as Kubernetes writes times.
fn now(offset: &str) -> String {
    let output = Command::new("date").args(["-u", "-d", offset, "+%FT%TZ"]).output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
