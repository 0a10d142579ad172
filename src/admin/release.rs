//! Tells the Helm chart's scale-down job whether a change removes pods.
//!
//! The job also runs before rollbacks and Argo CD syncs, because the chart cannot see the current number of pods when it is rendered
//! for them. A first installation, or the rollback of a broken cluster, must succeed although no node answers. So the job first
//! reads the number from the installed release's ConfigMap.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};

/// Names the directory where the ConfigMap is mounted. Not a flag, which the image of an older release would refuse.
const DIRECTORY_VARIABLE: &str = "STARLING_RELEASE_DIR";

/// Whether it is known that a change to this number of replicas removes no pod.
pub fn keeps_all_pods(replicas: u32) -> Result<bool> {
    let Some(directory) = std::env::var_os(DIRECTORY_VARIABLE) else { return Ok(false) };
    let directory = Path::new(&directory);
    let installed = installed_replicas(directory).with_context(|| format!("reading {}", directory.display()))?;
    Ok(installed.is_some_and(|installed| installed <= replicas))
}

/// 0 before the first installation; `None` if an older chart did not record the number.
fn installed_replicas(directory: &Path) -> Result<Option<u32>> {
    match std::fs::read_to_string(directory.join("replicas")) {
        Ok(text) => Ok(Some(text.trim().parse().context("replicas")?)),
        Err(error) if error.kind() == ErrorKind::NotFound && directory.is_dir() => {
            Ok((!directory.join("starling.yaml").try_exists()?).then_some(0))
        }
        Err(error) => Err(error.into()),
    }
}
