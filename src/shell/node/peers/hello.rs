//! The peer handshake: hello messages, and the checks that admit or refuse a node.

use std::{
    fmt,
    sync::{Arc, RwLock},
};

use bytes::Bytes;
use kotoba_base::level::{FeatureLevel, UnknownLevel};
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1;
use kotoba_placement::{ClusterId, GenesisMember, Incarnation, MemberStatus, NodeId};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::RwLockExt as _;
use thiserror::Error;
use tonic::{Code, Status, metadata::MetadataValue};

use crate::data_dir::{
    identity::{Genesis, Identity},
    node_key::{Challenge, NodeKey, PublicKey},
};

/// The version of the peer protocol. Nodes of different versions refuse each other.
pub const PROTOCOL_VERSION: u32 = 2;
/// Metadata of a refused call: the code of its error, `KDB-0012`.
pub(crate) const ERROR_CODE_METADATA: &str = "kdb-error-code";

/// This node's hello. It is shared, because it changes once the node is in a cluster.
#[derive(Clone, Debug)]
pub struct LocalHello(Arc<RwLock<v1::Hello>>, Arc<NodeKey>);

impl LocalHello {
    /// The hello of a node that is to bootstrap a cluster at these addresses, its own included. `identity` must already be durable, because
    /// peers rely on it.
    pub fn new(
        identity: &Identity,
        key: NodeKey,
        address: String,
        addresses: Vec<String>,
        partition_count: u32,
        replication_factor: u32,
    ) -> Self {
        let mut hello = v1::Hello {
            protocol_version: PROTOCOL_VERSION,
            node_id: identity.node_id().0.clone(),
            address,
            incarnation: Bytes::copy_from_slice(&identity.incarnation().0),
            peers: addresses,
            partition_count,
            replication_factor,
            feature_level: FeatureLevel::CURRENT.number(),
            nonce: key.nonce(),
            public_key: Bytes::copy_from_slice(&key.public().0),
            ..v1::Hello::default()
        };
        set_membership(&mut hello, identity);
        Self(Arc::new(RwLock::new(hello)), Arc::new(key))
    }

    /// The key of the node's data directory.
    pub fn key(&self) -> &Arc<NodeKey> {
        &self.1
    }

    /// Advertises the node's cluster, if its identity has one.
    pub(crate) fn update(&self, identity: &Identity) {
        set_membership(&mut self.0.write_locked(), identity);
    }

    /// Advertises that the node leads only if no other node can.
    pub fn set_election_delay(&self) {
        self.0.write_locked().has_election_delay = true;
    }

    /// Advertises that no partition count was stated, unless the node has a cluster.
    pub fn set_automatic_partitions(&self) {
        let mut hello = self.0.write_locked();
        hello.has_automatic_partitions |= hello.cluster_id.is_empty();
    }

    /// Advertises support for feature levels up to this one.
    pub fn offer(&self, level: FeatureLevel) {
        self.0.write_locked().feature_level = level.number();
    }

    /// The highest feature level that the node advertises.
    pub fn offered(&self) -> FeatureLevel {
        FeatureLevel::common(self.0.read_locked().feature_level)
    }

    /// Advertises the data directory's format.
    pub fn set_data_dir_format(&self, format: u32) {
        self.0.write_locked().data_dir_format = format;
    }

    /// Advertises the node's Bolt address.
    pub fn serve_bolt(&self, address: String) {
        self.0.write_locked().bolt_address = address;
    }

    pub(super) fn is_at(&self, address: &str) -> bool {
        self.0.read_locked().address == address
    }

    /// The challenge that other nodes sign to authenticate to this one.
    pub fn challenge(&self) -> Challenge {
        Challenge::of(&self.0.read_locked())
    }

    pub(crate) fn current(&self) -> v1::Hello {
        self.0.read_locked().clone()
    }

    /// The hello with only the fields that identify a member.
    pub(super) fn brief(&self) -> v1::Hello {
        v1::Hello { peers: Vec::new(), genesis: Vec::new(), ..self.current() }
    }

    /// The brief hello with a proof for the sender of `other`.
    pub(super) fn answering(&self, other: &v1::Hello) -> v1::Hello {
        v1::Hello { proof: self.key().sign(&Challenge::of(other).0), ..self.brief() }
    }

