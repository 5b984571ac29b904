//! The command line, as types.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use kotoba_client::{Asked, ReadFrom, v1};
use kotoba_consensus::raft;
use kotoba_rpc::types::SessionToken;

/// A replicated, content-addressed graph database.
///
/// Without a command it runs a node: with no arguments, a single local one.
#[derive(Debug, Parser)]
#[command(name = "kotoba-cluster", version, args_conflicts_with_subcommands = true, max_term_width = 100)]
pub(super) struct Arguments {
    #[command(subcommand)]
    pub(super) command: Option<Command>,
    #[command(flatten)]
    pub(super) node: NodeArgs,
}

/// A node's settings. Each can also be given in the environment (KOTOBA_NODE_ID, …) or in the file; a flag
/// overrides the environment, which overrides the file.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct NodeArgs {
    /// The node's name, the same at every start [default: local, for a node without --peers].
    #[arg(long, value_name = "ID")]
    pub(super) node_id: Option<String>,
    /// The address the node listens at [default: 127.0.0.1:8080].
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) address: Option<String>,
    /// Where other nodes and clients reach the node, if that is not where it listens.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) advertised_address: Option<String>,
    /// Other nodes: to begin a cluster with, or of the cluster to join.
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
    pub(super) peers: Option<Vec<String>>,
    /// The node's data directory [default: ./kotoba-data/NODE-ID].
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// Partitions of a new cluster [default: 64, or those of a restored backup].
    #[arg(long, value_name = "N")]
    pub(super) partitions: Option<u32>,
    /// Replicas of each partition of a new cluster [default: 3].
    #[arg(long, value_name = "N")]
    pub(super) replication_factor: Option<u32>,
    /// The node's failure domain: a rack, a building, a region. Replicas are spread over zones.
    #[arg(long, value_name = "NAME")]
    pub(super) zone: Option<String>,
    /// Joins the cluster of --peers as a node that votes and holds no data: the third vote beside two replicas.
    #[arg(long)]
    pub(super) tie_breaker: bool,
    /// Rebuilds the replicas of a node that has been dead or sick for so long; `off`: never [default: the cluster's setting, 5m].
    #[arg(long, value_name = "TIME")]
    pub(super) rebuild_after: Option<String>,
    /// Holds the cluster's feature level at N, so that nodes can go back to an earlier version of the program [default:
    /// the highest this version supports].
    #[arg(long, value_name = "N")]
    pub(super) max_feature_level: Option<u32>,
    #[command(flatten)]
    pub(super) bolt: BoltArgs,
    #[command(flatten)]
    pub(super) limits: super::resources::ResourceArgs,
    #[command(flatten)]
    pub(super) secret: super::secret::SecretArgs,
    #[command(flatten)]
    pub(super) admin: super::first_admin::AdminArgs,
    #[command(flatten)]
    pub(super) archive: super::archive::ArchiveArgs,
    #[command(flatten)]
    pub(super) logs: super::log_files::LogArgs,
    /// For when all passwords are lost: this node's gRPC port asks nobody for one. Only as a flag.
    #[arg(long)]
    pub(super) without_passwords: bool,
    /// The form of the log on standard error [default: text].
    #[arg(long, value_name = "FORM", value_enum)]
    pub(super) log_format: Option<super::logging::LogFormat>,
    /// What the process does once the node is removed from its cluster [default: exit].
    #[arg(long, value_name = "WHAT", value_enum)]
    pub(super) when_removed: Option<super::removed::WhenRemoved>,
    /// Settings from a TOML file.
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) tls: TlsArgs,
}

/// How a node serves Neo4j's drivers.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct BoltArgs {
    /// Where the node serves Neo4j's drivers; "off": nowhere. Other machines are served once there are users [default: port
    /// 7687, or a free one where that is taken].
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) bolt_address: Option<String>,
    /// Where drivers reach the node, if that is not where it listens.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) bolt_advertised_address: Option<String>,
    /// The certificate chain that drivers are shown (PEM) [default: that of --tls-cert].
    #[arg(long, value_name = "FILE")]
    pub(super) bolt_tls_cert: Option<PathBuf>,
    /// Its private key (PEM).
    #[arg(long, value_name = "FILE")]
    pub(super) bolt_tls_key: Option<PathBuf>,
    /// Checks uniqueness only at the commit, so that a driver's transaction may create a duplicate and then delete the original.
    #[arg(long)]
    pub(super) bolt_defer_uniqueness: bool,
}

