//! How nodes introduce themselves, and who is refused.

use std::{
    fmt,
    sync::{Arc, RwLock},
};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1;
use kotoba_placement::{ClusterId, GenesisMember, Incarnation, MemberStatus, NodeId};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use thiserror::Error;
use tonic::{Code, Status, metadata::MetadataValue};

use crate::data_dir::{
    identity::{Genesis, Identity},
    node_key::{Challenge, NodeKey, PublicKey},
};

/// The version of what nodes say to each other. Nodes of different versions do not talk.
pub const PROTOCOL_VERSION: u32 = 2;
/// Metadata of a refused call: the code of its error, `KDB-0012`.
pub(crate) const ERROR_CODE_METADATA: &str = "kdb-error-code";

/// What this node says of itself. Shared, because it changes once: when there is a cluster.
#[derive(Clone, Debug)]
pub struct LocalHello(Arc<RwLock<v1::Hello>>, Arc<NodeKey>);

impl LocalHello {
    /// The introduction of a node that was told to begin a cluster at these addresses, its own
    /// included. `identity` must be durable by now: peers will hold the node to it.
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
        tell_membership(&mut hello, identity);
        Self(Arc::new(RwLock::new(hello)), Arc::new(key))
    }

    /// The key of the node's data directory.
    pub fn key(&self) -> &Arc<NodeKey> {
        &self.1
    }

    /// Says from now on which cluster the node belongs to, where its identity has one.
    pub(crate) fn update(&self, identity: &Identity) {
        tell_membership(&mut self.0.write().expect("no holder of this lock panics"), identity);
    }

    /// Says from now on that the node leads only where nobody else can.
    pub fn set_election_delay(&self) {
        self.0.write().expect("no holder of this lock panics").has_election_delay = true;
    }

    /// Says from now on that the node can do feature levels up to this one.
    pub fn offer(&self, level: FeatureLevel) {
        self.0.write().expect("no holder of this lock panics").feature_level = level.number();
    }

    /// The highest feature level that the node says it can do.
    pub fn offered(&self) -> FeatureLevel {
        FeatureLevel::common(self.0.read().expect("no holder of this lock panics").feature_level)
    }

    /// Says from now on which format the data directory has.
    pub fn tell_format(&self, format: u32) {
        self.0.write().expect("no holder of this lock panics").data_dir_format = format;
    }

    /// Says from now on where the node serves Bolt.
    pub fn serve_bolt(&self, address: String) {
        self.0.write().expect("no holder of this lock panics").bolt_address = address;
    }

    pub(super) fn is_at(&self, address: &str) -> bool {
        self.0.read().expect("no holder of this lock panics").address == address
    }

    /// What others sign to prove to this node who they are.
    pub fn challenge(&self) -> Challenge {
        Challenge::of(&self.0.read().expect("no holder of this lock panics"))
    }

    /// The introduction as it is now.
    pub(crate) fn current(&self) -> v1::Hello {
        self.0.read().expect("no holder of this lock panics").clone()
    }

    /// What a member needs to be recognised by, and no more.
    pub(super) fn brief(&self) -> v1::Hello {
        v1::Hello { peers: Vec::new(), genesis: Vec::new(), ..self.current() }
    }

    /// The same with the proof for the node that has introduced itself.
    pub(super) fn answering(&self, other: &v1::Hello) -> v1::Hello {
        v1::Hello { proof: self.key().sign(&Challenge::of(other).0), ..self.brief() }
    }

    /// The same for a call to a member's address, which asks for its challenge.
    pub(super) fn dialling(&self, member: &PeerRecord) -> v1::Hello {
        v1::Hello { dialled_node_id: member.node_id.0.clone(), ..self.brief() }
    }
}

fn tell_membership(hello: &mut v1::Hello, identity: &Identity) {
    let Some(membership) = identity.membership() else { return };
    let genesis = &membership.genesis;
    hello.cluster_id = membership.cluster_id.to_string();
    hello.peer = membership.peer.0;
    hello.partition_count = genesis.partition_count;
    hello.replication_factor = genesis.replication_factor;
    hello.genesis = genesis.members.iter().map(member_to_wire).collect();
}

fn member_to_wire(member: &GenesisMember) -> v1::GenesisMember {
    v1::GenesisMember {
        node_id: member.node_id.0.clone(),
        address: member.address.clone(),
        incarnation: Bytes::copy_from_slice(&member.incarnation.0),
    }
}

/// What another node says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerHello {
    /// Its name.
    pub(crate) node_id: NodeId,
    /// Where others reach it.
    pub address: String,
    /// Its data directory.
    pub incarnation: Incarnation,
    /// Where it was told to begin a cluster, sorted.
    pub(crate) addresses: Vec<String>,
    /// How many partitions it was told, or its cluster has.
    pub(crate) partition_count: u32,
    /// The replication factor it was told, or its cluster has.
    pub(crate) replication_factor: u32,
    /// The highest feature level that both it and this node can do.
    pub level: FeatureLevel,
    /// The format of its data directory, as far as it says so.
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
    /// The cluster.
    pub(crate) cluster_id: ClusterId,
    /// The node's number in it.
    pub(crate) peer: PeerId,
    /// What it began as; checked against the cluster's id.
    pub(crate) genesis: Genesis,
}

/// Why an introduction is not understood.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum HelloError {
    /// The other node speaks another version.
    #[error("it speaks protocol version {theirs}, this node {PROTOCOL_VERSION}")]
    Version { theirs: u32 },
    /// A part is missing or malformed.
    #[error("its introduction is not well formed: {0}")]
    Malformed(&'static str),
}

impl HelloError {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Version { .. } => ErrorCode::ProtocolVersion,
            Self::Malformed(_) => ErrorCode::Network,
        }
    }
}

