//! Members of the cluster: data directories, and the nodes they belong to.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{Incarnation, NodeId};

/// A cluster member: one data directory of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The node it belongs to.
    pub node: NodeId,
    /// `HOST:PORT` at which other nodes reach it.
    pub address: String,
    /// The id of the data directory.
    pub incarnation: Incarnation,
    /// Whether the directory is still in use.
    pub status: MemberStatus,
    /// The node's role.
    pub role: MemberRole,
}

/// Whether a data directory is still in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberStatus {
    /// This is the node's current directory.
    Active,
    /// The node returned with another directory. This one is permanently rejected.
    Replaced,
    /// The node left the cluster. The directory is permanently rejected.
    Removed,
}

/// The role that an operator has assigned to a node. The partitions adapt to it, one move at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MemberRole {
    /// The node holds its share of the partitions, and its replicas vote.
    Voter,
    /// The node holds a read replica of every partition. It is in no quorum, and never leads.
    Learner,
    /// The node holds no partition, but remains a member.
    Drained,
    /// The node gives up its partitions, and is removed once it holds none.
    Leaving,
}

impl fmt::Display for MemberRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Voter => "vote",
            Self::Learner => "learn",
            Self::Drained => "rest",
            Self::Leaving => "leave",
        })
    }
}

/// A node that was announced and has not joined yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Announcement {
    /// The only `HOST:PORT` it may join from.
    pub address: String,
    /// Its future role.
    pub role: MemberRole,
}