/// Mutual TLS: all three files or none.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct TlsArgs {
    /// This side's certificate chain (PEM).
    #[arg(long, value_name = "FILE")]
    pub(super) tls_cert: Option<PathBuf>,
    /// Its private key (PEM).
    #[arg(long, value_name = "FILE")]
    pub(super) tls_key: Option<PathBuf>,
    /// The certificate authority that signed both sides' certificates (PEM).
    #[arg(long, value_name = "FILE")]
    pub(super) tls_ca: Option<PathBuf>,
}

/// How a client reaches the cluster.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct ConnectArgs {
    /// Nodes of the cluster; one that answers is enough [default: $KOTOBA_ENDPOINTS, else 127.0.0.1:8080].
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
    pub(super) endpoints: Option<Vec<String>>,
    /// The database [default: $KOTOBA_DATABASE, else neo4j].
    #[arg(long, value_name = "NAME")]
    pub(super) database: Option<String>,
    /// Who you are, where the cluster has users [default: $KOTOBA_USER].
    #[arg(long, value_name = "NAME")]
    pub(super) user: Option<String>,
    /// A file with your password [default: $KOTOBA_PASSWORD_FILE, else $KOTOBA_PASSWORD, else it is asked for].
    #[arg(long, value_name = "FILE")]
    pub(super) password_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) tls: TlsArgs,
}

/// When a write is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum WriteConsistency {
    /// When a majority has the write on disk.
    #[default]
    Strong,
    /// The same as strong.
    Session,
    /// When one node has queued it on disk. That node delivers it as soon as the partition takes writes.
    Eventual,
}

/// The ids a write is sent under, and when it is answered. Without ids it gets fresh ones.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct RequestArgs {
    /// To repeat a write with an unknown outcome: the client id from its error message.
    #[arg(long, value_name = "ID", requires = "request_id")]
    pub(super) client_id: Option<String>,
    /// To repeat a write with an unknown outcome: the request id from its error message.
    #[arg(long, value_name = "N", requires = "client_id", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) request_id: Option<u64>,
    /// When the write is answered.
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    pub(super) consistency: WriteConsistency,
}

/// How results are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Output {
    /// Tables and text.
    #[default]
    Table,
    /// JSON: the last line of standard output is one JSON text.
    Json,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct OutputArgs {
    /// How results are printed.
    #[arg(long, value_name = "FORM", value_enum, default_value_t)]
    pub(super) output: Output,
}

/// How recent an answer must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Consistency {
    /// The latest, confirmed by a quorum.
    #[default]
    Strong,
    /// Includes what --session names.
    Session,
    /// Whatever the node that is asked holds.
    Eventual,
}

impl From<Consistency> for v1::Consistency {
    fn from(level: Consistency) -> Self {
        match level {
            Consistency::Strong => Self::Strong,
            Consistency::Session => Self::Session,
            Consistency::Eventual => Self::Eventual,
        }
    }
}

/// How a strong read is confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum ReadMode {
    /// By a round of heartbeats that a majority answers.
    #[default]
    Index,
    /// By the leader's lease. Faster, but relies on the bound on clock drift, and a failed leader is replaced a little later.
    Lease,
}

#[derive(Clone, Debug, Default, Args)]
pub(super) struct ConsistencyArgs {
    /// How recent the answer must be.
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    pub(super) consistency: Consistency,
    /// With `--consistency session`: the partitions and log indexes of writes that the answer must include.
    #[arg(long, value_name = "PARTITION:INDEX,…", default_value_t, hide_default_value = true)]
    pub(super) session: SessionToken,
    /// How a strong read is confirmed.
    #[arg(long, value_name = "MODE", value_enum, default_value_t)]
    pub(super) read_mode: ReadMode,
    /// Let any node answer, which takes load off the leaders.
    #[arg(long)]
    pub(super) spread: bool,
}

