//! Limits on the memory, time and files of statements.

use std::{fmt, path::PathBuf, str::FromStr, time::Duration};

use serde::{Deserialize, Serialize};

use super::config::{ConfigError, in_bytes};

/// What statements may use on one node. Sizes left at `None` follow `memory_bytes`; `docs/operate/sizing.md` has the formulas.
///
/// ```
/// # use kotoba_db_cluster_rpc::types::ResourceLimits;
/// let mut limits = ResourceLimits::default();
/// limits.memory_bytes = Some(2 << 30);
/// limits.transaction_timeout = Some(std::time::Duration::from_secs(60));
/// assert!(limits.check().is_ok());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResourceLimits {
    /// The memory that the node sizes itself for. `None`: the least of the machine's, the cgroup's and the process's limits.
    pub memory_bytes: Option<u64>,
    /// Memory of all statements and transactions together.
    pub query_memory_bytes: Option<u64>,
    /// Memory of one statement's values and rows.
    pub statement_memory_bytes: Option<u64>,
    /// Memory of one transaction's write set, and as much for its read set.
    pub transaction_memory_bytes: Option<u64>,
    /// Memory of the projection, the copy of the graph that statements run on. Zero: they always read the store.
    pub projection_memory_bytes: Option<u64>,
    /// Whether a node that lacks replicas of some partitions keeps a projection.
    pub full_copy: FullCopy,
    /// The timeout of transactions whose clients set none. `None` or zero: no timeout.
    pub transaction_timeout: Option<Duration>,
    /// The directory that `LOAD CSV` reads `file:///` URLs from. `None`: it reads no files.
    pub load_csv_dir: Option<PathBuf>,
    /// The hosts that `LOAD CSV` may download from.
    pub load_csv_hosts: Vec<AllowedHost>,
}

impl ResourceLimits {
    /// Validates the limits.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        let sizes = [
            ("memory", self.memory_bytes, 64 << 20),
            ("query_memory", self.query_memory_bytes, 1 << 20),
            ("statement_memory", self.statement_memory_bytes, 1 << 20),
            ("transaction_memory", self.transaction_memory_bytes, 1 << 20),
            ("projection_memory", self.projection_memory_bytes, 0),
        ];
        sizes
            .into_iter()
            .try_for_each(|(name, bytes, min)| in_bytes(name, bytes.unwrap_or(min), min, 1 << 50))
    }
}

/// A host that `LOAD CSV` may download from: `HOST` for the default ports of HTTP and HTTPS, or `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct AllowedHost {
    #[doc(hidden)]
    pub host: String,
    #[doc(hidden)]
    pub port: Option<u16>,
}

impl FromStr for AllowedHost {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong =
            || format!("{text:?} is not HOST or HOST:PORT, such as data.example.com or 10.0.0.5:8000");
        let (host, port) = match text.trim().rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| wrong())?)),
            None => (text.trim(), None),
        };
        let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        if host.is_empty()
            || !is_name && address.is_none_or(|address| address.parse::<std::net::Ipv6Addr>().is_err())
        {
            return Err(wrong());
        }
        Ok(Self { host: host.to_ascii_lowercase(), port })
    }
}

impl TryFrom<String> for AllowedHost {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// Whether a node keeps the whole graph in memory although it has replicas of only some partitions. `docs/operate/scaling.md` says how
/// to choose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FullCopy {
    /// While the graph fits, and following all writes takes little CPU time.
    #[default]
    Auto,
    /// While the graph fits.
    Always,
    /// Never: statements read from the partitions' replicas.
    Never,
}

impl fmt::Display for FullCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Auto => "auto",
            Self::Always => "always",
            Self::Never => "never",
        })
    }
}

impl FromStr for FullCopy {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let modes = [Self::Auto, Self::Always, Self::Never];
        modes.into_iter().find(|mode| mode.to_string() == text).ok_or("expected auto, always or never")
    }
}

/// Why a node's statements read the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub enum NoProjection {
    NoMemory,
    Never,
    WriteRate,
    TooLarge,
}

impl NoProjection {
    pub const fn reason(self) -> &'static str {
        match self {
            Self::NoMemory => "--projection-memory is 0",
            Self::Never => "--full-copy is never, and this node lacks some partitions",
            Self::WriteRate => "--full-copy is auto, and the cluster writes too fast",
            Self::TooLarge => "the graph does not fit in --projection-memory",
        }
    }
}
