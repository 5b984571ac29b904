//! The meta group's commands and their outcomes.

use alloc::{string::String, vec::Vec};
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{Incarnation, MOVES_PER_NODE_MAX, MemberRole, NODES_MAX, NodeId};
use kotoba_consensus::raft::{GroupId, PeerId, ReplicaId};

/// A log entry that changes the meta group's state. Add new variants at the end: the variant index is stored in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MetaCommand {
    /// Replaces the data directory of a known node. Idempotent; the outcome is [`MetaOutcome::Member`].
    ReplaceNode {
        /// The node.
        node_id: NodeId,
        /// Its current address.
        address: String,
        /// Its new data directory.
        incarnation: Incarnation,
    },
    /// Changes a member's address.
    UpdateAddress {
        /// The member.
        peer: PeerId,
        /// Its new `HOST:PORT`.
        address: String,
    },
    /// Reports a group's committed members, so that other retired replicas can be dropped from the map. It occurs in old logs, and is
    /// superseded by [`MetaCommand::Settled`].
    GroupChanged {
        /// The group.
        group: GroupId,
        /// Its voters and learners.
        members: Vec<ReplicaId>,
    },
    /// Announces a node on behalf of an operator. The node may join only from this address.
    AnnounceNode {
        /// Its name.
        node_id: NodeId,
        /// Its `HOST:PORT`.
        address: String,
        /// Its future role.
        role: MemberRole,
    },
    /// Adds a new node. Idempotent; the outcome is [`MetaOutcome::Member`].
    AddNode {
        /// Its name.
        node_id: NodeId,
        /// Its address.
        address: String,
        /// Its data directory.
        incarnation: Incarnation,
    },
    /// Changes a node's role on behalf of an operator. Assigning `Leaving` to a node that was only announced withdraws the announcement.
    AssignRole {
        /// The node.
        node_id: NodeId,
        /// Its new role.
        role: MemberRole,
        /// The fewest copies of each partition that the operator accepts, if fewer nodes remain than the replication factor.
        copies_min: u32,
    },
    /// The next step towards a group's target placement: adds at most one voter and removes at most one, or changes the learners.
    Place {
        /// The group.
        group: GroupId,
        /// The peers of its desired voters, the preferred leader first.
        voters: Vec<PeerId>,
        /// The peers of its desired learners.
        learners: Vec<PeerId>,
    },
    /// Reports that a group has committed this configuration.
    Settled {
        /// The group.
        group: GroupId,
        /// Its voters.
        voters: Vec<ReplicaId>,
        /// Its learners.
        learners: Vec<ReplicaId>,
    },
    /// Removes a leaving node that no longer holds any replica.
    RemoveNode {
        /// The member.
        peer: PeerId,
    },
    /// Replaces a permanently failed replica with a new, empty one on the same node.
    ReplaceReplica {
        /// The group.
        group: GroupId,
        /// The replica to replace.
        replica: ReplicaId,
    },
    /// Sets a member's zone.
    AssignZone {
        /// The member.
        node_id: NodeId,
        /// Its failure domain; empty if unknown.
        zone: String,
    },
}

/// The result of applying a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MetaOutcome {
    /// The data directory is this member, through this command or an earlier duplicate.
    Member(PeerId),
    /// The command has taken effect, now or earlier.
    Done,
    /// The state is unchanged, and repeating the command will not help.
    Refused(MetaRefusal),
}

/// Why a command was refused. The state is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MetaRefusal {
    /// No member or announced node has this node id.
    UnknownNode,
    /// The data directory was replaced by a newer one of its node.
    Superseded,
    /// The data directory's node left the cluster.
    Removed,
    /// The data directory belongs to another node: it was copied, or the node renamed.
    OtherNodesDirectory,
    /// No active member has this peer id.
    UnknownPeer,
    /// There is no such group.
    UnknownGroup,
    /// The address is empty or too long.
    InvalidAddress,
    /// The name is not a valid node id.
    InvalidName,
    /// Another member has the name.
    NameTaken,
    /// The node was announced at another address.
    AnnouncedElsewhere,
    /// The cluster has the maximum number of nodes.
    TooManyNodes,
    /// The cluster has recorded the maximum number of data directories.
    TooManyMembers,
    /// No voting node would remain.
    LastNode,
    /// Fewer nodes would remain than each partition needs copies.
    TooFewNodes {
        /// The voting nodes that would remain.
        left: u32,
        /// The copies that each partition needs.
        copies: u32,
    },
    /// The group has not committed its previous membership change yet.
    GroupMoving,
    /// A node already takes part in the maximum number of moves.
    NodeBusy,
    /// More than one voter would be added, or removed, at once.
    NotOneStep,
    /// The group would have fewer voters than it could.
    TooFewVoters {
        /// Voters it would have.
        voters: u32,
        /// Voters it could have.
        possible: u32,
    },
    /// A node is listed twice, has another role, or would be dropped from the meta group.
    Misplaced,
    /// The node is not leaving, or still takes part in some groups.
    StillNeeded {
        /// The number of those groups.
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
