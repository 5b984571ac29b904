//! The options that the commands of a client share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use kotoba_client::{Asked, ReadFrom, v1};
use kotoba_consensus::raft;
use kotoba_rpc::types::SessionToken;

use super::node::TlsArgs;

/// How a client reaches the cluster.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ConnectArgs {
    /// Nodes of the cluster; one that answers is enough [default: $KOTOBA_ENDPOINTS, else 127.0.0.1:8080].
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
    pub(crate) endpoints: Option<Vec<String>>,
    /// The database [default: $KOTOBA_DATABASE, else neo4j; for backup, verify, retention and status all databases].
    #[arg(long, value_name = "NAME")]
    pub(crate) database: Option<String>,
    /// Your user name, if the cluster has users [default: $KOTOBA_USER].
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// A file with your password [default: $KOTOBA_PASSWORD_FILE, else $KOTOBA_PASSWORD, else it is asked for].
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

/// When a write is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum WriteConsistency {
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
pub(crate) struct RequestArgs {
    /// To repeat a write with an unknown outcome: the client id from its error message.
    #[arg(long, value_name = "ID", requires = "request_id")]
    pub(crate) client_id: Option<String>,
    /// To repeat a write with an unknown outcome: the request id from its error message.
    #[arg(long, value_name = "N", requires = "client_id", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) request_id: Option<u64>,
    /// When the write is answered.
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    pub(crate) consistency: WriteConsistency,
}

/// How results are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Tables and text.
    #[default]
    Table,
    /// JSON: the last line of standard output is one JSON text.
    Json,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct OutputArgs {
    /// How results are printed.
    #[arg(long, value_name = "FORM", value_enum, default_value_t)]
    pub(crate) output: Output,
}

/// How recent an answer must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Consistency {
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
pub(crate) enum ReadMode {
    /// By a round of heartbeats that a majority answers.
    #[default]
    Index,
    /// By the leader's lease. Faster, but relies on the bound on clock drift, and a failed leader is replaced a little later.
    Lease,
}

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ConsistencyArgs {
    /// How recent the answer must be.
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    pub(crate) consistency: Consistency,
    /// With `--consistency session`: the partitions and log indexes of writes that the answer must include.
    #[arg(long, value_name = "PARTITION:INDEX,…", default_value_t, hide_default_value = true)]
    pub(crate) session: SessionToken,
    /// How a strong read is confirmed.
    #[arg(long, value_name = "MODE", value_enum, default_value_t)]
    pub(crate) read_mode: ReadMode,
    /// Let any node answer, which takes load off the leaders.
    #[arg(long)]
    pub(crate) spread: bool,
}

impl ConsistencyArgs {
    /// The same for the client.
    pub(crate) fn read_from(&self) -> ReadFrom {
        let mode = match self.read_mode {
            ReadMode::Index => raft::ReadMode::Index,
            ReadMode::Lease => raft::ReadMode::Lease,
        };
        let asked = if self.spread { Asked::Any } else { Asked::Leader };
        ReadFrom { session: self.session.clone(), mode, asked, ..ReadFrom::with(self.consistency.into()) }
    }
}