impl ConsistencyArgs {
    /// The same for the client.
    pub(super) fn read_from(&self) -> ReadFrom {
        let mode = match self.read_mode {
            ReadMode::Index => raft::ReadMode::Index,
            ReadMode::Lease => raft::ReadMode::Lease,
        };
        let asked = if self.spread { Asked::Any } else { Asked::Leader };
        ReadFrom { session: self.session.clone(), mode, asked, ..ReadFrom::with(self.consistency.into()) }
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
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
        command: super::user::UserCommand,
    },
    /// Makes an authority, and certificates for nodes, clients and users.
    Cert(super::cert::CertArgs),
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
    /// Runs a statement of Cypher, or several from a prompt.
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
    Import(Box<super::import::ImportArgs>),
    /// Writes the whole graph as JSON lines, CSV, Cypher or Parquet.
    Export(ExportArgs),
    /// Prints the changes of the graph as JSON lines, in commit order.
    Changes(super::history::ChangesArgs),
    /// Shows or sets how long history is kept.
    Retention(super::history::RetentionArgs),
    /// Removes nodes and edges from the graph, its history and the files of all nodes. This cannot be undone.
    Erase(super::history::EraseArgs),
    /// Saves the state of every partition, with its history, while the cluster serves.
    Backup(BackupArgs),
    /// Lists, verifies, expires and restores the continuous backups of `--archive`.
    Archive {
        #[command(subcommand)]
        command: super::archive::ArchiveCommand,
    },
    /// Makes the data directory of a new cluster's first node from a backup.
    Restore(Box<RestoreArgs>),
    /// Makes a new database of a running cluster from a backup.
    Load(super::load::LoadArgs),
    /// Saves what is left of a cluster that lost a majority of its nodes for good.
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

/// How a statement's result is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum QueryOutput {
    /// A table.
    #[default]
    Table,
    /// One JSON text: columns, rows and what was changed.
    Json,
    /// CSV. Texts that a spreadsheet would take for formulas get a ' in front.
    Csv,
}

#[derive(Debug, Args)]
pub(super) struct QueryArgs {
    /// The statement. Without one, and without --file, statements are read from standard input: each ends with a semicolon.
    #[arg(value_name = "STATEMENT", conflicts_with = "file")]
    pub(super) statement: Option<String>,
    /// Reads statements from a file. All of them are one transaction, unless it has :begin or :source.
    #[arg(long, value_name = "FILE")]
    pub(super) file: Option<PathBuf>,
    /// What $NAME stands for: NAME=TEXT, NAME:=JSON, 'NAME => EXPRESSION', or NAME=@FILE for JSON, or for the rows of a CSV file as a list of maps.
    #[arg(long = "param", short = 'p', value_name = "NAME=VALUE")]
    pub(super) parameters: Vec<String>,
    /// The encoding of files without a byte order mark, such as windows-1252 or shift_jis [default: told by content].
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<String>,
    /// How results are printed.
    #[arg(long, value_name = "FORM", value_enum, default_value_t)]
    pub(super) output: QueryOutput,
    #[command(flatten)]
    pub(super) snapshot: super::query::SnapshotArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

#[derive(Debug, Args)]
pub(super) struct DemoArgs {
    /// Stop the nodes at the end. Exits with 0 if all checks passed, else with 1.
    #[arg(long)]
    pub(super) once: bool,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Refresh every second, until ctrl-c.
    #[arg(long)]
    pub(super) watch: bool,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Subcommand)]
pub(super) enum MemberCommand {
    /// Lists the nodes, their roles, and the partitions on their way to and from each.
    List(MembersArgs),
    /// Announces a node, and waits until it has joined and holds its share of the partitions.
    Add(AddMemberArgs),
    /// Moves a node's partitions to the others. It stays a member.
    Drain(LeaveArgs),
    /// Moves a node's partitions to the others and removes it. Its data directory cannot be used again.
    Remove(LeaveArgs),
    /// Makes a node a voter: it receives its share of the partitions.
    Promote(DutyArgs),
    /// Makes a node a learner: it has no vote, and a replica of every partition, for reads.
    Demote(LeaveArgs),
    /// Replaces a node's damaged replicas. The replacements receive everything from the other nodes.
    Repair(DutyArgs),
}

