//! Cluster bootstrap: how a node founds, joins or resumes its cluster.
//!
//! Bootstrap has no leader: each founder collects the same facts and computes the same initial state from them (`decide`). The facts are
//! the id, address, data directory and feature level of every listed node. A node founds a cluster only when **every** one of them has responded that it
//! is in none, and has the same addresses, partition count and replication factor.
//!
//! # Why two clusters never serve
//!
//! 1. *A hello is binding.* A data directory's [`Incarnation`] is durable before the first handshake, so two hellos with one incarnation
//!    come from the same directory, even across crashes.
//! 2. *A directory enters only one cluster.* The cluster is durable before [`run`] returns, and no group starts before that. A directory
//!    with a cluster never decides again.
//! 3. *Majorities intersect.* All founders use the same set of addresses, so two different initial states (possible only if a directory was
//!    wiped, or a level changed, between two hellos) have the same number of nodes at the same addresses. Their majorities share an address, whose node is, by
//!    2, in only one of them. So at most one of the two can ever elect a leader. The nodes of the other report that and wait.
//! 4. *A wiped node neither votes nor counts.* Its incarnation is not among the cluster's first members, so it asks the meta group's leader
//!    to join, like any new node, and becomes a new peer with new replicas. Without a majority of the others it cannot join, which is
//!    correct: its lost disk may have held the only other copy.
//!
//! A node without peers has no one to contact, and may be the wiped founder of a cluster that has grown: see [`standalone`].
//!
//! # Crash points
//!
//! | crash after | the next start finds | and |
//! |---|---|---|
//! | creating the directory | no identity | generates one; no peer saw the earlier |
//! | writing the identity | no cluster | decides again, with the same incarnation |
//! | some peers founded the cluster | their hello names this directory | adopts their genesis |
//! | writing the cluster | the cluster | resumes without waiting |
//! | joining, before writing that | no cluster | asks again, and gets the same response |
//!
//! A directory that has a cluster founds none and waits for no one: members and their addresses come from the meta group. It checks once,
//! at the addresses of `--peers` and of its initial members, that it is in the cluster that its operator expects (`resume`).

mod decision;
pub mod standalone;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use kotoba_base::{InsertAll as _, limits::GRPC_MESSAGE_BYTES_MAX};
use kotoba_db_cluster_proto::v1::{
    self, cluster_service_client::ClusterServiceClient, peer_service_client::PeerServiceClient,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tonic::Status;

pub use decision::Plan;
pub(crate) use decision::{Answer, Decision, LocalNode, Reason, Resumption, decide, resume};
use kotoba_consensus::raft::PeerId;
use kotoba_placement::{ClusterId, Incarnation, MetaGroup, NodeId, PeerIdExt as _};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{
        credentials::{Credentials, Signature, Signed},
        failure::is_tls_failure,
        serve::endpoint,
        tls::{Tls, error_chain, status_chain, transport_error_chain},
    },
    types::config::NetworkTuning,
};
use kotoba_runtime::tasks::JoinSet;

use super::{
    data_dir::{
        identity::{Genesis, Identity, Membership},
        node_key::Challenge,
    },
    peers::{Claims, GoneReason, LocalHello, PROTOCOL_VERSION, PeerHello},
};

/// The pause between two handshake rounds.
const ROUND_PAUSE: Duration = Duration::from_millis(200);

/// The role by which a joining node asks to be a tie-breaker: to hold no partition.
pub const TIE_BREAKER: v1::MemberRole = v1::MemberRole::Drained;

/// How the node entered its cluster. Its identity says which cluster that is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was in one already.
    Resumed,
    /// It is one of the first members, and its groups begin at genesis.
    Founded,
    /// It has joined an existing cluster. Its groups start empty and receive a snapshot.
    Joined,
}

/// The settings for connecting to other nodes.
#[derive(Clone, Debug)]
pub struct Connector {
    /// Certificates, if connections are encrypted.
    pub tls: Option<Tls>,
    /// Adds the cluster secret to calls.
    pub signature: Signature,
    pub network: NetworkTuning,
    /// Presented to a cluster that requires credentials before it readmits a wiped member.
    pub admin: Option<Credentials>,
}

impl Connector {
    fn channel(&self, address: &str) -> Result<Signed, String> {
        match endpoint(address, self.tls.as_ref(), &self.network) {
            Ok(endpoint) => Ok(Signed::new(endpoint.connect_lazy(), self.signature.clone())),
            Err(error) => Err(error_chain(&error)),
        }
    }

    /// The timeout of one request, including the connection.
    fn rpc_timeout(&self) -> Duration {
        self.network.connect_timeout * 2
    }
}

