//! The audit log's line for a gRPC call.

use std::{net::SocketAddr, sync::Arc};

use kotoba_node::users::Login;
use kotoba_placement::database::DEFAULT_NAME;
use kotoba_rpc::{
    net::{client_address, database},
    wire::errors::CODE_KEY,
};
use tonic::codegen::http;

use super::methods::Requirement;
use crate::service::{
    Services,
    audit::{CallDetails, Entry, INTERRUPTED, OK},
};

/// These return no data of the graph, or log their own statements. Only their failures are logged.
const ROUTINE: [&str; 6] =
    ["GetClusterConfig", "ListMembers", "Status", "GetHistory", "GetAnchors", "Transact"];

/// These are logged before their outcome is known.
const STREAMS: [&str; 5] = ["ExecuteStream", "GetEntityStream", "BackupPartition", "Changes", "FetchState"];

/// Writes its line on drop, so that a cancelled call is logged too.
pub(super) struct CallRecord {
    services: Services,
    method: String,
    address: Option<SocketAddr>,
    login: Login,
    database: Arc<str>,
    details: Arc<CallDetails>,
}

impl CallRecord {
    /// Whether a path is that of a method that a client can call, and the node has an audit log.
    pub(super) fn is_wanted(services: &Services, path: &str) -> bool {
        services.audit_log().is_some()
            && !matches!(Requirement::of(path), Requirement::Public | Requirement::Peer)
    }

    /// For a call that the gate has decided on.
    pub(super) fn of(services: &Services, call: &mut http::request::Parts) -> Self {
        let details = Arc::<CallDetails>::default();
        call.extensions.insert(Arc::clone(&details));
        let named = || {
            call.headers
                .get(database::HEADER)
                .and_then(|name| name.to_str().ok())
                .map_or(DEFAULT_NAME.into(), |name| format!("{name:.100}").into())
        };
        let serving = call.extensions.get::<Services>().and_then(|services| services.member().ok());
        Self {
            services: services.clone(),
            method: format!("{:.100}", call.uri.path().rsplit('/').next().unwrap_or_default()),
            address: client_address(&call.extensions),
            login: call.extensions.get().cloned().unwrap_or_default(),
            database: serving.map_or_else(named, |serving| Arc::clone(&serving.transactions.database().name)),
            details,
        }
    }

    pub(super) fn end<B>(self, response: &http::Response<B>) {
        let header = |name| response.headers().get(name)?.to_str().ok();
        self.details.error_code.get_or_init(|| match header("grpc-status") {
            None | Some("0") => String::new(),
            Some(status) => header(CODE_KEY).map_or_else(|| format!("grpc-status {status}"), str::to_owned),
        });
    }
}

impl Drop for CallRecord {
    fn drop(&mut self) {
        let Self { services, method, address, login, database, details } = &*self;
        let outcome = match details.error_code.get().map_or(INTERRUPTED, String::as_str) {
            "" if STREAMS.contains(&&**method) => "opened",
            "" => OK,
            code => code,
        };
        if let Some(audit) = services
            .audit_log()
            .filter(|_| ![OK, INTERRUPTED].contains(&outcome) || !ROUTINE.contains(&&**method))
        {
            audit.push(&Entry {
                event: "call",
                user: login.name(),
                address: *address,
                protocol: "grpc",
                database,
                outcome,
                method,
                subject: details.subject.get().map_or("", String::as_str),
                ..Entry::default()
            });
        }
    }
}
