//! The command line's definition for clap.

mod backup;
mod client;
mod cluster;
mod graph;
mod node;
mod workload;

use std::path::PathBuf;

use clap::{Parser, Subcommand};

pub(crate) use self::{
    backup::{BackupArgs, RecoverCommand, RestoreArgs},
    client::{ConnectArgs, Consistency, Output, OutputArgs, RequestArgs, WriteConsistency},
    cluster::{AddMemberArgs, MemberCommand, MemberRoleArgs, MembersArgs, StatusArgs, VerifyArgs},
    graph::{
        BlockCommand, DeleteArgs, Direction, EdgeCommand, ExportArgs, FindArgs, GetArgs, NeighborsArgs,
        NodeCommand, QueryArgs, QueryOutput, RefusedCommand, SettleArgs, UpdateArgs,
    },
    node::{BoltArgs, NodeArgs, TlsArgs},
    workload::{BenchArgs, BenchMode, BenchOp, DemoArgs, GenerateArgs},
};

/// A replicated, content-addressed graph database.
///
/// Without a command it runs a node: with no arguments, a single local one.
#[derive(Debug, Parser)]
#[command(name = "kotoba-cluster", version, args_conflicts_with_subcommands = true, max_term_width = 100)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Runs three nodes, kills a leader under load, and checks that no acknowledged write was lost.
    Demo(DemoArgs),
    /// Shows nodes, leaders, log positions and digests. Exits with 3 until the cluster serves.
    Status(StatusArgs),
    /// Lists, adds, removes and repairs nodes, and changes their roles.
    Member {
        #[command(subcommand)]
        command: MemberCommand,
    },
    /// Lists, adds and removes users, and changes their passwords and roles.
    User {
        #[command(subcommand)]
        command: crate::user::UserCommand,
    },
    /// Creates a certificate authority (CA), and certificates for nodes, clients and users.
    Cert(crate::cert::CertArgs),
    /// Creates, reads, changes and deletes nodes of the graph.
    Node {
        #[command(subcommand)]
        command: NodeCommand,
    },
    /// Creates, reads, changes and deletes edges of the graph.
    Edge {
        #[command(subcommand)]
        command: EdgeCommand,
    },
    /// Runs a Cypher statement, or several from a prompt.
    Query(QueryArgs),
    /// Lists the edges of a node and the nodes at their other ends.
    Neighbors(NeighborsArgs),
    /// Finds nodes and edges by a property, or edges by their label. It may read the whole graph.
    Find(FindArgs),
    /// Reads blocks.
    Block {
        #[command(subcommand)]
        command: BlockCommand,
    },
    /// Lists, retries and forgets queued (eventual) writes that their partition refused.
    Refused {
        #[command(subcommand)]
        command: RefusedCommand,
    },
    /// Loads CSV, Excel, Parquet, JSON, GraphML, edge lists or Cypher dumps, also gzipped, and updates nodes by key.
    Import(Box<crate::import::ImportArgs>),
    /// Writes the whole graph as JSON lines, CSV, Cypher or Parquet.
    Export(ExportArgs),
    /// Prints the changes of the graph as JSON lines, in commit order.
    Changes(crate::history::ChangesArgs),
    /// Shows or sets how long history is kept.
    Retention(crate::history::RetentionArgs),
    /// Removes nodes and edges from a database and its branches, with their history. Backups keep them. This cannot be undone.
    Erase(crate::history::EraseArgs),
    /// Saves the state of every partition, with its history, while the cluster serves.
    Backup(BackupArgs),
    /// Lists, verifies, expires and restores the continuous backups of `--archive`.
    Archive {
        #[command(subcommand)]
        command: crate::archive::ArchiveCommand,
    },
    /// Makes the data directory of a new cluster's first node from a backup.
    Restore(Box<RestoreArgs>),
    /// Makes a new database of a running cluster from a backup.
    Load(crate::load::LoadArgs),
    /// Recovers the data of a cluster that has permanently lost a majority of its nodes.
    Recover {
        #[command(subcommand)]
        command: RecoverCommand,
    },
    /// Writes a pseudo-random graph as JSON lines, the same for the same arguments.
    Generate(GenerateArgs),
    /// Measures throughput and latency.
    Bench(BenchArgs),
    /// Compares the replicas of each partition at one log position. Exits with 1 where they differ.
    Verify(VerifyArgs),
    /// Prints a shell's completion script.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Writes the manual pages, one for each command.
    Manual {
        /// Where to write them, such as ~/.local/share/man/man1.
        directory: PathBuf,
    },
}
