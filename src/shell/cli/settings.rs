//! A node's settings: flags, then the environment, then a TOML file, then defaults.

use std::{
    fmt::Display,
    fs,
    net::{SocketAddr, ToSocketAddrs as _},
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use clap::ValueEnum;
use kotoba_base::level::FeatureLevel;
use kotoba_placement::NodeId;
use kotoba_rpc::types::settings::{Setting, parse_rebuild_delay};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::secret::ClusterSecret,
    types::{
        ClusterConfig, LogTuning, MembershipConfig, NetworkTuning, RaftTuning, ReplicationConfig,
        ResourceLimits, StoreTuning, TlsConfig, Tuning,
    },
};
use kotoba_server::service::bolt::BoltConfig;
use serde::{Deserialize, Deserializer, de};

use super::{
    archive::ArchiveArgs,
    args::{BoltArgs, NodeArgs},
    connect::DEFAULT_ADDRESS,
    first_admin::AdminArgs,
    log_files::LogArgs,
    logging::LogFormat,
    removed::WhenRemoved,
    resources::{ResourceArgs, default_tuning},
    secret::{SecretArgs, SecretMode},
};

/// The id of a node that has neither an id nor peers.
const LOCAL_NODE_ID: &str = "local";

/// Everything a node needs to start, checked.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Settings {
    pub(super) node_id: NodeId,
    /// It has the default id, as on a first try.
    pub(super) is_unnamed: bool,
    /// The advertised address, as it was given.
    pub(super) address: String,
    pub(super) listen: SocketAddr,
    pub(super) peers: Vec<String>,
    pub(super) data_dir: PathBuf,
    /// `None` if not set.
    pub(super) partitions: Option<u32>,
    /// `None` if not set.
    pub(super) replication_factor: Option<u32>,
    pub(super) tls: Option<TlsConfig>,
    pub(super) cluster_secret: Option<ClusterSecret>,
    /// Empty if not set.
    pub(super) zone: String,
    pub(super) tie_breaker: bool,
    /// `None`: off.
    pub(super) rebuild_after: Setting<Option<Duration>>,
    pub(super) max_feature_level: FeatureLevel,
    /// Where Neo4j's drivers are served, if they are.
    pub(super) bolt: Option<BoltConfig>,
    pub(super) without_passwords: bool,
    pub(super) insecure: bool,
    pub(super) archive: ArchiveArgs,
    pub(super) logs: LogArgs,
    pub(super) admin: AdminArgs,
    pub(super) log_format: LogFormat,
    pub(super) when_removed: WhenRemoved,
    pub(super) tuning: Tuning,
    pub(super) limits: ResourceLimits,
    pub(super) replication: ReplicationConfig,
    pub(super) membership: MembershipConfig,
}

/// The file: the flags' names with underscores, and a table for each kind of tuning.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    node_id: Option<String>,
    address: Option<String>,
    advertised_address: Option<String>,
    log_format: Option<LogFormat>,
    when_removed: Option<WhenRemoved>,
    peers: Option<Vec<String>>,
    data_dir: Option<PathBuf>,
    partitions: Option<u32>,
    replication_factor: Option<u32>,
    zone: Option<String>,
    tie_breaker: Option<bool>,
    insecure: Option<bool>,
    rebuild_after: Option<String>,
    max_feature_level: Option<u32>,
    bolt_address: Option<String>,
    bolt_advertised_address: Option<String>,
    bolt_tls_cert: Option<PathBuf>,
    bolt_tls_key: Option<PathBuf>,
    bolt_defer_uniqueness: Option<bool>,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    tls_ca: Option<PathBuf>,
    cluster_secret_file: Option<PathBuf>,
    cluster_secret_mode: Option<SecretMode>,
    archive: Option<String>,
    archive_recipients_file: Option<PathBuf>,
    archive_interval: Option<Span>,
    archive_full_interval: Option<Span>,
    archive_keep: Option<Span>,
    audit_log: Option<PathBuf>,
    slow_log: Option<PathBuf>,
    slow_threshold: Option<Span>,
    log_values: Option<bool>,
    admin_password_file: Option<PathBuf>,
    admin_user: Option<String>,
    limits: ResourceArgs,
    raft: RaftTable,
    log: LogTable,
    store: StoreTable,
    network: NetworkTable,
    replication: ReplicationTable,
    membership: MembershipTable,
}

