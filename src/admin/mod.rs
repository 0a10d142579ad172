//! `starling admin`: asks a node's admin side and prints what it says.
#![allow(clippy::print_stdout, reason = "the command's output")]

mod audit;
mod cidr_groups;
mod encryption;
mod endpoint;
mod hints;
mod http;
mod indexes;
mod log;
mod members;
mod operations;
mod release;
mod repair;
mod restore;
mod ring;
mod size;
mod snapshots;
mod status;
mod transfers;

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use starling_shell::LoginArgs;
use uuid::Uuid;

use endpoint::Endpoint;

/// Arguments of `starling admin`.
#[derive(Args)]
pub struct AdminArguments {
    /// Address or name of the node's admin side.
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    host: String,
    /// Port of the node's admin side.
    #[arg(long, value_name = "PORT", default_value_t = 9180)]
    port: u16,
    /// The member that the command is for: its host ID, address or `node_name`. The node at `--host`, which may be a load
    /// balancer, passes the requests on.
    #[arg(long, value_name = "HOST_ID_OR_IP")]
    node: Option<String>,
    /// How to log in from another machine.
    #[command(flatten)]
    login: LoginArgs,
    #[command(subcommand)]
    command: AdminCommand,
}

#[derive(Subcommand)]
enum AdminCommand {
    /// Members with their state, tokens and share of the ring.
    Status {
        /// How to print it.
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Whether this node serves clients. If not, it says why, and the command fails.
    #[command(alias = "statusbinary")]
    Ready,
    /// Keep all data of the cluster as it is now, on each node's own disk, under a name.
    Snapshot(snapshots::SnapshotArguments),
    /// The snapshots that are kept.
    #[command(alias = "listsnapshots")]
    Snapshots {
        /// How to print it.
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Delete a snapshot on all nodes.
    #[command(alias = "clearsnapshot")]
    DropSnapshot(snapshots::DropArguments),
    /// Restore a snapshot, or some of its tables, into this cluster. The tables must not exist yet. Running the same command
    /// again resumes an interrupted restore.
    Restore(restore::RestoreArguments),
    /// Verify every file of a snapshot or backup, and that a restore would accept it. Nothing is restored.
    VerifySnapshot(restore::SourceArguments),
    /// The members' tokens, in the order of the ring.
    Ring {
        /// How to print it.
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Data that is being copied to this node, because it joins or has become a replica of more.
    #[command(alias = "netstats")]
    Transfers {
        /// How to print it.
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// How far this node has built each secondary index, and the index's size.
    Indexes {
        /// How to print it.
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Have this node take no more clients and finish their requests, before it is stopped. It remains a replica, and takes
    /// clients when it is started again.
    Drain,
    /// What this node keeps for replicas that missed it, and for whom.
    #[command(alias = "listpendinghints")]
    Hints {
        /// How to print it.
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Have this node answer reads although it may lack writes that it had acknowledged before a power failure: when a
    /// replica that it would have to ask is gone for good. What only that replica had is lost.
    AcceptLoss,
    /// Compare this node's replicas with all others now, and have both take what they lack. This happens by itself all the
    /// time; `status` shows when replicas were equal last.
    Repair(repair::RepairArguments),
    /// The log of who logged in, changed the schema or roles, or was refused.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// With which keys this node's files are encrypted, and so which keys are still needed.
    Encryption {
        /// How to print it.
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Named groups of address ranges, for `ACCESS FROM CIDRS`.
    #[command(alias = "listcidrgroups")]
    CidrGroups {
        /// How to print it.
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Give a group of address ranges these ones.
    #[command(alias = "updatecidrgroup")]
    SetCidrGroup {
        /// Name of the group.
        name: String,
        /// Ranges such as 10.0.0.0/8.
        #[arg(required = true)]
        ranges: Vec<String>,
    },
    /// Drop a group of address ranges.
    #[command(alias = "dropcidrgroup")]
    DropCidrGroup {
        /// Name of the group.
        name: String,
    },
    /// The log of membership and schema: who decides, how far each node is, the last entries.
    Log(LogArguments),
    /// Take a member out of the cluster, dead or alive. A live one hands its data over first; what a dead one had is restored
    /// from the other replicas.
    #[command(alias = "removenode")]
    Remove {
        /// Host ID or address of the member, as `starling admin status` shows it, or its `node_name`.
        #[arg(value_name = "HOST_ID_OR_IP")]
        member: String,
        #[command(flatten)]
        options: members::LeaveOptions,
    },
    /// Take this node out of the cluster: it hands its data over to the others, and ends.
    Decommission {
        #[command(flatten)]
        options: members::LeaveOptions,
    },
    /// Before a Kubernetes StatefulSet gets fewer pods: take the members out that run in those that go.
    ScaleDown {
        /// Name of the StatefulSet.
        #[arg(value_name = "STATEFULSET")]
        stateful_set: String,
        /// Number of pods that stay.
        replicas: u32,
        #[command(flatten)]
        options: members::LeaveOptions,
    },
    /// The state of a long operation, such as a repair, a restore or a removal. Any member can be asked.
    Operation(operations::OperationArguments),
    /// For scripts written for nodetool. Nodes stream and delete ranges by themselves; this waits until that is done.
    #[command(hide = true, alias = "rebuild")]
    Cleanup {
        /// Keyspace, tables or datacentre.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        ignored: Vec<String>,
    },
}

impl AdminCommand {
    /// Whether the command would do harm on another node than the operator means.
    fn is_for_one_node(&self) -> bool {
        matches!(
            self,
            AdminCommand::Drain
                | AdminCommand::AcceptLoss
                | AdminCommand::Decommission { .. }
                | AdminCommand::Log(LogArguments { command: Some(LogCommand::Recover), .. })
        )
    }
}

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
struct LogArguments {
    #[command(subcommand)]
    command: Option<LogCommand>,
    /// How to print it.
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    /// How many of the last entries to print; a node keeps a few hundred.
    #[arg(long, value_name = "N", default_value_t = 20)]
    entries: usize,
}

#[derive(Subcommand)]
enum LogCommand {
    /// Go on after most of the nodes that decide are lost for good, from this node. Members that it cannot reach are
    /// given up and refused until they are readmitted; changes that it has not learnt of are lost.
    Recover,
    /// Let a member back in that was given up by `recover`.
    Readmit {
        /// The member, as `starling admin log` shows it.
        host_id: Uuid,
    },
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Format {
    Table,
    Json,
}

/// Runs the command.
pub fn run(arguments: &AdminArguments) -> Result<()> {
    if let AdminCommand::ScaleDown { replicas, .. } = &arguments.command
        && release::keeps_all_pods(*replicas)?
    {
        println!("No member has to leave: the installed release has at most {replicas} pods.");
        return Ok(());
    }
    let node = &Endpoint::new(&arguments.host, arguments.port, &arguments.login)?;
    if let Some(member) = &arguments.node {
        node.choose_node(members::host_id_of(node, member)?);
    }
    if arguments.command.is_for_one_node() {
        node.require_one_node()?;
    }
    carry_out(node, &arguments.command)
}

fn carry_out(node: &Endpoint, command: &AdminCommand) -> Result<()> {
    match command {
        AdminCommand::Status { format } => show(&node.get("/v1/status")?, *format, status::print)?,
        AdminCommand::Ready => {
            if let Some(why) = node.get("/readyz")?["writes_refused"].as_str() {
                anyhow::bail!("This node serves reads, TRUNCATE and DROP, but refuses writes: {why}");
            }
            println!("This node serves clients.");
        }
        AdminCommand::Snapshot(arguments) => snapshots::take(node, arguments)?,
        AdminCommand::Snapshots { format } => show(&node.get("/v1/snapshots")?, *format, snapshots::print)?,
        AdminCommand::DropSnapshot(arguments) => snapshots::drop(node, arguments)?,
        AdminCommand::Restore(arguments) => restore::run(node, arguments)?,
        AdminCommand::VerifySnapshot(arguments) => restore::verify(node, arguments)?,
        AdminCommand::Ring { format } => show(&node.get("/v1/ring")?, *format, ring::print)?,
        AdminCommand::Transfers { format } => show(&node.get("/v1/transfers")?, *format, transfers::print)?,
        AdminCommand::Drain => {
            node.post("/v1/drain")?;
            println!("This node takes no more clients. It can be stopped.");
        }
        AdminCommand::Encryption { format } => show(&node.get("/v1/encryption")?, *format, encryption::print)?,
        AdminCommand::Indexes { format } => show(&node.get("/v1/indexes")?, *format, indexes::print)?,
        AdminCommand::Hints { format } => show(&node.get("/v1/hints")?, *format, hints::print)?,
        AdminCommand::Log(LogArguments { command: None, format, entries }) => {
            show(&node.get(&format!("/v1/log?entries={entries}"))?, *format, log::print)?;
        }
        AdminCommand::Log(LogArguments { command: Some(LogCommand::Recover), .. }) => {
            let done = node.post("/v1/log/recover")?;
            println!("The log goes on at {} in generation {}.", plain(&done["position"]), done["generation"]);
            for host in done["lost"].as_array().into_iter().flatten() {
                println!("Given up: {}", plain(host));
            }
        }
        AdminCommand::Log(LogArguments { command: Some(LogCommand::Readmit { host_id }), .. }) => {
            let done = node.post(&format!("/v1/log/readmit?host_id={host_id}"))?;
            println!("{host_id} may come back (entry {}): start it.", plain(&done["position"]));
        }
        AdminCommand::CidrGroups { format } => show(&node.get("/v1/cidr_groups")?, *format, cidr_groups::print)?,
        AdminCommand::SetCidrGroup { name, ranges } => cidr_groups::set(node, name, ranges)?,
        AdminCommand::DropCidrGroup { name } => cidr_groups::set(node, name, &[])?,
        AdminCommand::Audit(command) => audit::run(node, command)?,
        AdminCommand::Repair(arguments) => repair::run(node, arguments)?,
        AdminCommand::AcceptLoss => {
            node.post("/v1/level/accept_loss")?;
            println!("This node answers reads again.");
        }
        AdminCommand::Remove { member, options } => {
            members::remove(node, Some(members::host_id_of(node, member)?), options)?;
        }
        AdminCommand::Operation(arguments) => operations::run(node, arguments)?,
        AdminCommand::Cleanup { .. } => members::clean_up(node)?,
        AdminCommand::Decommission { options } => members::remove(node, None, options)?,
        AdminCommand::ScaleDown { stateful_set, replicas, options } => {
            members::scale_down(node, stateful_set, *replicas, options)?;
        }
    }
    Ok(())
}

fn show(answer: &Value, format: Format, print: impl FnOnce(&Value)) -> Result<()> {
    match format {
        Format::Json => println!("{}", serde_json::to_string_pretty(answer)?),
        Format::Table => print(answer),
    }
    Ok(())
}

/// Text as an argument of a request.
fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn plain(value: &Value) -> &str {
    value.as_str().unwrap_or("-")
}
