//! `starling admin rebalance` and `set-weight`: shows a plan, and carries it out.

use std::io::{IsTerminal, Write};

use anyhow::{Result, bail};
use clap::Args;
use serde_json::Value;

use super::text::{Column, print_table, size};
use super::{Endpoint, Format, FormatArgument, members, plain, show};

const COLUMNS: [Column; 9] = [
    Column::text("Address", "address"),
    Column::text("Datacenter", "datacenter"),
    Column::text("Rack", "rack"),
    Column::number("Weight", "weight"),
    Column::size("Stored", "bytes_before"),
    Column::number("% of share", "percent_of_share_before"),
    Column::size("Afterwards", "bytes_after"),
    Column::number("% of share", "percent_of_share_after"),
    Column::size("Receives", "incoming_bytes"),
];

#[derive(Args)]
pub struct PlanOptions {
    /// Show the plan, and change nothing.
    #[arg(long, conflicts_with_all = ["yes", "no_wait"])]
    dry_run: bool,
    /// Carry out the plan without asking.
    #[arg(short, long)]
    yes: bool,
    /// Return as soon as the ranges have begun to move.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    format: FormatArgument,
}

#[derive(Args)]
pub struct RebalanceArguments {
    /// Give the nodes back the tokens and weights that they had before the running rebalance.
    #[arg(long, conflicts_with_all = ["dry_run", "yes", "no_wait"])]
    abort: bool,
    #[command(flatten)]
    options: PlanOptions,
}

#[derive(Args)]
pub struct WeightArguments {
    /// The node's host ID, address or node_name. Separate several nodes by commas.
    #[arg(value_name = "HOST_ID_OR_IP")]
    members: String,
    /// The new weight. A node stores data in proportion to its weight, which is its num_tokens at first.
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_024))]
    weight: u32,
    #[command(flatten)]
    options: PlanOptions,
}

pub fn rebalance(node: &Endpoint, arguments: &RebalanceArguments) -> Result<()> {
    if !arguments.abort {
        return run(node, "", &arguments.options);
    }
    let done = node.post("/v1/rebalance/abort")?;
    say!("The nodes have their former tokens and weights. {} ranges are moving back.", done["ranges_moving"]);
    Ok(())
}

pub fn set_weight(node: &Endpoint, WeightArguments { members, weight, options }: &WeightArguments) -> Result<()> {
    let with_weight = |member: &str| Ok(format!("{}:{weight}", members::host_id_of(node, member.trim())?));
    run(node, &members.split(',').map(with_weight).collect::<Result<Vec<String>>>()?.join(","), options)
}

fn run(node: &Endpoint, weights: &str, options: &PlanOptions) -> Result<()> {
    let plan = node.get(&format!("/v1/rebalance/plan?weights={weights}"))?;
    show(&plan, options.format.format, print)?;
    let Some(id) = plan["plan"].as_str().filter(|_| !options.dry_run) else { return Ok(()) };
    if !options.yes {
        confirm()?;
    }
    let begun = node.post(&format!("/v1/rebalance?plan={id}"))?;
    if options.no_wait {
        eprintln!("Operation {} has begun.", plain(&begun["operation"]));
        return Ok(());
    }
    let position = members::follow(node, &begun)?;
    if options.format.format == Format::Table {
        say!("The rebalance is done. The log is at {position}.");
    }
    Ok(())
}

fn print(plan: &Value) {
    print_table(&COLUMNS, plan["nodes"].as_array().map_or(&[][..], Vec::as_slice));
    match plan["plan"].is_string() {
        true if plan["changes_tokens"] == false => {
            say!("\nThis plan moves nothing. With as many racks as replicas, weights count only within a rack.");
        }
        true => say!("\nThis plan moves about {}.", size(&plan["moved_bytes"])),
        false => say!("\nThe ring is as even as it can be made. Nothing has to move."),
    }
}

fn confirm() -> Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!("nothing was changed: pass --yes to carry out the plan, or --dry-run to only show it");
    }
    write!(std::io::stderr(), "Carry out this plan? [y/N] ")?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    if !["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        bail!("nothing was changed");
    }
    Ok(())
}
