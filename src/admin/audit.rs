//! `starling admin audit verify`: whether the audit log is as it was written.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use starling_node::server::audit_log::verify_copy;

use super::Endpoint;

#[derive(Subcommand)]
pub enum AuditCommand {
    /// Check that no line of the audit log was changed or cut out.
    Verify {
        /// Check the files in this directory, such as a copy, instead of the node's log. Whether lines are missing at
        /// the end is then not known.
        #[arg(long, value_name = "DIR")]
        folder: Option<PathBuf>,
    },
}

pub fn run(node: &Endpoint, command: &AuditCommand) -> Result<()> {
    let AuditCommand::Verify { folder } = command;
    let (first, last, hash) = match folder {
        Some(folder) => {
            let checked = verify_copy(folder).with_context(|| folder.display().to_string())?;
            let checked = checked.map_err(|broken| anyhow::anyhow!("{}: {broken}", folder.display()))?;
            let checked = checked.with_context(|| format!("{} has no audit log", folder.display()))?;
            (checked.first, checked.last.number, checked.last.hash.to_string())
        }
        None => {
            let checked = node.get("/v1/audit/verify")?;
            let (first, last) = (checked["first"].as_u64(), checked["last"]["number"].as_u64());
            let (Some(first), Some(last), Some(hash)) = (first, last, checked["last"]["hash"].as_str()) else {
                bail!("the node answered {checked}");
            };
            (first, last, hash.to_owned())
        }
    };
    say!("Lines {first} to {last} are as they were written. The last one has the hash {hash}.");
    Ok(())
}
