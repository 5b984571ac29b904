//! The commands that inspect a cluster and change its members.

use clap::{Args, Subcommand};

use super::client::{ConnectArgs, OutputArgs};

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Refresh every second, until ctrl-c.
    #[arg(long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// Lists the nodes, their roles, and the partitions on their way to and from each.
    List(MembersArgs),
    /// Announces a node, and waits until it has joined and holds its share of the partitions.
    Add(AddMemberArgs),
    /// Moves a node's partitions to the others. It stays a member.
    Drain(LeaveArgs),
    /// Moves a node's partitions to the others and removes it. Its data directory cannot be used again.
    Remove(LeaveArgs),
    /// Makes a node a voter: it receives its share of the partitions.
    Promote(MemberRoleArgs),
    /// Makes a node a learner: it has no vote, and a replica of every partition, for reads.
    Demote(LeaveArgs),
    /// Replaces a node's damaged replicas. The replacements receive everything from the other nodes.
    Repair(MemberRoleArgs),
}

#[derive(Debug, Args)]
pub(crate) struct MembersArgs {
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct AddMemberArgs {
    /// The node's --node-id.
    #[arg(value_name = "NODE-ID")]
    pub(crate) node_id: String,
    /// The node's --advertised-address, else its --address.
    #[arg(value_name = "HOST:PORT")]
    pub(crate) address: String,
    /// Add it as a learner: it has no vote, and a replica of every partition, for reads.
    #[arg(long)]
    pub(crate) learner: bool,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct MemberRoleArgs {
    /// The node.
    #[arg(value_name = "NODE-ID")]
    pub(crate) node_id: String,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct LeaveArgs {
    #[command(flatten)]
    pub(crate) role: MemberRoleArgs,
    /// Accept N replicas of each partition, where fewer voters remain than the replication factor asks for.
    #[arg(long, alias = "copies", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) replicas: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct WaitArgs {
    /// Return when the cluster has accepted the change. The partitions move in the background.
    #[arg(long)]
    pub(crate) no_wait: bool,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}
