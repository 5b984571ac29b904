//! What the certificate of a client or a user is not good for: speaking as a node.

use tonic::codegen::http::{Extensions, request::Parts};

use crate::{
    error::{ClusterError, ErrorCode},
    net::{
        credentials::{AUTHORIZATION, Caller},
        is_certified_client,
    },
};

/// Whether only nodes make this call. `JoinCluster` is for operators too, and looks for itself.
fn is_between_nodes(path: &str) -> bool {
    matches!(
        path.strip_prefix("/kotoba.cluster.v1.").and_then(|call| call.split_once('/')),
        Some(
            ("PeerService" | "RelayService" | "ReadService" | "ReplicationService", _)
                | ("ClusterService", "RequestVote" | "AppendEntries" | "Heartbeat")
                | ("TransactionService", "Draw" | "SetRegister" | "Look")
        )
    )
}

/// Refuses a client's call that is one of nodes, or signed as a member's.
pub(super) fn check_call(call: &Parts) -> Result<(), ClusterError> {
    let caller = || Caller::parse(call.headers.get(AUTHORIZATION)?.to_str().ok()?);
    let poses = is_certified_client(&call.extensions)
        && (is_between_nodes(call.uri.path()) || matches!(caller(), Some(Caller::Member(_))));
    if poses { Err(no_node()) } else { Ok(()) }
}

/// Refuses a client, whatever its call.
pub(in crate::node::service) fn check_node(request: &Extensions) -> Result<(), ClusterError> {
    if is_certified_client(request) { Err(no_node()) } else { Ok(()) }
}

fn no_node() -> ClusterError {
    ClusterError::new(
        ErrorCode::Tls,
        "only a node may make this call, and the certificate is that of a client",
    )
}