/// A duration as people write it: "150ms", "2s".
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Span(Duration);

impl FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        humantime::parse_duration(text)
            .map(Self)
            .map_err(|error| format!("{text:?} is no duration such as \"150ms\": {error}"))
    }
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

impl From<Span> for Duration {
    fn from(span: Span) -> Self {
        span.0
    }
}

/// A table whose entries replace the fields of the same names.
macro_rules! table {
    ($name:ident for $target:ty { $($(#[$meta:meta])* $field:ident: $kind:ty),* $(,)? }) => {
        #[derive(Clone, Debug, Default, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        struct $name { $($(#[$meta])* $field: Option<$kind>),* }

        impl $name {
            fn onto(self, tuning: &mut $target) {
                $(if let Some(value) = self.$field { tuning.$field = value.into(); })*
            }
        }
    };
}

table!(RaftTable for RaftTuning {
    heartbeat_interval: Span, election_timeout: Span, hibernation: Span,
    #[serde(alias = "hesitation")] election_delay: Span,
    keep_bytes: u64, lease_promise: Span, clock_drift_ppm: u32,
});
table!(LogTable for LogTuning {
    segment_bytes: u64, cache_bytes: u64, disk_budget_bytes: u64,
    disk_reserve_bytes: u64, disk_full_poll_interval: Span,
});
table!(StoreTable for StoreTuning {
    cache_bytes: u64, write_buffer_bytes: u64, bloom_bits_per_key: u32, compaction_threads: usize,
    persist_interval: Span,
});
table!(NetworkTable for NetworkTuning {
    connect_timeout: Span, keep_alive_interval: Span, keep_alive_timeout: Span, reconnect_backoff_min: Span,
    reconnect_backoff_max: Span, snapshot_bytes_per_second: u64, request_timeout: Span, shutdown_timeout: Span,
});
table!(ReplicationTable for ReplicationConfig { full_sync_interval: Span });
table!(MembershipTable for MembershipConfig {
    heartbeat_interval: Span, failure_detection_interval: Span, max_missed_heartbeats: u32, failure_timeout: Span,
    gossip_interval: Span,
});

impl Settings {
    /// Puts the settings together. `environment` looks up a variable.
    pub(super) fn gather(
        args: NodeArgs,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ClusterError> {
        // An empty variable counts as unset.
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let path = |name: &str| variable(name).map(PathBuf::from);
        let file = match args.config.or_else(|| path("KOTOBA_CONFIG")) {
            Some(path) => File::read(&path)?,
            None => File::default(),
        };
        let from_environment =
            || variable("KOTOBA_PEERS").map(|text| text.split(',').map(str::to_owned).collect());
        let peers: Vec<String> = args.peers.or_else(from_environment).or(file.peers).unwrap_or_default();
        let node_id = args.node_id.or_else(|| variable("KOTOBA_NODE_ID")).or(file.node_id);
        let is_unnamed = node_id.is_none();
        let node_id = node_id.or_else(|| peers.is_empty().then(|| LOCAL_NODE_ID.to_owned()));
        let node_id = node_id
            .map(NodeId)
            .ok_or_else(|| usage("--node-id is missing: a node with peers needs a name"))?;
        if !node_id.is_valid() {
            return Err(usage(format!(
                "{:?} cannot be a node id: it has white space or a wrong length",
                node_id.0
            )));
        }
        let address = args.address.or_else(|| variable("KOTOBA_ADDRESS")).or(file.address);
        let address = address.unwrap_or_else(|| DEFAULT_ADDRESS.to_owned());
        let data_dir = args.data_dir.or_else(|| path("KOTOBA_DATA_DIR")).or(file.data_dir);
        let partitions = number(args.partitions, &variable, "KOTOBA_PARTITIONS", file.partitions)?;
        let replication_factor =
            number(args.replication_factor, &variable, "KOTOBA_REPLICATION_FACTOR", file.replication_factor)?;
        let zone = args.zone.or_else(|| variable("KOTOBA_ZONE")).or(file.zone).unwrap_or_default();
        if !zone.is_empty() && !NodeId(zone.clone()).is_valid() {
            return Err(usage(format!("{zone:?} cannot be a zone: it has white space or a wrong length")));
        }
        let tie_breaker = args.tie_breaker
            || match variable("KOTOBA_TIE_BREAKER") {
                Some(text) => text
                    .parse()
                    .map_err(|_| usage(format!("KOTOBA_TIE_BREAKER is {text:?}, not true or false")))?,
                None => file.tie_breaker.unwrap_or(false),
            };
        let level =
            number(args.max_feature_level, &variable, "KOTOBA_MAX_FEATURE_LEVEL", file.max_feature_level)?;
        let max_feature_level = level
            .map_or(Ok(FeatureLevel::CURRENT), FeatureLevel::try_from)
            .map_err(|unknown| usage(unknown.to_string()))?;
        let bolt = bolt_config(
            BoltArgs {
                bolt_address: args
                    .bolt
                    .bolt_address
                    .or_else(|| variable("KOTOBA_BOLT_ADDRESS"))
                    .or(file.bolt_address),
                bolt_advertised_address: args
                    .bolt
                    .bolt_advertised_address
                    .or_else(|| variable("KOTOBA_BOLT_ADVERTISED_ADDRESS"))
                    .or(file.bolt_advertised_address),
                bolt_tls_cert: args
                    .bolt
                    .bolt_tls_cert
                    .or_else(|| path("KOTOBA_BOLT_TLS_CERT"))
                    .or(file.bolt_tls_cert),
                bolt_tls_key: args
                    .bolt
                    .bolt_tls_key
                    .or_else(|| path("KOTOBA_BOLT_TLS_KEY"))
                    .or(file.bolt_tls_key),
                ..args.bolt
            },
            number(
                args.bolt.bolt_defer_uniqueness.then_some(true),
                &variable,
                "KOTOBA_BOLT_DEFER_UNIQUENESS",
                file.bolt_defer_uniqueness,
            )?,
        )?;
        let tls = TlsConfig::from_parts(
            args.tls.tls_cert.or_else(|| path("KOTOBA_TLS_CERT")).or(file.tls_cert),
            args.tls.tls_key.or_else(|| path("KOTOBA_TLS_KEY")).or(file.tls_key),
            args.tls.tls_ca.or_else(|| path("KOTOBA_TLS_CA")).or(file.tls_ca),
        )?;
        let limits = args.limits.gather(&variable, file.limits)?;
        let mut tuning = default_tuning(&limits);
        file.raft.onto(&mut tuning.raft);
        file.log.onto(&mut tuning.log);
        file.store.onto(&mut tuning.store);
        file.network.onto(&mut tuning.network);
        tuning.check()?;
        let mut membership = MembershipConfig::default();
        file.membership.onto(&mut membership);
        membership.check()?;
        let mut replication = ReplicationConfig::default();
        file.replication.onto(&mut replication);
        let listen = resolve("--address", &address)?;
        let advertised = args
            .advertised_address
            .or_else(|| variable("KOTOBA_ADVERTISED_ADDRESS"))
            .or(file.advertised_address);
        let address = reachable("--advertised-address", advertised)?.unwrap_or(address);
        let settings = Self {
            listen,
            log_format: choice(args.log_format, &variable, "KOTOBA_LOG_FORMAT", file.log_format)?,
            when_removed: choice(args.when_removed, &variable, "KOTOBA_WHEN_REMOVED", file.when_removed)?,
            bolt,
            without_passwords: args.without_passwords,
            insecure: number(args.insecure.then_some(true), &variable, "KOTOBA_INSECURE", file.insecure)?
                .unwrap_or(false),
            archive: args.archive.gather(
                &variable,
                ArchiveArgs {
                    archive: file.archive,
                    archive_recipients_file: file.archive_recipients_file,
                    archive_interval: file.archive_interval,
                    archive_full_interval: file.archive_full_interval,
                    archive_keep: file.archive_keep,
                },
            )?,
            logs: args.logs.gather(
                &variable,
                LogArgs {
                    audit_log: file.audit_log,
                    slow_log: file.slow_log,
                    slow_threshold: file.slow_threshold,
                    log_values: file.log_values,
                },
            )?,
            admin: args.admin.gather(
                &variable,
                AdminArgs { admin_password_file: file.admin_password_file, admin_user: file.admin_user },
            )?,
            peers: peers_of(peers, &address)?,
            data_dir: data_dir.unwrap_or_else(|| default_data_dir(&node_id)),
            node_id,
            is_unnamed,
            address,
            partitions,
            replication_factor,
            tls,
            cluster_secret: args.secret.gather(
                &variable,
                SecretArgs {
                    cluster_secret_file: file.cluster_secret_file,
                    cluster_secret_mode: file.cluster_secret_mode,
                },
            )?,
            zone,
            tie_breaker,
            rebuild_after: rebuild_delay(
                args.rebuild_after
                    .or_else(|| variable("KOTOBA_REBUILD_AFTER"))
                    .or(file.rebuild_after)
                    .as_deref(),
            )?,
            max_feature_level,
            tuning,
            limits,
            replication,
            membership,
        };
        settings.check_counts()?;
        Ok(settings)
    }

    fn check_counts(&self) -> Result<(), ClusterError> {
        if self.partitions == Some(0) {
            let what = format!(
                "--partitions is 0: give 1 to {}, or leave it out for an automatic partition_count",
                kotoba_base::limits::PARTITIONS_MAX
            );
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
        let default = ClusterConfig::default();
        let or = |said: Option<u32>, default| said.map_or(default, |number| number as usize);
        let config = ClusterConfig {
            partition_count: or(self.partitions, default.partition_count),
            replication_factor: or(self.replication_factor, default.replication_factor),
            ..default
        };
        Ok(config.check()?)
    }
}

impl File {
    fn read(path: &Path) -> Result<Self, ClusterError> {
        let text = fs::read_to_string(path).map_err(|error| {
            ClusterError::new(ErrorCode::Configuration, format!("cannot read {}: {error}", path.display()))
        })?;
        toml::from_str(&text).map_err(|error| {
            let line = error.span().map_or(1, |span| 1 + text[..span.start].matches('\n').count());
            let what = format!("{}, in {} line {line}", error.message().trim(), path.display());
            ClusterError::new(ErrorCode::Configuration, what)
        })
    }
}

/// `./kotoba-data/NODE-ID`; a name that would leave that directory is put into one path component.
fn default_data_dir(node_id: &NodeId) -> PathBuf {
    let name: String = node_id.0.chars().map(|c| if matches!(c, '/' | '\\') { '_' } else { c }).collect();
    let name = if name.chars().all(|c| c == '.') { name.replace('.', "_") } else { name };
    Path::new("kotoba-data").join(name)
}

fn rebuild_delay(text: Option<&str>) -> Result<Setting<Option<Duration>>, ClusterError> {
    text.map_or(Ok(Setting::Cluster), |text| parse_rebuild_delay(text.trim()).map(Setting::Node))
}

fn usage(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::Usage, what)
}

pub(super) fn number<T>(
    flag: Option<T>,
    variable: &impl Fn(&str) -> Option<String>,
    name: &str,
    file: Option<T>,
) -> Result<Option<T>, ClusterError>
where
    T: FromStr<Err: Display>,
{
    if flag.is_some() {
        return Ok(flag);
    }
    if let Some(text) = variable(name) {
        let wrong =
            |error| ClusterError::new(ErrorCode::Configuration, format!("{name} is {text:?}: {error}"));
        return text.trim().parse().map(Some).map_err(wrong);
    }
    Ok(file)
}

pub(super) fn choice<T: ValueEnum + Default>(
    flag: Option<T>,
    variable: &impl Fn(&str) -> Option<String>,
    name: &str,
    file: Option<T>,
) -> Result<T, ClusterError> {
    let Some(text) = variable(name).filter(|_| flag.is_none()) else {
        return Ok(flag.or(file).unwrap_or_default());
    };
    T::from_str(text.trim(), true).map_err(|_| {
        let values = T::value_variants().iter().filter_map(T::to_possible_value);
        let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
        ClusterError::new(ErrorCode::Configuration, format!("{name} is {text:?}, not {}", names.join(" or ")))
    })
}

/// Checks an advertised address. It is not resolved, since this machine may not know the name yet.
fn reachable(flag: &str, address: Option<String>) -> Result<Option<String>, ClusterError> {
    let is_anywhere = |address: &str| address.parse::<SocketAddr>().is_ok_and(|at| at.ip().is_unspecified());
    match address {
        Some(address)
            if !is_host_and_port(&address) || address.contains(['/', ' ']) || is_anywhere(&address) =>
        {
            Err(usage(format!("{flag} {address:?} is no HOST:PORT that others can connect to")))
        }
        address => Ok(address),
    }
}

fn resolve(flag: &str, address: &str) -> Result<SocketAddr, ClusterError> {
    // A failed DNS lookup may be transient, and supervisors do not restart after a usage error.
    let code = if is_host_and_port(address) { ErrorCode::AddressInUse } else { ErrorCode::Usage };
    let wrong = |why: String| ClusterError::new(code, format!("{flag} {address:?} cannot be used: {why}"));
    address
        .to_socket_addrs()
        .map_err(|error| wrong(error.to_string()))?
        .next()
        .ok_or_else(|| wrong("the name has no address".into()))
}

/// How Neo4j's drivers are served, if they are.
fn bolt_config(said: BoltArgs, defers_uniqueness: Option<bool>) -> Result<Option<BoltConfig>, ClusterError> {
    let listen = match said.bolt_address.as_deref() {
        Some("off") => return Ok(None),
        address => address.map(|address| resolve("--bolt-address", address)).transpose()?,
    };
    let advertised = said.bolt_advertised_address;
    if let Some(address) = advertised.as_ref().filter(|address| !is_host_and_port(address)) {
        return Err(usage(format!("--bolt-advertised-address {address:?} is not of the form HOST:PORT")));
    }
    if said.bolt_tls_cert.is_some() != said.bolt_tls_key.is_some() {
        return Err(usage("--bolt-tls-cert and --bolt-tls-key need each other"));
    }
    Ok(Some(BoltConfig {
        listen,
        advertised,
        certificate: said.bolt_tls_cert.zip(said.bolt_tls_key),
        defers_uniqueness: defers_uniqueness.map_or(Setting::Cluster, Setting::Node),
    }))
}

fn is_host_and_port(address: &str) -> bool {
    address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0))
}

/// The peers without white space, repetitions and this node itself.
fn peers_of(listed: Vec<String>, own: &str) -> Result<Vec<String>, ClusterError> {
    let mut peers: Vec<String> = Vec::new();
    for peer in listed {
        let peer = peer.trim();
        if !is_host_and_port(peer) {
            return Err(usage(format!("--peers names {peer:?}, which is not of the form HOST:PORT")));
        }
        if peer != own && !peers.iter().any(|known| known == peer) {
            peers.push(peer.to_owned());
        }
    }
    Ok(peers)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, io::Write as _};

    use super::*;

    fn gather(args: NodeArgs, environment: &[(&str, &str)]) -> Result<Settings, ClusterError> {
        let environment: BTreeMap<&str, &str> = environment.iter().copied().collect();
        Settings::gather(args, |name| environment.get(name).map(|value| (*value).to_owned()))
    }

    fn file(text: &str) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    fn named(id: &str) -> NodeArgs {
        NodeArgs { node_id: Some(id.into()), ..NodeArgs::default() }
    }

    #[test]
    fn defaults_are_the_documented_ones() {
        let settings = gather(named("n1"), &[]).unwrap();
        assert_eq!(settings.listen, "127.0.0.1:8080".parse().unwrap());
        assert_eq!(settings.data_dir, Path::new("kotoba-data/n1"));
        assert_eq!((settings.partitions, settings.replication_factor), (None, None));
        assert_eq!(settings.max_feature_level, FeatureLevel::CURRENT);
        assert_eq!(settings.tuning, default_tuning(&settings.limits));
        assert_eq!(gather(named(".."), &[]).unwrap().data_dir, Path::new("kotoba-data/__"));
    }

    #[test]
    fn a_flag_wins_over_the_environment_which_wins_over_the_file() {
        let file =
            file("node_id = \"file\"\naddress = \"127.0.0.1:3\"\npartitions = 3\nreplication_factor = 5\n");
        let path = file.path().to_str().unwrap();
        let mut args = NodeArgs { partitions: Some(1), ..NodeArgs::default() };
        let environment =
            [("KOTOBA_CONFIG", path), ("KOTOBA_PARTITIONS", "2"), ("KOTOBA_ADDRESS", "127.0.0.1:2")];
        let settings = gather(args.clone(), &environment).unwrap();
        assert_eq!(settings.node_id, NodeId("file".into()));
        assert_eq!(settings.listen.port(), 2);
        assert_eq!((settings.partitions, settings.replication_factor), (Some(1), Some(5)));
        args.partitions = None;
        assert_eq!(gather(args, &environment).unwrap().partitions, Some(2));
    }

    #[test]
    fn the_file_tunes_and_refuses_what_it_does_not_know() {
        let with = |text: &str| {
            let file = file(text);
            let args = NodeArgs { config: Some(file.path().to_owned()), ..named("n") };
            gather(args, &[])
        };
        let settings =
            with("[raft]\nelection_timeout = \"1s 500ms\"\n[log]\nsegment_bytes = 8388608\n").unwrap();
        assert_eq!(settings.tuning.raft.election_timeout, Duration::from_millis(1500));
        assert_eq!(settings.tuning.log.segment_bytes, 8 << 20);
        for name in ["hesitation", "election_delay"] {
            let settings = with(&format!("[raft]\n{name} = \"50ms\"\n")).unwrap();
            assert_eq!(settings.tuning.raft.election_delay, Duration::from_millis(50), "{name}");
        }
        let comparing = with("[replication]\nfull_sync_interval = \"0s\"\n").unwrap();
        assert_eq!(comparing.replication.full_sync_interval, Duration::ZERO);
        for (text, part) in [
            ("nodeid = \"x\"", "unknown field `nodeid`"),
            ("\n[raft]\nelection = \"1s\"", "line 3"),
            ("[raft]\nelection_timeout = 150", "line 2"),
            ("[raft]\nelection_timeout = \"soon\"", "no duration such as \"150ms\""),
            ("[raft]\nelection_timeout = \"10ms\"", "raft.election_timeout"),
            ("[limits]\nmemory = \"lots\"", "such as 512MiB"),
            ("[limits]\nstatement_memory = 5", "statement_memory"),
            ("rebuild_after = \"0s\"", "at least 1s"),
            ("rebuild_after = \"never\"", "or off"),
            ("partitions = 0", "partition_count"),
            ("max_feature_level = 0", "feature levels 1 to"),
            ("partitions = -1", "line 1"),
            ("peers = [\"nowhere\"]", "HOST:PORT"),
            ("tls_cert = \"a.pem\"", "tls"),
        ] {
            let error = with(text).unwrap_err();
            assert_eq!(error.code().exit_status().number(), 2, "{text}");
            assert!(error.to_string().contains(part), "{text}: {error}");
            assert!(!error.what().contains('\n'), "one sentence: {error}");
        }
    }

    #[test]
    fn limits_take_units_and_scale_the_storage_caches() {
        let file = file("[limits]\nmemory = \"512MiB\"\nprojection_memory = 7\ntransaction_timeout = \"1s\"");
        let environment =
            [("KOTOBA_CONFIG", file.path().to_str().unwrap()), ("KOTOBA_TRANSACTION_TIMEOUT", "2m")];
        let Settings { limits, tuning, .. } = gather(named("n"), &environment).unwrap();
        assert_eq!((limits.memory_bytes, limits.projection_memory_bytes), (Some(512 << 20), Some(7)));
        assert_eq!(limits.transaction_timeout, Some(Duration::from_secs(120)));
        assert_eq!((tuning.store.write_buffer_bytes, tuning.store.cache_bytes), (32 << 20, 16 << 20));
        let with = |memory| gather(named("n"), &[("KOTOBA_MEMORY", memory)]).unwrap().tuning;
        assert_eq!(with("1GiB"), Tuning::default());
        for (memory, cache_mib) in [("16GiB", 512), ("4TiB", 8192)] {
            let store = with(memory).store;
            assert_eq!((store.write_buffer_bytes, store.cache_bytes), (64 << 20, cache_mib << 20));
        }
    }

    #[test]
    fn a_name_that_does_not_resolve_is_no_usage_error() {
        // This name fails before any name server is asked.
        assert_eq!(resolve("--address", "a\0b:80").unwrap_err().code().exit_status().number(), 1);
    }

    #[test]
    fn the_rebuild_delay_is_a_duration_or_off() {
        for (flag, variable, seconds) in
            [(None, "", Some(300)), (None, "off", None), (Some("1h"), "off", Some(3600))]
        {
            let args = NodeArgs { rebuild_after: flag.map(str::to_owned), ..named("n") };
            let settings = gather(args, &[("KOTOBA_REBUILD_AFTER", variable)]).unwrap();
            assert_eq!(
                settings.rebuild_after.or_cluster(|| Some(Duration::from_mins(5))),
                seconds.map(Duration::from_secs)
            );
        }
    }

    #[test]
    fn the_own_address_is_no_peer() {
        let peers = vec!["127.0.0.1:8080".into(), " h:1".into(), "h:1".into()];
        let settings = gather(NodeArgs { peers: Some(peers), ..named("n") }, &[]).unwrap();
        assert_eq!(settings.peers, ["h:1"]);
    }

    #[test]
    fn what_cannot_be_used_is_named() {
        assert!(
            gather(NodeArgs::default(), &[("KOTOBA_PEERS", "h:1")])
                .unwrap_err()
                .to_string()
                .contains("--node-id")
        );
        assert!(gather(named("a b"), &[]).unwrap_err().to_string().contains("a b"));
        let error = gather(named("n"), &[("KOTOBA_PARTITIONS", "many")]).unwrap_err();
        assert!(error.to_string().contains("KOTOBA_PARTITIONS"), "{error}");
        let args = NodeArgs { address: Some("127.0.0.1".into()), ..named("n") };
        assert_eq!(gather(args, &[]).unwrap_err().code(), ErrorCode::Usage);
    }
}
