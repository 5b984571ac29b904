//! Without a command: runs a node until it is told to stop.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    pin::pin,
    process::ExitCode,
    sync::OnceLock,
    time::Duration,
};

use futures_util::{FutureExt as _, future::FusedFuture as _};
use kotoba_node::launch::default_loader;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::fs;
use kotoba_server::{
    service::audit::Logs,
    start::{self, NodeConfig, RunningNode},
};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::sleep,
};

use super::{
    connect::DEFAULT_ADDRESS,
    removed::{self, WhenRemoved},
    settings::Settings,
};

/// How often the node is checked for failure, the only reason for it to stop by itself.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// 128 + SIGHUP, as shells report it. Such a stop was not requested, so a supervisor should restart the program.
const HANGUP_STATUS: u8 = 129;

pub(super) async fn run(settings: Settings) -> Result<ExitCode, ClusterError> {
    let Settings { log_format: log, when_removed, listen, .. } = settings;
    let tls = settings.tls.clone();
    log.begin();
    fs::raise_open_files_max();
    // The handlers are installed before the node starts, so that a graceful stop works from the beginning.
    let (signal, status) = (stop_signal()?, OnceLock::new());
    let mut stop = pin!(signal.map(|code| _ = status.set(code)).fuse());
    let stopped = || Ok(status.get().copied().unwrap_or(ExitCode::SUCCESS));
    let Err(error) = run_node(settings, &mut stop).await else { return stopped() };
    let failed = |error: &ClusterError| {
        log.report(error);
        Ok(ExitCode::from(error.code().exit_status().number()))
    };
    if error.code() != ErrorCode::Removed || when_removed == WhenRemoved::Fail {
        return failed(&error);
    }
    log.report(&error);
    if when_removed == WhenRemoved::Wait && !stop.is_terminated() {
        log.say("removed: waiting to be stopped");
        tokio::select! {
            biased;
            () = stop => {}
            Err(error) = removed::wait(listen, tls.as_ref()) => return failed(&error),
        }
    }
    stopped()
}

async fn run_node(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), ClusterError> {
    let log = settings.log_format;
    if settings.listen.ip().is_unspecified() && settings.address == settings.listen.to_string() {
        tracing::warn!(
            "other machines cannot connect to {}: say where they can with --advertised-address",
            settings.address
        );
    }
    let welcome = settings
        .is_unnamed
        .then(|| Welcome { data_dir: settings.data_dir.clone(), is_encrypted: settings.tls.is_some() });
    let (first_admin, archive) = (settings.admin.read()?, settings.archive.open()?);
    let (logs, log_writers) = settings.logs.open(&settings.node_id)?;
    let config = NodeConfig { first_admin, archive, logs, ..settings.into_node_config() };
    let node = start::start(config, default_loader()).await?;
    let (services, address) = (node.services.clone(), node.address);
    let ready = kotoba_runtime::spawn(async move {
        services.ready().await;
        log.say(&format!("ready {address}"));
        if let Some(welcome) = welcome {
            let bolt = services.serving().ok().and_then(|serving| services.bolt_address(serving));
            log.say(&welcome.text(address, bolt.as_deref()));
        }
    });
    let outcome = tokio::select! {
        biased;
        () = stop => node.stop().await,
        () = end_of(&node) => node.ended().await,
    };
    ready.abort();
    log_writers.close().await;
    outcome
}

impl Settings {
    /// Without the first admin, the archive and the logs, whose files have to be opened.
    pub(super) fn into_node_config(self) -> NodeConfig {
        NodeConfig {
            node_id: self.node_id,
            listen: self.listen,
            address: Some(self.address),
            data_dir: self.data_dir,
            peers: self.peers,
            expected: Vec::new(),
            partition_count: self.partitions,
            replication_factor: self.replication_factor,
            tuning: self.tuning,
            limits: self.limits,
            tls: self.tls,
            cluster_secret: self.cluster_secret,
            zone: self.zone,
            tie_breaker: self.tie_breaker,
            replication: self.replication,
            membership: self.membership,
            rebuild_after: self.rebuild_after,
            max_feature_level: self.max_feature_level,
            bolt: self.bolt,
            without_passwords: self.without_passwords,
            insecure: self.insecure,
            first_admin: None,
            archive: None,
            logs: Logs::default(),
        }
    }
}

/// The welcome message for a first-time user.
struct Welcome {
    data_dir: PathBuf,
    is_encrypted: bool,
}

impl Welcome {
    fn text(&self, mut address: SocketAddr, bolt: Option<&str>) -> String {
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let (web, driver) = if self.is_encrypted { ("https", "neo4j+s") } else { ("http", "neo4j") };
        let bolt = bolt.map_or_else(|| "off".to_owned(), |bolt| format!("{driver}://{bolt}"));
        let endpoints = if address.to_string() == DEFAULT_ADDRESS {
            String::new()
        } else {
            format!(" --endpoints {address}")
        };
        let build = match kotoba_query::IS_UNOPTIMISED {
            true => {
                "\nThis build is not optimised. For real data, use `cargo run --release` or `cargo install`."
            }
            false => "",
        };
        format!(
            "\n  Web console  {web}://{address}/\n  Bolt         {bolt}\n  Data         {}\n\n\
             Next: open the web console, or in another terminal run\n  \
             kotoba-cluster import{endpoints} FILE.csv --label NAME\n  \
             kotoba-cluster query{endpoints}\n\
             Ctrl-c stops the node and keeps its data.{build}",
            self.data_dir.display()
        )
    }
}

async fn end_of(node: &RunningNode) {
    while !node.has_ended() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Resolves to the exit status at ctrl-c, SIGTERM or SIGHUP.
pub(super) fn stop_signal() -> Result<impl Future<Output = ExitCode>, ClusterError> {
    let listen = |kind| {
        signal(kind).map_err(|error| {
            ClusterError::new(ErrorCode::Internal, format!("cannot listen for signals: {error}"))
        })
    };
    let (mut terminate, mut interrupt) = (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    let mut hangup = (!ignores_hangups()).then(|| listen(SignalKind::hangup())).transpose()?;
    Ok(async move {
        tokio::select! {
            biased;
            _ = terminate.recv() => ExitCode::SUCCESS,
            _ = interrupt.recv() => ExitCode::SUCCESS,
            Some(()) = async { hangup.as_mut()?.recv().await } => ExitCode::from(HANGUP_STATUS),
        }
    })
}

/// Whether the process was started with `nohup`, if the system reports that (`man 5 proc`). A handler would undo it.
fn ignores_hangups() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    ignored.is_some_and(|signals| signals >> (SignalKind::hangup().as_raw_value() - 1) & 1 == 1)
}