    /// The brief hello for dialling a member, which requests its challenge.
    pub(super) fn dialling(&self, member: &PeerRecord) -> v1::Hello {
        v1::Hello { dialled_node_id: member.node_id.0.clone(), ..self.brief() }
    }
}

fn set_membership(hello: &mut v1::Hello, identity: &Identity) {
    let Some(membership) = identity.membership() else { return };
    let genesis = &membership.genesis;
    hello.cluster_id = membership.cluster_id.to_string();
    hello.peer = membership.peer.0;
    hello.partition_count = genesis.partition_count;
    hello.has_automatic_partitions = genesis.has_automatic_partitions;
    hello.replication_factor = genesis.replication_factor;
    hello.founding_level = genesis.level.number();
    hello.genesis = genesis.members.iter().map(member_to_wire).collect();
}

fn member_to_wire(member: &GenesisMember) -> v1::GenesisMember {
    v1::GenesisMember {
        node_id: member.node_id.0.clone(),
        address: member.address.clone(),
        incarnation: Bytes::copy_from_slice(&member.incarnation.0),
    }
}

/// Another node's parsed hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerHello {
    pub(crate) node_id: NodeId,
    /// Its advertised address.
    pub address: String,
    /// Identifies its data directory.
    pub incarnation: Incarnation,
    /// Its bootstrap addresses, sorted.
    pub(crate) addresses: Vec<String>,
    /// Its configured partition count, or its cluster's.
    pub(crate) partition_count: u32,
    /// It has no stated partition count, or its cluster was founded without one.
    pub(crate) has_automatic_partitions: bool,
    /// Its configured replication factor, or its cluster's.
    pub(crate) replication_factor: u32,
    /// The highest feature level that both it and this node support.
    pub level: FeatureLevel,
    /// The format that it advertises for its data directory.
    pub data_dir_format: u32,
    /// The key of its data directory. Programs below feature level 11 have none.
    pub public_key: Option<PublicKey>,
    pub(crate) challenge: Challenge,
    /// Its cluster; `None` before bootstrap.
    pub(crate) cluster: Option<PeerCluster>,
}

/// The cluster another node belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerCluster {
    pub(crate) cluster_id: ClusterId,
    /// The node's id in the cluster.
    pub(crate) peer: PeerId,
    /// The cluster's initial configuration, checked against the cluster's id.
    pub(crate) genesis: Genesis,
}

/// Why a hello is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum HelloError {
    /// The other node speaks another version.
    #[error("it speaks protocol version {theirs}, this node {PROTOCOL_VERSION}")]
    Version { theirs: u32 },
    /// The other node runs a release from before the previous one.
    #[error("it runs a release before 0.2.1: stop all nodes, and upgrade them together")]
    Outdated,
    /// Its cluster was founded by a later release.
    #[error("its cluster is too new: {0}")]
    Level(UnknownLevel),
    /// A part is missing or malformed.
    #[error("its handshake is malformed: {0}")]
    Malformed(&'static str),
}

impl HelloError {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Version { .. } | Self::Outdated | Self::Level(_) => ErrorCode::ProtocolVersion,
            Self::Malformed(_) => ErrorCode::Network,
        }
    }
}

impl PeerHello {
    /// Whether it has this name, and is in no cluster yet.
    pub fn is_waiting_as(&self, node: &NodeId) -> bool {
        self.node_id == *node && self.cluster.is_none()
    }

    /// Validates a hello. The version is checked first, because no other field is reliable if it differs.
    ///
    /// # Errors
    /// If the hello is invalid.
    pub(crate) fn parse(hello: v1::Hello) -> Result<Self, HelloError> {
        check_version(&hello)?;
        let (challenge, node_id) = (Challenge::of(&hello), NodeId(hello.node_id));
        if !node_id.is_valid() {
            return Err(HelloError::Malformed("node id"));
        }
        let incarnation = incarnation(&hello.incarnation)?;
        let cluster = match hello.cluster_id.as_str() {
            "" => None,
            id => {
                let genesis = Genesis {
                    members: hello.genesis.into_iter().map(member_from_wire).collect::<Result<_, _>>()?,
                    partition_count: hello.partition_count,
                    has_automatic_partitions: hello.has_automatic_partitions,
                    replication_factor: hello.replication_factor,
                    level: hello.founding_level.max(1).try_into().map_err(HelloError::Level)?,
                };
                Some(PeerCluster::check(id, hello.peer, genesis)?)
            }
        };
        Ok(Self {
            node_id,
            address: hello.address,
            incarnation,
            addresses: hello.peers,
            partition_count: hello.partition_count,
            has_automatic_partitions: hello.has_automatic_partitions,
            replication_factor: hello.replication_factor,
            level: FeatureLevel::common(hello.feature_level),
            data_dir_format: hello.data_dir_format,
            public_key: hello.public_key.as_ref().try_into().ok().map(PublicKey),
            challenge,
            cluster,
        })
    }
}

