//! The commands that read and write the graph.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::{
    client::{ConnectArgs, ConsistencyArgs, OutputArgs, RequestArgs},
    cluster::MembersArgs,
};

/// How a statement's result is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum QueryOutput {
    /// A table.
    #[default]
    Table,
    /// One JSON text: columns, rows and what was changed.
    Json,
    /// CSV. Texts that a spreadsheet would take for formulas get a ' in front.
    Csv,
}

#[derive(Debug, Args)]
pub(crate) struct QueryArgs {
    /// The statement. Without one, and without --file, statements are read from standard input: each ends with a semicolon.
    #[arg(value_name = "STATEMENT", conflicts_with = "file")]
    pub(crate) statement: Option<String>,
    /// Reads statements from a file. All of them are one transaction, unless it has :begin or :source, or uses several databases.
    /// A transaction changes only one of these: data, indexes and constraints, or users and databases.
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Commits each statement of a script by itself, as cypher-shell does. After a failure the earlier ones stay.
    #[arg(long)]
    pub(crate) autocommit: bool,
    /// What $NAME stands for: NAME=TEXT, NAME:=JSON, 'NAME => EXPRESSION', or NAME=@FILE for JSON, or for the rows of a CSV file as a list of maps.
    #[arg(long = "param", short = 'p', value_name = "NAME=VALUE")]
    pub(crate) parameters: Vec<String>,
    /// The encoding of files without a byte order mark, such as windows-1252 or shift_jis [default: UTF-8].
    #[arg(long, value_name = "NAME")]
    pub(crate) encoding: Option<String>,
    /// How results are printed.
    #[arg(long, value_name = "FORM", value_enum, default_value_t)]
    pub(crate) output: QueryOutput,
    #[command(flatten)]
    pub(crate) snapshot: crate::query::SnapshotArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
}

#[derive(Debug, Args)]
pub(crate) struct FindArgs {
    /// The property to look for: `name=text` or `name:=JSON`.
    #[arg(value_name = "K=V", required_unless_present = "label", conflicts_with = "label")]
    pub(crate) property: Option<String>,
    /// Find the edges with this label, and their source nodes.
    #[arg(long, value_name = "LABEL")]
    pub(crate) label: Option<String>,
    /// The maximum number of entities to show.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: u32,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) consistency: ConsistencyArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum RefusedCommand {
    /// Lists the refused writes with the reasons.
    List(MembersArgs),
    /// Queues refused writes again, as new requests.
    Retry(SettleArgs),
    /// Forgets refused writes.
    Forget(SettleArgs),
}

#[derive(Debug, Args)]
pub(crate) struct SettleArgs {
    /// The node that queued them.
    #[arg(value_name = "NODE-ID")]
    pub(crate) node_id: String,
    /// Their numbers on that node.
    #[arg(value_name = "N", required_unless_present = "all")]
    pub(crate) numbers: Vec<u64>,
    /// All refused writes of the node.
    #[arg(long, conflicts_with = "numbers")]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Creates a node and prints its CID.
    Create(CreateNodeArgs),
    /// Shows a node.
    Get(GetArgs),
    /// Replaces properties of a node.
    Update(UpdateArgs),
    /// Deletes a node; its edges become invisible.
    Delete(DeleteArgs),
    /// Shows all versions of a node, oldest first.
    History(GetArgs),
}

#[derive(Debug, Subcommand)]
pub(crate) enum EdgeCommand {
    /// Creates an edge and prints its CID.
    Create(CreateEdgeArgs),
    /// Shows an edge.
    Get(GetArgs),
    /// Replaces properties of an edge.
    Update(UpdateArgs),
    /// Deletes an edge.
    Delete(DeleteArgs),
    /// Shows all versions of an edge, oldest first.
    History(GetArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateNodeArgs {
    /// A part of the node's identity, to keep nodes with equal properties apart.
    #[arg(long)]
    pub(crate) key: Option<String>,
    /// A label, by which statements find it.
    #[arg(long)]
    pub(crate) label: Vec<String>,
    /// `name=text` or `name:=JSON`.
    #[arg(value_name = "K=V")]
    pub(crate) properties: Vec<String>,
    #[command(flatten)]
    pub(crate) request: RequestArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct CreateEdgeArgs {
    /// A part of the edge's identity, to keep equal edges apart.
    #[arg(long)]
    pub(crate) key: Option<String>,
    /// The source node's CID or key.
    #[arg(value_name = "SRC")]
    pub(crate) source: String,
    /// The edge's label.
    pub(crate) label: String,
    /// The target node's CID or key.
    #[arg(value_name = "DST")]
    pub(crate) target: String,
    /// `name=text` or `name:=JSON`.
    #[arg(value_name = "K=V")]
    pub(crate) properties: Vec<String>,
    #[command(flatten)]
    pub(crate) request: RequestArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// The entity's CID, or a node's key.
    pub(crate) cid: String,
    /// The entity's partition, from its receipt. Saves a look-up.
    #[arg(long, value_name = "N")]
    pub(crate) partition: Option<u32>,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) consistency: ConsistencyArgs,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// The entity's CID, or a node's key.
    pub(crate) cid: String,
    /// `name=text` or `name:=JSON`; the other properties stay.
    #[arg(value_name = "K=V", required_unless_present = "unset")]
    pub(crate) properties: Vec<String>,
    /// Removes a property. May be given several times.
    #[arg(long, value_name = "KEY")]
    pub(crate) unset: Vec<String>,
    /// The entity's partition, from its receipt. Saves a look-up.
    #[arg(long, value_name = "N")]
    pub(crate) partition: Option<u32>,
    #[command(flatten)]
    pub(crate) request: RequestArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// The entity's CID, or a node's key.
    pub(crate) cid: String,
    /// The entity's partition, from its receipt. Saves a look-up.
    #[arg(long, value_name = "N")]
    pub(crate) partition: Option<u32>,
    #[command(flatten)]
    pub(crate) request: RequestArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// Which edges of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Direction {
    /// Outgoing edges.
    #[default]
    Out,
    /// Incoming edges.
    In,
    /// All.
    Both,
}

#[derive(Debug, Args)]
pub(crate) struct NeighborsArgs {
    /// The node's CID or key.
    pub(crate) cid: String,
    /// Which edges.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) direction: Direction,
    /// Only edges of this label.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) label: String,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) consistency: ConsistencyArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BlockCommand {
    /// Writes the block's raw bytes (DAG-CBOR) to standard output.
    Get(BlockArgs),
}

#[derive(Debug, Args)]
pub(crate) struct BlockArgs {
    /// The block's CID: an entity's or a version's.
    pub(crate) cid: String,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) consistency: ConsistencyArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// What to write.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) format: crate::export::Format,
    /// With `--format parquet`: a new or empty directory for the files.
    #[arg(long, value_name = "DIRECTORY", required_if_eq("format", "parquet"))]
    pub(crate) directory: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) consistency: ConsistencyArgs,
}
