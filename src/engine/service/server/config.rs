//! The settings, errors and events of a [`Server`](super::Server).

use std::{
    error::Error,
    fmt,
    io::{self, Write as _},
    path::PathBuf,
    sync::Arc,
};

use kotoba_host::{Event, PacketError, ReplicaId, StartError};

use crate::Settings;

/// The settings of a server. Begin with [`ServerConfig::new`], then change fields.
#[derive(Clone)]
#[non_exhaustive]
pub struct ServerConfig {
    /// Identity, addresses, sessions, timing and limits. Each address is `host:port`.
    pub settings: Settings,
    /// The member's data; created if missing.
    pub directory: PathBuf,
    /// Where to listen, if not at this member's address.
    pub listen: Option<String>,
    /// How members authenticate each other.
    pub security: Security,
    /// Called for each event, and must not block. Default: prints a line to standard error.
    pub on_event: Arc<dyn Fn(&ServerEvent) + Send + Sync>,
}

impl ServerConfig {
    /// The defaults for a member with these settings.
    pub fn new(settings: Settings, directory: impl Into<PathBuf>) -> Self {
        let id = settings.id.0;
        let on_event = Arc::new(move |event: &ServerEvent| {
            _ = io::stderr().write_all(format!("member {id}: {event}\n").as_bytes());
        });
        Self { settings, directory: directory.into(), listen: None, security: Security::Loopback, on_event }
    }
}

impl fmt::Debug for ServerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerConfig")
            .field("settings", &self.settings)
            .field("directory", &self.directory)
            .field("listen", &self.listen)
            .field("security", &self.security)
            .finish_non_exhaustive()
    }
}

/// How members, or a member and its clients, authenticate each other. Anyone who may connect can read and change all data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Security {
    /// No authentication, so the server listens only on a loopback address. The default.
    Loopback,
    /// No authentication, on any address.
    DangerPlaintext,
    /// Mutual TLS, with PEM files. New connections use renewed files within a second.
    Tls {
        /// The certificate authority. That of the members must sign their certificates and no others.
        ca: PathBuf,
        /// This side's certificate. A member's names the host of its address.
        certificate: PathBuf,
        /// Its private key.
        key: PathBuf,
    },
}

/// An event to log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerEvent {
    /// A change in a group or a disk.
    Host(Event),
    /// The connection to a member has failed for this reason. Repeats are reported every 10 s.
    Unreachable(ReplicaId, String),
    /// A packet was dropped. Repeats are reported every 10 s.
    BadPacket(PacketError),
    /// The certificate files have changed. If they are unusable for this reason, the earlier ones stay in use.
    CertificatesRenewed(Result<(), String>),
}

impl fmt::Display for ServerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(event) => event.fmt(f),
            Self::Unreachable(id, reason) => write!(f, "member {} is unreachable: {reason}", id.0),
            Self::BadPacket(error) => error.fmt(f),
            Self::CertificatesRenewed(Ok(())) => f.write_str("new connections use the renewed certificates"),
            Self::CertificatesRenewed(Err(reason)) => {
                write!(f, "the earlier certificates stay in use: {reason}")
            }
        }
    }
}

/// Why a server or a replica cannot start or continue.
#[non_exhaustive]
pub enum ServerError {
    /// The settings or the directory are unusable.
    Start(StartError),
    /// An address, a port or a TLS file is unusable.
    Network(String),
    /// A replica cannot start, or has stopped.
    Replica(String),
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start(error) => error.fmt(f),
            Self::Network(reason) | Self::Replica(reason) => f.write_str(reason),
        }
    }
}

/// Prints the message, because `main` reports its error with `Debug`.
impl fmt::Debug for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for ServerError {}