fn check_version(hello: &v1::Hello) -> Result<(), HelloError> {
    if hello.protocol_version != PROTOCOL_VERSION {
        return Err(HelloError::Version { theirs: hello.protocol_version });
    }
    if FeatureLevel::common(hello.feature_level) < FeatureLevel::OLDEST_SERVED {
        return Err(HelloError::Outdated);
    }
    Ok(())
}

/// Refuses a caller that would misunderstand this node's hello: an older release would found a cluster with this node, or find its
/// cluster id malformed.
pub(super) fn check_caller(own: &v1::Hello, caller: &v1::Hello) -> Result<(), HelloRefusal> {
    let why = match check_version(caller) {
        Err(error @ HelloError::Outdated) => error.to_string(),
        Ok(()) if caller.feature_level < own.founding_level => {
            format!("it does not support feature level {}, which the cluster has", own.founding_level)
        }
        // The response tells the caller of another protocol version.
        Ok(()) | Err(_) => return Ok(()),
    };
    let what =
        format!("node {} at {} is refused: {why}", sanitize(&caller.node_id), sanitize(&caller.address));
    Err(HelloRefusal::new(ErrorCode::ProtocolVersion, what))
}

impl PeerCluster {
    fn check(id: &str, peer: u64, genesis: Genesis) -> Result<Self, HelloError> {
        let cluster_id = ClusterId::from_hex(id).ok_or(HelloError::Malformed("cluster id"))?;
        let state = genesis.state().map_err(|_| HelloError::Malformed("first members"))?;
        if state.cluster_id != cluster_id {
            return Err(HelloError::Malformed("first members of another cluster"));
        }
        if peer == 0 {
            return Err(HelloError::Malformed("peer number"));
        }
        Ok(Self { cluster_id, peer: PeerId(peer), genesis })
    }
}

fn member_from_wire(member: v1::GenesisMember) -> Result<GenesisMember, HelloError> {
    Ok(GenesisMember {
        node_id: NodeId(member.node_id),
        address: member.address,
        incarnation: incarnation(&member.incarnation)?,
    })
}

fn incarnation(bytes: &Bytes) -> Result<Incarnation, HelloError> {
    bytes.as_ref().try_into().map(Incarnation).map_err(|_| HelloError::Malformed("incarnation"))
}

/// A member of the cluster, as the meta group knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerRecord {
    pub(crate) peer: PeerId,
    pub(crate) node_id: NodeId,
    /// `HOST:PORT`.
    pub(crate) address: String,
    /// Identifies its data directory.
    pub(crate) incarnation: Incarnation,
}

/// What this node knows about a peer id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Known<'a> {
    /// An active member.
    Member(&'a PeerRecord),
    /// A data directory that was replaced or removed.
    Gone(Gone),
    /// An id that was assigned after this node's last meta state.
    Nothing,
}

/// The data directory of a former member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gone {
    pub(crate) incarnation: Incarnation,
    pub(crate) reason: GoneReason,
}

/// Why a data directory is no longer a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GoneReason {
    /// A newer directory of the same node replaced it.
    Replaced,
    /// Its node left the cluster.
    Removed,
}

impl GoneReason {
    /// `None` for an active member.
    pub const fn of(status: MemberStatus) -> Option<Self> {
        match status {
            MemberStatus::Active => None,
            MemberStatus::Replaced => Some(Self::Replaced),
            MemberStatus::Removed => Some(Self::Removed),
        }
    }

    /// The reason that another node's error code indicates.
    pub(crate) const fn of_code(code: ErrorCode) -> Option<Self> {
        match code {
            ErrorCode::Superseded => Some(Self::Replaced),
            ErrorCode::Removed => Some(Self::Removed),
            _ => None,
        }
    }