/// Brings the node into its cluster, however long that takes. `waiting` reports what it waits for. Meanwhile the node's own server must
/// serve handshakes with `hello`, which is kept up to date. `identity` is durable afterwards.
///
/// # Errors
/// If retrying cannot help: the data directory cannot be written, another node runs under this one's id, or the configured cluster is
/// invalid. Nothing is served.
pub async fn run(
    identity: &mut Identity,
    plan: &Plan,
    hello: &LocalHello,
    connector: &Connector,
    claims: Claims,
    waiting: &watch::Sender<Vec<String>>,
) -> Result<Outcome, ClusterError> {
    let outcome = match identity.membership() {
        Some(membership) => {
            let members = membership.first_state()?;
            let known = members.state().active().map(|(_, member)| member.address.as_str());
            let asked = plan.peers().iter().map(String::as_str).chain(known);
            verify_membership(identity, membership, plan, hello, connector, asked).await?;
            Outcome::Resumed
        }
        None => enter(identity, plan, hello, connector, claims, waiting).await?,
    };
    if plan.is_tie_breaker && identity.membership().is_some_and(|own| !own.peer.is_tie_breaker()) {
        let what =
            format!("node {} is a member with data, and cannot become a tie-breaker", identity.node_id());
        return Err(ClusterError::new(ErrorCode::Configuration, what));
    }
    hello.update(identity);
    report_waiting(waiting, Vec::new());
    Ok(outcome)
}

/// Checks once, at these addresses, that this directory is still a member, runs nowhere else, and is in the same cluster as its configured
/// peers. Unreachable nodes are ignored.
///
/// # Errors
/// If the directory must not run here.
pub async fn verify_membership(
    identity: &Identity,
    membership: &Membership,
    plan: &Plan,
    hello: &LocalHello,
    connector: &Connector,
    addresses: impl IntoIterator<Item = &str>,
) -> Result<(), ClusterError> {
    let own = LocalNode { node_id: identity.node_id().clone(), incarnation: identity.incarnation() };
    let asked: BTreeSet<&str> = addresses.into_iter().filter(|address| *address != plan.address).insert_all();
    let answers = Handshakes::new(asked, connector).run_round(hello).await;
    match resume(&own, membership, plan, &answers) {
        Resumption::Continue(warnings) => {
            for warning in warnings {
                tracing::warn!("{warning}");
            }
            Ok(())
        }
        Resumption::Refuse(reason) => Err(reason.into()),
    }
}

async fn enter(
    identity: &mut Identity,
    plan: &Plan,
    hello: &LocalHello,
    connector: &Connector,
    claims: Claims,
    waiting: &watch::Sender<Vec<String>>,
) -> Result<Outcome, ClusterError> {
    let own = LocalNode { node_id: identity.node_id().clone(), incarnation: identity.incarnation() };
    let (is_standalone, plan) = (plan.peers().is_empty(), &mut plan.clone());
    // Anyone may have claimed a node without peers, so it sends no password.
    let mut admin = connector.admin.clone().filter(|_| !is_standalone);
    if is_standalone && plan.has_fixed_port {
        standalone::listen(claims.clone(), &connector.network).await;
    }
    let mut handshakes = Handshakes::new(plan.peers().iter().map(String::as_str), connector);
    loop {
        if is_standalone && plan.add_claimants(claims.borrow().keys()) {
            handshakes = Handshakes::new(plan.peers().iter().map(String::as_str), connector);
        }
        let answers = handshakes.run_round(hello).await;
        let reasons = match decide(&own, plan, &answers) {
            Decision::Found(genesis) | Decision::Adopt(genesis) => {
                if is_standalone {
                    standalone::mark(identity.dir())?;
                }
                identity.found(genesis)?;
                return Ok(Outcome::Founded);
            }
            Decision::Join(genesis) => {
                match request_join(&own, plan, &genesis, hello, connector, &mut admin).await {
                    Ok((peer, meta_state)) => {
                        identity.join(genesis, peer, meta_state)?;
                        return Ok(Outcome::Joined);
                    }
                    Err(reason) if is_final(reason.code) => return Err(reason.into()),
                    Err(reason) => vec![reason],
                }
            }
            Decision::Wait(reasons) => reasons,
            Decision::Refuse(reason) => return Err(reason.into()),
        };
        report_waiting(waiting, reasons.iter().map(ToString::to_string).collect());
        sleep(ROUND_PAUSE).await;
    }
}