impl PeerHello {
    /// Whether it has this name, and is in no cluster yet.
    pub fn is_waiting_as(&self, node: &NodeId) -> bool {
        self.node_id == *node && self.cluster.is_none()
    }

    /// Checks an introduction. The version is looked at first: nothing else need be as expected
    /// where it differs.
    ///
    /// # Errors
    /// Where it is not understood.
    pub(crate) fn parse(hello: v1::Hello) -> Result<Self, HelloError> {
        if hello.protocol_version != PROTOCOL_VERSION {
            return Err(HelloError::Version { theirs: hello.protocol_version });
        }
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
                    replication_factor: hello.replication_factor,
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
            replication_factor: hello.replication_factor,
            level: FeatureLevel::common(hello.feature_level),
            data_dir_format: hello.data_dir_format,
            public_key: hello.public_key.as_ref().try_into().ok().map(PublicKey),
            challenge,
            cluster,
        })
    }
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
    /// Its number.
    pub(crate) peer: PeerId,
    /// Its name.
    pub(crate) node_id: NodeId,
    /// Where it is reached, `HOST:PORT`.
    pub(crate) address: String,
    /// Its data directory.
    pub(crate) incarnation: Incarnation,
}

/// What a peer number stands for, as far as this node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Known<'a> {
    /// A member that counts.
    Member(&'a PeerRecord),
    /// A data directory that does not count any more.
    Gone(Gone),
    /// Nothing yet: a number that was given out since this node last heard of the meta group.
    Nothing,
}

/// A data directory that was a member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gone {
    pub(crate) incarnation: Incarnation,
    pub(crate) reason: GoneReason,
}

/// Why a data directory does not count any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GoneReason {
    /// A newer one of its node replaced it.
    Replaced,
    /// Its node left the cluster.
    Removed,
}

impl GoneReason {
    /// Why a data directory of this status does not count; `None` for one that does.
    pub const fn of(status: MemberStatus) -> Option<Self> {
        match status {
            MemberStatus::Active => None,
            MemberStatus::Replaced => Some(Self::Replaced),
            MemberStatus::Removed => Some(Self::Removed),
        }
    }

    /// The reason that an error of another node gives.
    pub(crate) const fn of_code(code: ErrorCode) -> Option<Self> {
        match code {
            ErrorCode::Superseded => Some(Self::Replaced),
            ErrorCode::Removed => Some(Self::Removed),
            _ => None,
        }
    }

    /// What a node is told that runs with such a directory.
    pub fn error(self, node: &NodeId, says: &str) -> ClusterError {
        let (code, what) = match self {
            Self::Replaced => (
                ErrorCode::Superseded,
                format!("this data directory of node {node} was replaced by a newer one"),
            ),
            Self::Removed => (ErrorCode::Removed, format!("node {node} has left the cluster")),
        };
        ClusterError::new(code, format!("{what}, says {says}"))
    }
}

/// Why a node is not talked to. Nothing changed; it may try again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HelloRefusal {
    /// Which error.
    pub(crate) code: ErrorCode,
    /// What is wrong with whom.
    pub(crate) what: String,
}

impl HelloRefusal {
    pub(crate) fn new(code: ErrorCode, what: impl Into<String>) -> Self {
        Self { code, what: what.into() }
    }

    /// The status a refused call is answered with.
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

/// Who is on the other end of a stream: the member that `hello` says it is, and nobody else.
///
/// # Errors
/// Why it is refused.
pub(crate) fn recognise<'a>(
    hello: &v1::Hello,
    cluster_id: ClusterId,
    level: FeatureLevel,
    known: impl FnOnce(PeerId) -> Known<'a>,
) -> Result<&'a PeerRecord, HelloRefusal> {
    let named = format!("node {} at {}", shown(&hello.node_id), shown(&hello.address));
    let refuse = |error: HelloError| HelloRefusal::new(error.code(), format!("{named} is refused: {error}"));
    if hello.protocol_version != PROTOCOL_VERSION {
        return Err(refuse(HelloError::Version { theirs: hello.protocol_version }));
    }
    let incarnation = incarnation(&hello.incarnation).map_err(refuse)?;
    if hello.cluster_id.is_empty() {
        return Err(HelloRefusal::new(ErrorCode::Unavailable, format!("{named} is in no cluster yet")));
    }
    if ClusterId::from_hex(&hello.cluster_id) != Some(cluster_id) {
        let theirs = shown(&hello.cluster_id);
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
            let what = format!("{named} says it is peer {}, which had another data directory", hello.peer);
            return Err(HelloRefusal::new(ErrorCode::NodeIdMismatch, what));
        }
        Known::Nothing => {
            let what = format!("{named} says it is peer {}, which is not known here yet", hello.peer);
            return Err(HelloRefusal::new(ErrorCode::Unavailable, what));
        }
    };
    if record.node_id.0 != hello.node_id || record.incarnation != incarnation {
        let what = format!(
            "{named} with data directory {incarnation} says it is peer {}, which is node {} with {}",
            hello.peer, record.node_id, record.incarnation
        );
        return Err(HelloRefusal::new(ErrorCode::NodeIdMismatch, what));
    }
    // A copy of a data directory from before the level was raised may still be opened by an older program.
    if FeatureLevel::common(hello.feature_level) < level {
        let what = format!("{named} cannot do feature level {level}, which the cluster has");
        return Err(HelloRefusal::new(ErrorCode::ProtocolVersion, what));
    }
    Ok(record)
}

/// A text that a remote chose, fit for a line of a log.
fn shown(text: &str) -> String {
    text.chars().take(100).map(|c| if c.is_control() { '?' } else { c }).collect()
}

#[cfg(test)]
mod tests;
