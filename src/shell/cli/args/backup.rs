//! The commands that save and restore a cluster.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{
    client::{ConnectArgs, OutputArgs},
    node::NodeArgs,
};

#[derive(Debug, Subcommand)]
pub(crate) enum RecoverCommand {
    /// Reads the data directories that are left and prints a plan. Their nodes must not run.
    Plan {
        /// The data directories.
        #[arg(value_name = "DATA-DIR", required = true)]
        directories: Vec<PathBuf>,
        /// The database, if the cluster has several. Each needs a plan of its own.
        #[arg(long, value_name = "NAME")]
        database: Option<String>,
    },
    /// Carries out a plan: writes a backup for `restore`.
    Apply {
        /// The plan, as `recover plan` printed it.
        #[arg(long, value_name = "FILE")]
        plan: PathBuf,
        /// The plan's text about what is missing.
        #[arg(long, value_name = "TEXT")]
        confirm: String,
        /// Keep all of a transaction or nothing, and give up the latest writes for that. For directories of learners.
        #[arg(long)]
        consistent: bool,
        /// Keep every write that is left, even if it is only a part of a transaction.
        #[arg(long, conflicts_with = "consistent")]
        partial: bool,
        /// The directory to write the backup to.
        #[arg(value_name = "DIRECTORY", default_value = "recovered")]
        backup: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// The directory to write to. It must not exist, or be empty.
    #[arg(value_name = "DIRECTORY")]
    pub(crate) directory: PathBuf,
    /// Makes a backup that restores the graph as it was then: a time such as 2026-12-01T09:00Z, a timestamp or a bookmark.
    #[arg(long, value_name = "WHEN")]
    pub(crate) as_of: Option<String>,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The directory that `backup` or `import --to-backup` wrote.
    #[arg(value_name = "DIRECTORY")]
    pub(crate) backup: PathBuf,
    /// Restores the graph as it was then: a time such as 2026-12-01T09:00Z, a timestamp or a bookmark.
    #[arg(long, value_name = "WHEN")]
    pub(crate) as_of: Option<String>,
    /// With another number of `--partitions`: forgets all clients. A request that one of them repeats executes again.
    #[arg(long)]
    pub(crate) drop_sessions: bool,
    /// Leaves out a database other than `neo4j`.
    #[arg(long, value_name = "NAME")]
    pub(crate) without: Vec<String>,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}