/// Publishes and logs what the node waits for, once per change.
fn report_waiting(waiting: &watch::Sender<Vec<String>>, reasons: Vec<String>) {
    waiting.send_if_modified(|current| {
        if *current == reasons {
            return false;
        }
        for reason in &reasons {
            tracing::warn!("waiting: {reason}");
        }
        *current = reasons;
        true
    });
}

/// Runs handshake rounds over the same channels.
struct Handshakes<'a> {
    connector: &'a Connector,
    channels: BTreeMap<String, Result<Signed, String>>,
}

impl<'a> Handshakes<'a> {
    fn new<'b>(addresses: impl IntoIterator<Item = &'b str>, connector: &'a Connector) -> Self {
        let channel = |address: &str| (address.to_owned(), connector.channel(address));
        let channels = addresses.into_iter().map(channel).insert_all();
        Self { connector, channels }
    }

    /// Contacts all peers concurrently.
    async fn run_round(&mut self, hello: &LocalHello) -> BTreeMap<String, Answer> {
        let mut tasks = JoinSet::new();
        let mut answers = BTreeMap::new();
        for (address, channel) in &self.channels {
            let address = address.clone();
            match channel {
                Ok(channel) => {
                    let (rpc_timeout, secure) = (self.connector.rpc_timeout(), self.connector.tls.is_some());
                    let task = handshake(channel.clone(), hello.current(), rpc_timeout, secure);
                    tasks.spawn(async move { (address, task.await) });
                }
                Err(reason) => {
                    answers.insert(address, Answer::Silent(reason.clone()));
                }
            }
        }
        while let Some(answered) = tasks.join_next().await {
            // An aborted handshake has no result, so `decide` waits for that peer.
            answers.extend(answered.ok());
        }
        answers
    }
}

async fn handshake(channel: Signed, hello: v1::Hello, rpc_timeout: Duration, secure: bool) -> Answer {
    let mut client = PeerServiceClient::new(channel);
    match timeout(rpc_timeout, client.handshake(hello)).await {
        Ok(Ok(answer)) => match PeerHello::parse(answer.into_inner()) {
            Ok(hello) => Answer::Hello(hello),
            Err(error) => Answer::NotUnderstood(error),
        },
        Ok(Err(status)) => match refusal_code(&status) {
            Some(code) => {
                Answer::Refused(Reason::of(&ClusterError::from_wire(&code.to_string(), status.message())))
            }
            None if is_tls_failure(&status) => {
                let what = format!("TLS with the node there fails: {}", status_chain(&status));
                Answer::Refused(Reason::new(ErrorCode::Tls, what))
            }
            None => Answer::Silent(transport_error_chain(&status, secure)),
        },
        Err(_) => Answer::Silent("the request timed out".into()),
    }
}

/// Asks each member in turn to admit this node under a new peer id. Any of them forwards the request to the meta group's leader.
async fn request_join(
    own: &LocalNode,
    plan: &Plan,
    genesis: &Genesis,
    hello: &LocalHello,
    connector: &Connector,
    admin: &mut Option<Credentials>,
) -> Result<(PeerId, Vec<u8>), Reason> {
    let cluster_id = genesis.state().map_err(|error| internal(&error))?.cluster_id;
    let listed = plan.peers().iter();
    let first = genesis.members.iter().filter(|member| member.node_id != own.node_id);
    let mut addresses: Vec<&str> = listed.map(String::as_str).collect();
    addresses.extend(first.map(|member| member.address.as_str()));
    addresses.dedup();
    let mut last = Reason::new(ErrorCode::PeersDown, "no member of the cluster is known by its address");
    for address in addresses {
        let has_failed_with =
            |answer: &Result<_, Reason>, code| answer.as_ref().is_err_and(|why| why.code == code);
        let mut answer = request_join_at(own, plan, cluster_id, hello, address, connector).await;
        if has_failed_with(&answer, ErrorCode::PermissionDenied)
            && let Some(credentials) = admin.clone()
        {
            let as_admin = Connector {
                signature: connector.signature.clone().with_user(credentials),
                ..connector.clone()
            };
            answer = request_join_at(own, plan, cluster_id, hello, address, &as_admin).await;
            // The file's password may be outdated, and each attempt costs the member a password hash.
            admin.take_if(|_| has_failed_with(&answer, ErrorCode::Unauthenticated));
        }
        match answer {
            Ok(joined) => return Ok(joined),
            Err(reason) if is_final(reason.code) => return Err(reason),
            // Every member would say the same, and this tells the operator what to do.
            Err(Reason { code: ErrorCode::PermissionDenied, what }) => {
                return Err(Reason::new(ErrorCode::JoinRefused, what));
            }
            Err(reason) => last = reason,
        }
    }
    Err(last)
}

