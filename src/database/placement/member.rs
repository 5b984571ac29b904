//! Members of the cluster: data directories, and the nodes they belong to.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::{Incarnation, NodeId};

/// One data directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The node it belongs to.
    pub node: NodeId,
    /// `HOST:PORT` at which other nodes reach it.
    pub address: String,
    /// The directory's own identity.
    pub incarnation: Incarnation,
    /// Whether it still counts.
    pub status: MemberStatus,
    /// What the node is there for.
    pub role: MemberRole,
}

/// Whether a data directory still counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberStatus {
    /// It is the node's current one.
    Active,
    /// The node came back with another one. It is refused for ever.
    Replaced,
    /// The node left the cluster. It is refused for ever.
    Removed,
}

/// What a node is there for, as its operator wants it. The partitions follow, one move after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MemberRole {
    /// It takes its share of the partitions; its replicas vote.
    Voter,
    /// It holds a copy of every partition, for reads. Nothing waits for it, and it never leads.
    Learner,
    /// It holds no partition and stays a member.
    Drained,
    /// It holds no partition, and is a member no more as soon as that is so.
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

/// A node that is expected and has not come yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Announcement {
    /// The only `HOST:PORT` it may join from.
    pub address: String,
    /// What it will be there for.
    pub role: MemberRole,
}
