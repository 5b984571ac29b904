//! The settings that limit the memory, time and files of statements.

use std::{path::PathBuf, str::FromStr};

use clap::Args;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{AllowedHost, FullCopy, ResourceLimits, Tuning},
};
use kotoba_runtime::process;
use serde::{Deserialize, Deserializer, de};

use super::settings::{Span, number};

/// The flags, and the table `[limits]` of the file.
#[derive(Args, Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ResourceArgs {
    /// The memory that the node sizes itself for, such as 4GiB [default: the limit of the machine, cgroup or process].
    #[arg(long, value_name = "SIZE")]
    memory: Option<Size>,
    /// Memory of all statements and transactions together [default: up to half of --memory].
    #[arg(long, value_name = "SIZE")]
    query_memory: Option<Size>,
    /// Memory of one statement [default: half of --query-memory].
    #[arg(long, value_name = "SIZE")]
    statement_memory: Option<Size>,
    /// Memory of one transaction's writes [default: half of --query-memory].
    #[arg(long, value_name = "SIZE")]
    transaction_memory: Option<Size>,
    /// Memory of the copy of the graph that statements run on; 0 turns it off [default: up to a quarter of --memory].
    #[arg(long, value_name = "SIZE")]
    projection_memory: Option<Size>,
    /// Whether a node with replicas of only some partitions keeps that copy: auto, always or never [default: auto].
    #[arg(long, value_name = "MODE")]
    full_copy: Option<FullCopy>,
    /// The timeout of transactions whose clients set none, such as 60s [default: none].
    #[arg(long, value_name = "TIME")]
    transaction_timeout: Option<Span>,
    /// The directory that LOAD CSV reads file:/// URLs from [default: none].
    #[arg(long, value_name = "DIR")]
    load_csv_dir: Option<PathBuf>,
    /// The hosts that LOAD CSV may download from, separated by commas [default: none].
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    load_csv_hosts: Option<Vec<AllowedHost>>,
}

impl ResourceArgs {
    /// These flags, over the environment, over the file.
    pub(super) fn gather(
        self,
        variable: &impl Fn(&str) -> Option<String>,
        file: Self,
    ) -> Result<ResourceLimits, ClusterError> {
        let size =
            |flag, name, file| number(flag, variable, name, file).map(|size| size.map(|Size(bytes)| bytes));
        let timeout = number(
            self.transaction_timeout,
            variable,
            "KOTOBA_TRANSACTION_TIMEOUT",
            file.transaction_timeout,
        )?;
        let hosts = variable("KOTOBA_LOAD_CSV_HOSTS").map(|hosts| hosts.split(',').map(str::parse).collect());
        let hosts = hosts.transpose().map_err(|why: String| {
            ClusterError::new(ErrorCode::Usage, format!("KOTOBA_LOAD_CSV_HOSTS: {why}"))
        })?;
        let mut limits = ResourceLimits::default();
        limits.memory_bytes = size(self.memory, "KOTOBA_MEMORY", file.memory)?;
        limits.query_memory_bytes = size(self.query_memory, "KOTOBA_QUERY_MEMORY", file.query_memory)?;
        limits.statement_memory_bytes =
            size(self.statement_memory, "KOTOBA_STATEMENT_MEMORY", file.statement_memory)?;
        limits.transaction_memory_bytes =
            size(self.transaction_memory, "KOTOBA_TRANSACTION_MEMORY", file.transaction_memory)?;
        limits.projection_memory_bytes =
            size(self.projection_memory, "KOTOBA_PROJECTION_MEMORY", file.projection_memory)?;
        limits.full_copy =
            number(self.full_copy, variable, "KOTOBA_FULL_COPY", file.full_copy)?.unwrap_or_default();
        limits.transaction_timeout = timeout.map(Into::into);
        limits.load_csv_dir = self
            .load_csv_dir
            .or_else(|| variable("KOTOBA_LOAD_CSV_DIR").map(PathBuf::from))
            .or(file.load_csv_dir);
        limits.load_csv_hosts = self.load_csv_hosts.or(hosts).or(file.load_csv_hosts).unwrap_or_default();
        limits.check()?;
        Ok(limits)
    }
}

/// The default tuning is for a node of 1 GiB. A smaller one scales all storage caches down, and a larger one scales the read cache up.
pub(super) fn default_tuning(limits: &ResourceLimits) -> Tuning {
    const DEFAULT_MIB: u64 = 1 << 10;
    const READ_CACHE_SCALE_MAX: u64 = 256;
    let memory = limits.memory_bytes.or_else(|| Some(process::memory_limit()?.0));
    let (mib, mut tuning) = (memory.map_or(DEFAULT_MIB, |bytes| bytes >> 20), Tuning::default());
    for (bytes, scale_max) in [
        (&mut tuning.log.cache_bytes, 1),
        (&mut tuning.store.write_buffer_bytes, 1),
        (&mut tuning.store.cache_bytes, READ_CACHE_SCALE_MAX),
    ] {
        *bytes = *bytes * mib.clamp(DEFAULT_MIB / 8, scale_max * DEFAULT_MIB) / DEFAULT_MIB;
    }
    tuning
}

/// Bytes, as a number or with a binary unit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size(pub(super) u64);

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let units = [("KiB", 10), ("MiB", 20), ("GiB", 30), ("TiB", 40), ("", 0)];
        let bytes =
            |(unit, shift)| text.strip_suffix(unit)?.trim().parse::<u64>().ok()?.checked_mul(1_u64 << shift);
        units
            .into_iter()
            .find_map(bytes)
            .map(Self)
            .ok_or_else(|| "expected bytes, or a size such as 512MiB or 4GiB".to_owned())
    }
}

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match toml::Value::deserialize(deserializer)? {
            toml::Value::String(text) => text,
            other => other.to_string(),
        };
        text.parse().map_err(de::Error::custom)
    }
}
