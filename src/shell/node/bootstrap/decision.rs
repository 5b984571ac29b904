//! The bootstrap decision of a node, as a pure function of its configuration and its peers' hellos.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use kotoba_base::{InsertAll as _, level::FeatureLevel};
use kotoba_placement::{ClusterId, GenesisMember, Incarnation, NodeId};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use crate::{
    data_dir::identity::{Genesis, Membership},
    peers::{GoneReason, HelloError, PeerCluster, PeerHello},
};

/// The operator's bootstrap configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// This node's advertised address, `HOST:PORT`.
    pub(crate) address: String,
    /// The other nodes' addresses, sorted.
    peers: Vec<String>,
    /// The expected node at each address, where that is configured.
    expected: BTreeMap<String, NodeId>,
    /// The partition count of a new cluster.
    pub(crate) partition_count: u32,
    /// No count was stated. If all founders say so, the cluster begins with one partition instead.
    pub has_automatic_partitions: bool,
    /// The replication factor of a new cluster.
    pub(crate) replication_factor: u32,
    /// The highest feature level that the node offers.
    pub level: FeatureLevel,
    /// The node joins as a tie-breaker, and founds no cluster.
    pub is_tie_breaker: bool,
    /// The port is not ephemeral, so a cluster may know this address.
    pub has_fixed_port: bool,
    /// Why the node may only join an existing cluster.
    pub founding_refusal: Option<String>,
    /// Its peers are members of a cluster that have dialled it, so it founds none.
    is_claimed: bool,
}

impl Plan {
    /// A cluster of the nodes at `address` (this one) and at `peers`, which may name this one, too.
    pub fn new(
        address: String,
        peers: impl IntoIterator<Item = String>,
        partition_count: u32,
        replication_factor: u32,
    ) -> Self {
        let peers: BTreeSet<String> = peers.into_iter().filter(|peer| *peer != address).insert_all();
        let peers = peers.into_iter().collect();
        Self {
            address,
            peers,
            expected: BTreeMap::new(),
            partition_count,
            has_automatic_partitions: false,
            replication_factor,
            level: FeatureLevel::CURRENT,
            is_tie_breaker: false,
            has_fixed_port: true,
            founding_refusal: None,
            is_claimed: false,
        }
    }

    /// Adds the members that have dialled this node to its peers. Returns whether any is new.
    pub(crate) fn add_claimants<'a>(&mut self, addresses: impl IntoIterator<Item = &'a String>) -> bool {
        let known = self.peers.len();
        self.peers.extend(addresses.into_iter().filter(|address| **address != self.address).cloned());
        self.peers.sort_unstable();
        self.peers.dedup();
        self.is_claimed |= self.peers.len() > known;
        self.peers.len() > known
    }

    /// Sets the expected node at each address.
    #[must_use]
    pub fn expecting(mut self, nodes: impl IntoIterator<Item = (String, NodeId)>) -> Self {
        self.expected = nodes.into_iter().insert_all();
        self
    }

    /// The other nodes' addresses, sorted.
    pub fn peers(&self) -> &[String] {
        &self.peers
    }

    /// The addresses of all nodes, sorted, which must be the same on each of them. A tie-breaker leaves its own out, so that no cluster is
    /// founded with it.
    pub fn addresses(&self) -> Vec<String> {
        let mut addresses = self.peers.clone();
        if !self.is_tie_breaker {
            addresses.push(self.address.clone());
        }
        addresses.sort_unstable();
        addresses
    }
}

/// This node's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalNode {
    pub(crate) node_id: NodeId,
    pub(crate) incarnation: Incarnation,
}

/// The result of a handshake with an address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a round has one for each node")]
pub(crate) enum Answer {
    Hello(PeerHello),
    /// The response is not a valid hello.
    NotUnderstood(HelloError),
    /// The node refuses this one.
    Refused(Reason),
    /// There was no response, for this reason.
    Silent(String),
}

/// Why the node waits, or gives up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reason {
    pub(crate) code: ErrorCode,
    pub(crate) what: String,
}

impl Reason {
    pub(crate) fn new(code: ErrorCode, what: impl Into<String>) -> Self {
        Self { code, what: what.into() }
    }

    pub(crate) fn of(error: &ClusterError) -> Self {
        Self::new(error.code(), error.what())
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&ClusterError::from(self.clone()).report())
    }
}