async fn request_join_at(
    own: &LocalNode,
    plan: &Plan,
    cluster_id: ClusterId,
    hello: &LocalHello,
    address: &str,
    connector: &Connector,
) -> Result<(PeerId, Vec<u8>), Reason> {
    let refused = |code, why: &str| {
        Reason::new(code, format!("the cluster does not admit node {} at {address}: {why}", own.node_id))
    };
    let channel = connector.channel(address).map_err(|why| refused(ErrorCode::Network, &why))?;
    let answer =
        handshake(channel.clone(), hello.current(), connector.rpc_timeout(), connector.tls.is_some()).await;
    let member = match answer {
        Answer::Hello(member) => member,
        Answer::Refused(reason) => return Err(reason),
        Answer::NotUnderstood(error) => return Err(refused(error.code(), &error.to_string())),
        Answer::Silent(why) => return Err(refused(ErrorCode::Unavailable, &why)),
    };
    let mut request =
        join_request(&own.node_id, &plan.address, (cluster_id, member.challenge), own.incarnation, hello);
    if plan.is_tie_breaker {
        request.set_role(TIE_BREAKER);
    }
    let mut client = ClusterServiceClient::new(channel).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX);
    let rpc_timeout = connector.network.request_timeout + connector.rpc_timeout();
    let response = match timeout(rpc_timeout, client.join_cluster(request)).await {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) => return Err(join_failure(&status, |code, why| refused(code, why))),
        Err(_) => return Err(refused(ErrorCode::Unavailable, "the request timed out")),
    };
    let state = MetaGroup::decode(&response.meta_state)
        .map_err(|error| refused(ErrorCode::Internal, &error.to_string()))?
        .into_state();
    if state.cluster_id != cluster_id {
        return Err(refused(ErrorCode::PeerOfOtherCluster, "it is another cluster"));
    }
    let Some((peer, member)) = state.member_by_incarnation(own.incarnation) else {
        return Err(refused(ErrorCode::Internal, "its answer does not name this data directory"));
    };
    match GoneReason::of(member.status) {
        None => Ok((peer, response.meta_state.into())),
        Some(gone) => Err(Reason::of(&gone.error(&own.node_id, &format!("the node at {address}")))),
    }
}

/// The request with which a node joins, or reports a new address.
pub fn join_request(
    node_id: &NodeId,
    address: &str,
    (cluster_id, challenge): (ClusterId, Challenge),
    incarnation: Incarnation,
    hello: &LocalHello,
) -> v1::JoinRequest {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    v1::JoinRequest {
        node: Some(v1::NodeId {
            id: node_id.0.clone(),
            address: host.to_owned(),
            port: port.parse().unwrap_or(0),
            ..v1::NodeId::default()
        }),
        cluster_id: cluster_id.to_string(),
        incarnation: Bytes::copy_from_slice(&incarnation.0),
        protocol_version: PROTOCOL_VERSION,
        feature_level: hello.offered().number(),
        proof: hello.key().sign(&join_subject(&challenge.0, address)),
        challenge: Bytes::copy_from_slice(&challenge.0),
        ..v1::JoinRequest::default()
    }
}

/// What a joining node signs. It is longer than a challenge, so the signature is no proof on a stream.
pub fn join_subject(challenge: &[u8], address: &str) -> Vec<u8> {
    [b"join", challenge, address.as_bytes()].concat()
}

/// Whether a refusal is permanent: another data directory holds this node's id, or the node was removed.
pub fn is_final(code: ErrorCode) -> bool {
    code == ErrorCode::NodeIdMismatch || GoneReason::of_code(code).is_some()
}

/// Converts the status of a failed join request.
fn join_failure(status: &Status, refused: impl FnOnce(ErrorCode, &str) -> Reason) -> Reason {
    match refusal_code(status) {
        Some(code) => {
            let error = ClusterError::from_wire(&code.to_string(), status.message());
            if is_final(code) { Reason::of(&error) } else { refused(code, &error.what()) }
        }
        None => refused(ErrorCode::Unavailable, &status_chain(status)),
    }
}

fn refusal_code(status: &Status) -> Option<ErrorCode> {
    let code = status.metadata().get(super::peers::ERROR_CODE_METADATA);
    code.and_then(|code| code.to_str().ok()).and_then(ErrorCode::from_text)
}

fn internal(error: &dyn std::error::Error) -> Reason {
    Reason::new(ErrorCode::Internal, error.to_string())
}

#[cfg(test)]
mod tests;