#[derive(Debug, Args)]
pub(super) struct MembersArgs {
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct AddMemberArgs {
    /// The node's --node-id.
    #[arg(value_name = "NODE-ID")]
    pub(super) node_id: String,
    /// The node's --advertised-address, else its --address.
    #[arg(value_name = "HOST:PORT")]
    pub(super) address: String,
    /// Add it as a learner: it has no vote, and a replica of every partition, for reads.
    #[arg(long)]
    pub(super) learner: bool,
    #[command(flatten)]
    pub(super) wait: WaitArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct DutyArgs {
    /// The node.
    #[arg(value_name = "NODE-ID")]
    pub(super) node_id: String,
    #[command(flatten)]
    pub(super) wait: WaitArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct LeaveArgs {
    #[command(flatten)]
    pub(super) duty: DutyArgs,
    /// Accept N replicas of each partition, where fewer voters remain than the replication factor asks for.
    #[arg(long, alias = "copies", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) replicas: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct WaitArgs {
    /// Return when the cluster has accepted the change. The partitions move in the background.
    #[arg(long)]
    pub(super) no_wait: bool,
}

#[derive(Debug, Args)]
pub(super) struct FindArgs {
    /// The property to look for: `name=text` or `name:=JSON`.
    #[arg(value_name = "K=V", required_unless_present = "label", conflicts_with = "label")]
    pub(super) property: Option<String>,
    /// Find the edges with this label, and their source nodes.
    #[arg(long, value_name = "LABEL")]
    pub(super) label: Option<String>,
    /// The most entities to show.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) limit: u32,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
    #[command(flatten)]
    pub(super) consistency: ConsistencyArgs,
}

#[derive(Debug, Subcommand)]
pub(super) enum RefusedCommand {
    /// Lists the refused writes with the reasons.
    List(MembersArgs),
    /// Queues refused writes again, as new requests.
    Retry(SettleArgs),
    /// Forgets refused writes.
    Forget(SettleArgs),
}

#[derive(Debug, Args)]
pub(super) struct SettleArgs {
    /// The node that queued them.
    #[arg(value_name = "NODE-ID")]
    pub(super) node_id: String,
    /// Their numbers on that node.
    #[arg(value_name = "N", required_unless_present = "all")]
    pub(super) numbers: Vec<u64>,
    /// All refused writes of the node.
    #[arg(long, conflicts_with = "numbers")]
    pub(super) all: bool,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Subcommand)]
pub(super) enum NodeCommand {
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
pub(super) enum EdgeCommand {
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
pub(super) struct CreateNodeArgs {
    /// A part of the node's identity, to keep nodes with equal properties apart.
    #[arg(long)]
    pub(super) key: Option<String>,
    /// A label, by which statements find it.
    #[arg(long)]
    pub(super) label: Vec<String>,
    /// `name=text` or `name:=JSON`.
    #[arg(value_name = "K=V")]
    pub(super) properties: Vec<String>,
    #[command(flatten)]
    pub(super) request: RequestArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct CreateEdgeArgs {
    /// A part of the edge's identity, to keep equal edges apart.
    #[arg(long)]
    pub(super) key: Option<String>,
    /// CID or key of the node the edge leaves.
    #[arg(value_name = "SRC")]
    pub(super) source: String,
    /// The edge's label.
    pub(super) label: String,
    /// CID or key of the node the edge enters.
    #[arg(value_name = "DST")]
    pub(super) target: String,
    /// `name=text` or `name:=JSON`.
    #[arg(value_name = "K=V")]
    pub(super) properties: Vec<String>,
    #[command(flatten)]
    pub(super) request: RequestArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct GetArgs {
    /// The entity's CID, or a node's key.
    pub(super) cid: String,
    /// The entity's partition, from its receipt. Saves a look-up.
    #[arg(long, value_name = "N")]
    pub(super) partition: Option<u32>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
    #[command(flatten)]
    pub(super) consistency: ConsistencyArgs,
}

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    /// The entity's CID, or a node's key.
    pub(super) cid: String,
    /// `name=text` or `name:=JSON`; the other properties stay.
    #[arg(value_name = "K=V", required_unless_present = "unset")]
    pub(super) properties: Vec<String>,
    /// Removes a property. May be given several times.
    #[arg(long, value_name = "KEY")]
    pub(super) unset: Vec<String>,
    /// The entity's partition, from its receipt. Saves a look-up.
    #[arg(long, value_name = "N")]
    pub(super) partition: Option<u32>,
    #[command(flatten)]
    pub(super) request: RequestArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// The entity's CID, or a node's key.
    pub(super) cid: String,
    /// The entity's partition, from its receipt. Saves a look-up.
    #[arg(long, value_name = "N")]
    pub(super) partition: Option<u32>,
    #[command(flatten)]
    pub(super) request: RequestArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

/// Which edges of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Direction {
    /// Those that leave it.
    #[default]
    Out,
    /// Those that enter it.
    In,
    /// All.
    Both,
}

#[derive(Debug, Args)]
pub(super) struct NeighborsArgs {
    /// The node's CID or key.
    pub(super) cid: String,
    /// Which edges.
    #[arg(long, value_enum, default_value_t)]
    pub(super) direction: Direction,
    /// Only edges of this label.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(super) label: String,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
    #[command(flatten)]
    pub(super) consistency: ConsistencyArgs,
}

#[derive(Debug, Subcommand)]
pub(super) enum BlockCommand {
    /// Writes the block's raw bytes (DAG-CBOR) to standard output.
    Get(BlockArgs),
}

#[derive(Debug, Args)]
pub(super) struct BlockArgs {
    /// The block's CID: an entity's or a version's.
    pub(super) cid: String,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) consistency: ConsistencyArgs,
}

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    /// What to write.
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: super::export::Format,
    /// With `--format parquet`: a new or empty directory for the files.
    #[arg(long, value_name = "DIRECTORY", required_if_eq("format", "parquet"))]
    pub(super) directory: Option<PathBuf>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) consistency: ConsistencyArgs,
}

#[derive(Debug, Subcommand)]
pub(super) enum RecoverCommand {
    /// Reads the data directories that are left and prints a plan. Their nodes must not run.
    Plan {
        /// The data directories.
        #[arg(value_name = "DATA-DIR", required = true)]
        directories: Vec<PathBuf>,
        /// The database. Each needs a plan of its own.
        #[arg(long, value_name = "NAME", default_value = "neo4j")]
        database: String,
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
        /// The directory to write the backup to.
        #[arg(value_name = "DIRECTORY", default_value = "recovered")]
        backup: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// The directory to write to. It must not exist, or be empty.
    #[arg(value_name = "DIRECTORY")]
    pub(super) directory: PathBuf,
    /// Makes a backup that restores the graph as it was then: a time such as 2026-12-01T09:00Z, a timestamp or a bookmark.
    #[arg(long, value_name = "WHEN")]
    pub(super) as_of: Option<String>,
    /// Writes the formats of feature level N. At 9, release 0.2 can restore the backup, which then lacks commits, their users and the
    /// cluster's settings.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(6..=10))]
    pub(super) feature_level: Option<u32>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The directory that `backup` or `import --to-backup` wrote.
    #[arg(value_name = "DIRECTORY")]
    pub(super) backup: PathBuf,
    /// Restores the graph as it was then: a time such as 2026-12-01T09:00Z, a timestamp or a bookmark.
    #[arg(long, value_name = "WHEN")]
    pub(super) as_of: Option<String>,
    /// With another number of `--partitions`: forgets all clients. A request that one of them repeats executes again.
    #[arg(long)]
    pub(super) drop_sessions: bool,
    #[command(flatten)]
    pub(super) node: NodeArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct GenerateArgs {
    /// Number of nodes.
    #[arg(long, value_name = "N")]
    pub(super) nodes: u64,
    /// Number of edges.
    #[arg(long, value_name = "M")]
    pub(super) edges: u64,
    /// Bytes of each node's property `value`.
    #[arg(long, value_name = "B", default_value_t = 256)]
    pub(super) value_bytes: usize,
    /// The seed of the graph.
    #[arg(long, value_name = "S", default_value_t = 0)]
    pub(super) seed: u64,
}

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum BenchOp {
    /// Creating nodes.
    Put,
    /// Reading nodes.
    Get,
}

/// How operations are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum BenchMode {
    /// One call per operation.
    Unary,
    /// One stream per node.
    Stream,
}

#[derive(Clone, Debug, Args)]
pub(super) struct BenchArgs {
    /// Operations in flight: each client sends its next one when the last is answered.
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub(super) clients: u32,
    /// How long to measure.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(super) seconds: u64,
    /// Bytes of each value.
    #[arg(long, value_name = "B", default_value_t = 256)]
    pub(super) value_bytes: usize,
    /// What is measured.
    #[arg(long, value_enum, default_value = "put")]
    pub(super) op: BenchOp,
    /// How operations are sent.
    #[arg(long, value_enum, default_value = "unary")]
    pub(super) mode: BenchMode,
    #[command(flatten)]
    pub(super) consistency: ConsistencyArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
}