impl From<Reason> for ClusterError {
    fn from(reason: Reason) -> Self {
        Self::new(reason.code, reason.what)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Found this cluster: all its nodes agree on it.
    Found(Genesis),
    /// A peer has already founded this cluster, with this node among its first members.
    Adopt(Genesis),
    /// Request to join a cluster that this directory is not a member of. If the node was a member with another directory, this one replaces
    /// it.
    Join(Genesis),
    /// Retry later.
    Wait(Vec<Reason>),
    /// Fail, because retrying cannot help.
    Refuse(Reason),
}

/// Decides. `answers` holds one answer for each of [`Plan::peers`].
pub(crate) fn decide(own: &LocalNode, plan: &Plan, answers: &BTreeMap<String, Answer>) -> Decision {
    let hellos = || {
        answers.values().filter_map(|answer| match answer {
            Answer::Hello(hello) => Some(hello),
            Answer::NotUnderstood(_) | Answer::Refused(_) | Answer::Silent(_) => None,
        })
    };
    if let Some(twin) =
        hellos().find(|hello| hello.node_id == own.node_id && hello.incarnation != own.incarnation)
    {
        let what = format!("node {} is also running at {}", own.node_id, twin.address);
        return Decision::Refuse(Reason::new(ErrorCode::NodeIdMismatch, what));
    }
    let clusters: BTreeMap<ClusterId, &PeerCluster> =
        hellos().filter_map(|hello| hello.cluster.as_ref()).map(|c| (c.cluster_id, c)).insert_all();
    match clusters.len() {
        0 if let Some(what) = &plan.founding_refusal => {
            let what =
                format!("no peer answers from a cluster that this node could join, and in a new one {what}");
            return Decision::Refuse(Reason::new(ErrorCode::Configuration, what));
        }
        0 if plan.is_tie_breaker => {
            let what =
                "no peer is in a cluster, and a tie-breaker founds none: start them without its address";
            return Decision::Wait(vec![Reason::new(ErrorCode::PeersDown, what)]);
        }
        0 if plan.is_claimed => {
            let what = format!(
                "members of a cluster have dialled this node from {}, and none of them answers now",
                plan.peers.join(", ")
            );
            return Decision::Wait(vec![Reason::new(ErrorCode::PeersDown, what)]);
        }
        0 => {}
        1 => return enter(own, &clusters.into_values().next().expect("there is one").genesis),
        _ => {
            let names: Vec<_> = clusters.keys().map(ToString::to_string).collect();
            let what = format!("the peers are in different clusters: {}", names.join(", "));
            return Decision::Wait(vec![Reason::new(ErrorCode::PeerOfOtherCluster, what)]);
        }
    }
    let mut reasons = Vec::new();
    let mut members = vec![GenesisMember {
        node_id: own.node_id.clone(),
        address: plan.address.clone(),
        incarnation: own.incarnation,
    }];
    for address in &plan.peers {
        match accept(own, plan, address, answers.get(address)) {
            Ok(member) => members.push(member),
            Err(reason) => reasons.push(reason),
        }
    }
    let level = Genesis::level_for(hellos().map(|hello| hello.level).fold(plan.level, Ord::min));
    let is_automatic = plan.has_automatic_partitions
        && level >= FeatureLevel::AUTOMATIC_PARTITIONS
        && hellos().all(|hello| hello.has_automatic_partitions);
    if reasons.is_empty() { found(plan, members, level, is_automatic) } else { Decision::Wait(reasons) }
}

/// Adopts an existing cluster if this directory is one of its first members, and otherwise joins it.
fn enter(own: &LocalNode, genesis: &Genesis) -> Decision {
    if genesis.members.iter().any(|member| member.incarnation == own.incarnation) {
        Decision::Adopt(genesis.clone())
    } else {
        Decision::Join(genesis.clone())
    }
}

/// The founding member at an address, if its configuration matches this node's.
fn accept(
    own: &LocalNode,
    plan: &Plan,
    address: &str,
    answer: Option<&Answer>,
) -> Result<GenesisMember, Reason> {
    let hello = match answer {
        Some(Answer::Hello(hello)) => hello,
        Some(Answer::NotUnderstood(error)) => {
            return Err(Reason::new(
                error.code(),
                format!("the node at {address} is not understood: {error}"),
            ));
        }
        Some(Answer::Refused(reason)) => return Err(reason.clone()),
        Some(Answer::Silent(why)) => {
            return Err(Reason::new(ErrorCode::PeersDown, format!("no node answers at {address} ({why})")));
        }
        None => return Err(Reason::new(ErrorCode::PeersDown, format!("{address} was not contacted"))),
    };
    let node = &hello.node_id;
    let differs = |what: String| Err(Reason::new(ErrorCode::BootstrapMismatch, what));
    if hello.incarnation == own.incarnation {
        return differs(format!("{address} is this node itself, which is started at {}", plan.address));
    }
    if let Some(expected) = plan.expected.get(address).filter(|expected| *expected != node) {
        let what = format!("node {node} answers at {address}, where {expected} is expected");
        return Err(Reason::new(ErrorCode::NodeIdMismatch, what));
    }
    if hello.address != address {
        return differs(format!("node {node} at {address} advertises the address {}", hello.address));
    }
    if hello.addresses != plan.addresses() {
        return differs(format!(
            "node {node} at {address} was started with the addresses {}, this node with {}",
            hello.addresses.join(","),
            plan.addresses().join(",")
        ));
    }
    if hello.partition_count != plan.partition_count {
        let text =
            |count: u32, is_automatic| if is_automatic { "automatic".to_owned() } else { count.to_string() };
        let theirs = text(hello.partition_count, hello.has_automatic_partitions);
        let ours = text(plan.partition_count, plan.has_automatic_partitions);
        return differs(format!(
            "node {node} at {address} was started with {theirs} partitions, this node with {ours}"
        ));
    }
    if hello.replication_factor != plan.replication_factor {
        let (theirs, ours) = (hello.replication_factor, plan.replication_factor);
        return differs(format!(
            "node {node} at {address} was started with replication factor {theirs}, this node with {ours}"
        ));
    }
    Ok(GenesisMember { node_id: node.clone(), address: address.to_owned(), incarnation: hello.incarnation })
}

fn found(plan: &Plan, mut members: Vec<GenesisMember>, level: FeatureLevel, is_automatic: bool) -> Decision {
    members.sort_unstable();
    let genesis = Genesis {
        members,
        partition_count: if is_automatic { 1 } else { plan.partition_count },
        has_automatic_partitions: is_automatic,
        replication_factor: plan.replication_factor,
        level,
    };
    match genesis.state() {
        Ok(_) => Decision::Found(genesis),
        Err(error) => {
            let error = ClusterError::from(error);
            Decision::Refuse(Reason::new(error.code(), error.what()))
        }
    }
}

/// The decision of a node that is already in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Resumption {
    /// Continue, and log these warnings.
    Continue(Vec<Reason>),
    /// This directory must not run here.
    Refuse(Reason),
}

