//! What can be asked of the meta group, and how it answers.

use alloc::{string::String, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{Incarnation, MOVES_PER_NODE_MAX, MemberRole, NODES_MAX, NodeId};
use kotoba_consensus::raft::{GroupId, PeerId, ReplicaId};

/// A change of the meta group's state, as it enters the log. New commands are added at the end: the
/// place in this list is their number in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MetaCommand {
    /// A known node came back with a new data directory. Answered by [`MetaOutcome::Member`],
    /// however often it is repeated.
    ReplaceNode {
        /// The node.
        node_id: NodeId,
        /// Where it is reached now.
        address: String,
        /// Its new data directory.
        incarnation: Incarnation,
    },
    /// A member is reached at another address.
    UpdateAddress {
        /// The member.
        peer: PeerId,
        /// Its new `HOST:PORT`.
        address: String,
    },
    /// A group's committed members: what it no longer holds need not be remembered. Found in old logs;
    /// [`MetaCommand::Settled`] says more.
    GroupChanged {
        /// The group.
        group: GroupId,
        /// Its voters and learners.
        members: Vec<ReplicaId>,
    },
    /// An operator expects a node: it may join from this address only.
    AnnounceNode {
        /// Its name.
        node_id: NodeId,
        /// Its `HOST:PORT`.
        address: String,
        /// What it will be there for.
        role: MemberRole,
    },
    /// A new node joins. Answered by [`MetaOutcome::Member`], however often it is repeated.
    AddNode {
        /// Its name.
        node_id: NodeId,
        /// Where it is reached.
        address: String,
        /// Its data directory.
        incarnation: Incarnation,
    },
    /// An operator wants a node to do something else. To let one leave that was only announced takes
    /// the announcement back.
    AssignRole {
        /// The node.
        node_id: NodeId,
        /// What it is there for from now on.
        role: MemberRole,
        /// Copies of each partition the operator is content with, where fewer nodes are left than the
        /// replication factor asks for.
        copies_min: u32,
    },
    /// The next step towards the members that the ring proposes for a group: one voter in, one out, or
    /// other learners.
    Place {
        /// The group.
        group: GroupId,
        /// Where its voters should be, the preferred leader first.
        voters: Vec<PeerId>,
        /// Where its learners should be.
        learners: Vec<PeerId>,
    },
    /// A group has committed these members.
    Settled {
        /// The group.
        group: GroupId,
        /// Its voters.
        voters: Vec<ReplicaId>,
        /// Its learners.
        learners: Vec<ReplicaId>,
    },
    /// A node that shall leave holds nothing any more: it is a member no longer.
    RemoveNode {
        /// The member.
        peer: PeerId,
    },
    /// A replica is out of service for good: its node gets a new one in its place, which knows nothing.
    ReplaceReplica {
        /// The group.
        group: GroupId,
        /// The replica that ends.
        replica: ReplicaId,
    },
    /// A member says where it is.
    AssignZone {
        /// The member.
        node_id: NodeId,
        /// What may fail together with it; empty where that is not known.
        zone: String,
    },
}

/// What a command did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MetaOutcome {
    /// The data directory is this member: now, or since an earlier, equal command.
    Member(PeerId),
    /// The state is as the command says: now, or since an earlier one.
    Done,
    /// The state is unchanged, and repeating the command will not help.
    Refused(MetaRefusal),
}

/// Why a command was refused. The state is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MetaRefusal {
    /// No member has this node id, and none was announced under it.
    UnknownNode,
    /// The data directory was replaced by a newer one of its node.
    Superseded,
    /// The data directory's node left the cluster.
    Removed,
    /// The data directory belongs to another node: it was copied, or the node renamed.
    OtherNodesDirectory,
    /// No active member has this number.
    UnknownPeer,
    /// There is no such group.
    UnknownGroup,
    /// The address is empty or too long.
    InvalidAddress,
    /// The name cannot be a node id.
    InvalidName,
    /// Another member has the name.
    NameTaken,
    /// The node was announced at another address.
    AnnouncedElsewhere,
    /// The cluster has as many nodes as it may.
    TooManyNodes,
    /// The cluster remembers as many data directories as it may.
    TooManyMembers,
    /// Nobody would be left whose replicas vote.
    LastNode,
    /// Fewer nodes would be left than each partition should have copies.
    TooFewNodes {
        /// Nodes left whose replicas vote.
        left: u32,
        /// Copies each partition should have.
        copies: u32,
    },
    /// The group has not taken in its last change yet.
    GroupMoving,
    /// A node takes part in as many moves as it may.
    NodeBusy,
    /// More than one voter would come, or go, at once.
    NotOneStep,
    /// The group would have fewer voters than it could.
    TooFewVoters {
        /// Voters it would have.
        voters: u32,
        /// Voters it could have.
        possible: u32,
    },
    /// A node is named twice, or one whose role is another, or a node would not follow the meta group.
    Misplaced,
    /// The node is not to leave, or still takes part in this many groups.
    StillNeeded {
        /// Groups.
        groups: u32,
    },
}

impl fmt::Display for MetaRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::UnknownNode => "no member of the cluster has this node id",
            Self::Superseded => "this data directory was replaced by a newer one of the same node",
            Self::Removed => "this data directory is of a node that left the cluster",
            Self::OtherNodesDirectory => "this data directory belongs to another node",
            Self::UnknownPeer => "no active member has this number",
            Self::UnknownGroup => "there is no such group",
            Self::InvalidAddress => "the address is empty or too long",
            Self::InvalidName => "the name cannot be a node id",
            Self::NameTaken => "another member has this node id",
            Self::AnnouncedElsewhere => "it was announced at another address",
            Self::TooManyNodes => return write!(f, "the cluster has {NODES_MAX} nodes, as many as it may"),
            Self::TooManyMembers => "the cluster remembers as many data directories as it may",
            Self::LastNode => "no node would be left whose replicas vote: the last replica would go with it",
            Self::TooFewNodes { left, copies } => {
                return write!(
                    f,
                    "nodes left that vote: {left}, replicas that each partition should have: {copies}"
                );
            }
            Self::GroupMoving => "the group has not taken in its last change yet",
            Self::NodeBusy => {
                return write!(f, "a node takes part in {MOVES_PER_NODE_MAX} moves, as many as it may");
            }
            Self::NotOneStep => "more than one voter would come, or go, at once",
            Self::TooFewVoters { voters, possible } => {
                return write!(f, "the group would have {voters} voters of {possible} it could have");
            }
            Self::Misplaced => "a node is named twice, has another role, or would be left out",
            Self::StillNeeded { groups } => {
                return write!(f, "the node is not to leave, or still takes part in groups: {groups}");
            }
        };
        f.write_str(text)
    }
}

impl core::error::Error for MetaRefusal {}
