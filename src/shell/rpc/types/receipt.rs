//! The result of a single write.

use std::fmt;

use kotoba_graph::Cid;
use kotoba_placement::PartitionId;

/// The result of an applied operation. Prints as the entity's CID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Receipt {
    /// The entity's identity.
    pub cid: Cid,
    /// The CID of its current version.
    pub version: Cid,
    /// The partition it lives in.
    pub partition: PartitionId,
    /// The operation's log index. A read with a [`SessionToken`](super::SessionToken) that has recorded this receipt sees it on any
    /// replica.
    pub index: u64,
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cid.fmt(f)
    }
}