/// Decides whether a directory that has a cluster may run. `answers` are those of the plan's peers and of the directory's initial members,
/// as far as they were contacted.
pub(crate) fn resume(
    own: &LocalNode,
    membership: &Membership,
    plan: &Plan,
    answers: &BTreeMap<String, Answer>,
) -> Resumption {
    let mut others: BTreeMap<&str, ClusterId> = BTreeMap::new();
    let mut any_of_ours = false;
    for (address, answer) in answers {
        let hello = match answer {
            Answer::Hello(hello) => hello,
            Answer::Refused(reason) => match GoneReason::of_code(reason.code) {
                Some(gone) => return Resumption::Refuse(gone_reason(own, gone, address)),
                None => continue,
            },
            Answer::NotUnderstood(_) | Answer::Silent(_) => continue,
        };
        if hello.incarnation == own.incarnation && hello.address != plan.address {
            let what = format!("a copy of this data directory of node {} runs at {address}", own.node_id);
            return Resumption::Refuse(Reason::new(ErrorCode::NodeIdMismatch, what));
        }
        let Some(cluster) = &hello.cluster else { continue };
        if cluster.cluster_id != membership.cluster_id {
            others.insert(address, cluster.cluster_id);
            continue;
        }
        // Peer ids increase, so the directory with the higher one has replaced the other.
        if hello.node_id == own.node_id && cluster.peer > membership.peer {
            return Resumption::Refuse(gone_reason(own, GoneReason::Replaced, address));
        }
        any_of_ours = true;
    }
    others.retain(|address, _| plan.peers.iter().any(|peer| peer == address));
    let ours = membership.cluster_id;
    match others.first_key_value() {
        Some((address, theirs)) if !any_of_ours => {
            let what =
                format!("the data directory belongs to cluster {ours}, the node at {address} to {theirs}");
            Resumption::Refuse(Reason::new(ErrorCode::DataDirOfOtherCluster, what))
        }
        Some(_) | None => {
            let warning = |(address, theirs): (&&str, &ClusterId)| {
                let what = format!("the node at {address} is in cluster {theirs}, this node in {ours}");
                Reason::new(ErrorCode::PeerOfOtherCluster, what)
            };
            Resumption::Continue(others.iter().map(warning).collect())
        }
    }
}

fn gone_reason(own: &LocalNode, reason: GoneReason, address: &str) -> Reason {
    Reason::of(&reason.error(&own.node_id, &format!("the node at {address}")))
}

#[cfg(test)]
mod tests;
