//! The options of a node.

use std::path::PathBuf;

use clap::Args;

/// A node's settings. Each can also be given in the environment (KOTOBA_NODE_ID, …) or in the file; a flag
/// overrides the environment, which overrides the file.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct NodeArgs {
    /// The node's name, the same at every start [default: local, for a node without --peers].
    #[arg(long, value_name = "ID")]
    pub(crate) node_id: Option<String>,
    /// The address the node listens at [default: 127.0.0.1:8080].
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) address: Option<String>,
    /// Where other nodes and clients reach the node, if that is not where it listens.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertised_address: Option<String>,
    /// Other nodes: to begin a cluster with, or of the cluster to join.
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
    pub(crate) peers: Option<Vec<String>>,
    /// The node's data directory [default: ./kotoba-data/NODE-ID].
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Partitions of a new cluster [default: automatic, or those of a restored backup].
    #[arg(long, value_name = "N")]
    pub(crate) partitions: Option<u32>,
    /// Replicas of each partition of a new cluster [default: 3].
    #[arg(long, value_name = "N")]
    pub(crate) replication_factor: Option<u32>,
    /// The node's failure domain: a rack, a building, a region. Replicas are spread over zones.
    #[arg(long, value_name = "NAME")]
    pub(crate) zone: Option<String>,
    /// Joins the cluster of --peers as a node that votes and holds no data: the third vote beside two replicas.
    #[arg(long)]
    pub(crate) tie_breaker: bool,
    /// Rebuilds the replicas of a node that has been dead or sick for so long; `off`: never [default: the cluster's setting, 5m].
    #[arg(long, value_name = "TIME")]
    pub(crate) rebuild_after: Option<String>,
    /// Holds the cluster's feature level at N, so that nodes can go back to an earlier version of the program [default:
    /// the highest this version supports].
    #[arg(long, value_name = "N")]
    pub(crate) max_feature_level: Option<u32>,
    #[command(flatten)]
    pub(crate) bolt: BoltArgs,
    #[command(flatten)]
    pub(crate) limits: crate::resources::ResourceArgs,
    #[command(flatten)]
    pub(crate) secret: crate::secret::SecretArgs,
    #[command(flatten)]
    pub(crate) admin: crate::first_admin::AdminArgs,
    #[command(flatten)]
    pub(crate) archive: crate::archive::ArchiveArgs,
    #[command(flatten)]
    pub(crate) logs: crate::log_files::LogArgs,
    /// For when all passwords are lost: this node's gRPC port asks nobody for one. Only as a flag.
    #[arg(long)]
    pub(crate) without_passwords: bool,
    /// Lets the node listen beyond loopback without users or TLS. Anybody who reaches it can then do anything.
    #[arg(long)]
    pub(crate) insecure: bool,
    /// The form of the log on standard error [default: text].
    #[arg(long, value_name = "FORM", value_enum)]
    pub(crate) log_format: Option<crate::logging::LogFormat>,
    /// What the process does once the node is removed from its cluster [default: exit].
    #[arg(long, value_name = "WHAT", value_enum)]
    pub(crate) when_removed: Option<crate::removed::WhenRemoved>,
    /// Settings from a TOML file.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

/// How a node serves Neo4j's drivers.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct BoltArgs {
    /// Where the node serves Neo4j's drivers; "off": nowhere. Other machines are served once there are users [default: port
    /// 7687, or a free one where that is taken].
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) bolt_address: Option<String>,
    /// Where drivers reach the node, if that is not where it listens.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) bolt_advertised_address: Option<String>,
    /// The certificate chain that drivers are shown (PEM) [default: that of --tls-cert].
    #[arg(long, value_name = "FILE")]
    pub(crate) bolt_tls_cert: Option<PathBuf>,
    /// Its private key (PEM).
    #[arg(long, value_name = "FILE")]
    pub(crate) bolt_tls_key: Option<PathBuf>,
    /// Checks uniqueness only at the commit, so that a driver's transaction may create a duplicate and then delete the original.
    #[arg(long)]
    pub(crate) bolt_defer_uniqueness: bool,
}

/// Mutual TLS: all three files or none.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TlsArgs {
    /// This side's certificate chain (PEM).
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Its private key (PEM).
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// The certificate authority that signed both sides' certificates (PEM).
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,
}
