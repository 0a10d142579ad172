//! `starling migrate`: copies schema, roles and data from one cluster to another over CQL. docs/manual/migration.md describes it.
//!
//! The [`plan`] and the [`roles`] are read, checked by the target and printed before anything is changed. The [`copy`] keeps each cell's write time, so
//! it never overwrites what the application has written to the target since. [`verify`] compares both clusters.

mod arguments;
mod cells;
mod copy;
mod counters;
mod described;
mod equality;
mod layout;
mod lists;
mod masks;
mod objects;
mod obstacles;
mod plan;
mod ranges;
mod roles;
mod verify;
mod wire;
mod writer;

pub use arguments::MigrateCommand;
use plan::Plan;
use starling_driver::{DriverError, Session};

use crate::copy::pace::Attempts;
use crate::output;

/// The two clusters.
#[derive(Clone)]
struct Clusters {
    source: Session,
    target: Session,
}

/// Runs the migration and returns the exit code: 0 if it is complete or `--verify` finds no difference, 1 if the target has
/// refused rows, `--verify` finds differences or `--dry-run` finds an obstacle, 2 after any other failure.
pub fn migrate(command: &MigrateCommand) -> i32 {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(|error| error.to_string());
    match runtime.and_then(|runtime| runtime.block_on(run(command))) {
        Ok(_) if output::has_failed() => 2,
        Ok(is_equal) => i32::from(!is_equal),
        Err(reason) => {
            eprintln!("starling migrate: {}", printable(&reason));
            2
        }
    }
}

/// Returns false for the exit code 1.
async fn run(command: &MigrateCommand) -> Result<bool, String> {
    let clusters = Clusters { source: command.connect_to_source().await?, target: command.connect_to_target().await? };
    let hosts = |session: &Session| session.cluster().members().iter().map(|member| member.host_id).collect::<Vec<_>>();
    if hosts(&clusters.source).iter().any(|host| hosts(&clusters.target).contains(host)) {
        return Err("--from and --to are nodes of the same cluster".to_owned());
    }
    let mut plan = Plan::read(&clusters.source, command).await?;
    if command.verify {
        plan.require_all_tables("compared")?;
        return verify::run(&clusters, &plan.tables, command.parallel.into()).await;
    }
    if !command.no_roles {
        roles::read(&clusters.source, &mut plan).await?;
    }
    let checked = plan.check(&clusters, command).await;
    checked.map_err(|error| format!("cannot check the migration: {error}"))?;
    let is_unhindered = plan.print();
    if command.dry_run {
        return Ok(is_unhindered);
    }
    plan.require_all_tables("copied")?;
    if !is_unhindered {
        return Err("nothing was changed, for the reasons above".to_owned());
    }
    objects::create(&clusters.target, &plan.missing()).await?;
    let has_roles = plan.objects.iter().any(|object| object.id.0 == objects::Kind::Role);
    say!("The schema{} in place.", if has_roles { " and the roles are" } else { " is" });
    Ok(command.schema_only || copy::run(&clusters, &plan.tables, command).await?)
}

/// Repeats a request after failures that may pass, with growing pauses.
async fn persevere<T, F: Future<Output = Result<T, DriverError>>>(attempt: impl Fn() -> F) -> Result<T, DriverError> {
    let mut attempts = Attempts::new(Some(10));
    loop {
        let result = attempt().await;
        match result.as_ref().err().and_then(|error| attempts.pause_after(error)) {
            Some(pause) => tokio::time::sleep(pause).await,
            None => return result,
        }
    }
}

/// Names and keys are users' text, which must not be able to control the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(|letter: char| letter.is_control() && letter != '\n', "?")
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