    /// The error for a node that runs on such a directory.
    pub fn error(self, node: &NodeId, says: &str) -> ClusterError {
        let (code, what) = match self {
            Self::Replaced => (
                ErrorCode::Superseded,
                format!("this data directory of node {node} was replaced by a newer one"),
            ),
            Self::Removed => (ErrorCode::Removed, format!("node {node} has left the cluster")),
        };
        ClusterError::new(code, format!("{what}, according to {says}"))
    }
}

/// Why a node's handshake is refused. Nothing changed, and it may retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HelloRefusal {
    pub(crate) code: ErrorCode,
    pub(crate) what: String,
}

impl HelloRefusal {
    pub(crate) fn new(code: ErrorCode, what: impl Into<String>) -> Self {
        Self { code, what: what.into() }
    }

    /// The gRPC status for the refused call.
    pub(crate) fn status(&self) -> Status {
        let error = ClusterError::from(self.clone());
        let mut status = Status::new(Code::from(self.code.grpc_code() as i32), error.to_string());
        if let Ok(code) = MetadataValue::try_from(self.code.to_string()) {
            status.metadata_mut().insert(ERROR_CODE_METADATA, code);
        }
        status
    }
}

impl From<HelloRefusal> for ClusterError {
    fn from(refusal: HelloRefusal) -> Self {
        Self::new(refusal.code, refusal.what)
    }
}

impl fmt::Display for HelloRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

/// Identifies the other end of a stream: it must match the member that `hello` names.
///
/// # Errors
/// The reason for the refusal.
pub(crate) fn recognise<'a>(
    hello: &v1::Hello,
    cluster_id: ClusterId,
    level: FeatureLevel,
    known: impl FnOnce(PeerId) -> Known<'a>,
) -> Result<&'a PeerRecord, HelloRefusal> {
    let named = format!("node {} at {}", sanitize(&hello.node_id), sanitize(&hello.address));
    let refuse = |error: HelloError| HelloRefusal::new(error.code(), format!("{named} is refused: {error}"));
    check_version(hello).map_err(refuse)?;
    let incarnation = incarnation(&hello.incarnation).map_err(refuse)?;
    if hello.cluster_id.is_empty() {
        return Err(HelloRefusal::new(ErrorCode::Unavailable, format!("{named} is in no cluster yet")));
    }
    if ClusterId::from_hex(&hello.cluster_id) != Some(cluster_id) {
        let theirs = sanitize(&hello.cluster_id);
        let what = format!("{named} is in cluster {theirs}, this node in {cluster_id}");
        return Err(HelloRefusal::new(ErrorCode::PeerOfOtherCluster, what));
    }
    let record = match known(PeerId(hello.peer)) {
        Known::Member(record) => record,
        Known::Gone(gone) if gone.incarnation == incarnation => {
            let (code, why) = match gone.reason {
                GoneReason::Replaced => (ErrorCode::Superseded, "whose data directory was replaced"),
                GoneReason::Removed => (ErrorCode::Removed, "which has left the cluster"),
            };
            return Err(HelloRefusal::new(code, format!("{named} is peer {}, {why}", hello.peer)));
        }
        Known::Gone(_) => {
            let what = format!("{named} claims to be peer {}, which had another data directory", hello.peer);
            return Err(HelloRefusal::new(ErrorCode::NodeIdMismatch, what));
        }
        Known::Nothing => {
            let what = format!("{named} claims to be peer {}, which is not known here yet", hello.peer);
            return Err(HelloRefusal::new(ErrorCode::Unavailable, what));
        }
    };
    if record.node_id.0 != hello.node_id || record.incarnation != incarnation {
        let what = format!(
            "{named} with data directory {incarnation} claims to be peer {}, which is node {} with {}",
            hello.peer, record.node_id, record.incarnation
        );
        return Err(HelloRefusal::new(ErrorCode::NodeIdMismatch, what));
    }
    // A copy of a data directory from before the level was raised may still be opened by an older program.
    if FeatureLevel::common(hello.feature_level) < level {
        let what = format!("{named} does not support feature level {level}, which the cluster has");
        return Err(HelloRefusal::new(ErrorCode::ProtocolVersion, what));
    }
    Ok(record)
}

/// Truncates and sanitizes remote text for a log line.
fn sanitize(text: &str) -> String {
    text.chars().take(100).map(|c| if c.is_control() { '?' } else { c }).collect()
}

#[cfg(test)]
mod tests;
