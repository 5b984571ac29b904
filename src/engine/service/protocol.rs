//! The requests and responses between a client and a member. Variants are only added at the end.

use alloc::{string::String, vec::Vec};

use kotoba_host::{GroupId, Index};
use serde::{Deserialize, Serialize};

use crate::ServiceError;

/// How fresh the state of a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReadConsistency {
    /// It includes every command that had completed when the read began.
    Linearizable,
    /// It includes the entry at this index, such as that of an earlier response. The leader is not asked.
    AtLeast(Index),
    /// Whatever the member has applied, even without a majority.
    Stale,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request<'a> {
    /// Known after the first response. Another cluster may have taken over an address since.
    pub(crate) cluster: Option<u64>,
    pub(crate) group: GroupId,
    #[serde(borrow)]
    pub(crate) call: Call<'a>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Call<'a> {
    Discover,
    Propose {
        client: &'a str,
        sequence: u64,
        acked_below: u64,
        command: &'a [u8],
    },
    Read(ReadConsistency, &'a [u8]),
    /// The reply lists pairs of an index and an event. The member waits a while for the first.
    EventsAfter(Cursor),
}

/// A subscriber's position.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub(crate) index: Index,
    /// The [`fingerprint`] of the last event at that index, if the subscriber has seen it. A group that was founded anew has other events.
    pub(crate) fingerprint: Option<u64>,
}

/// A hash of an event that ignores the order of its bytes, which may differ between replicas if it has a hash map.
pub(crate) fn fingerprint(event: &[u8]) -> u64 {
    event.iter().map(|byte| xxhash_rust::xxh3::xxh3_64(&[*byte])).fold(0, u64::wrapping_add)
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Reply<'a> {
    /// Left out by a leader that has succeeded.
    pub(crate) topology: Option<Topology>,
    #[serde(borrow)]
    pub(crate) result: Result<(Index, &'a [u8]), ServiceError>,
}

/// A member's view of its group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Topology {
    pub(crate) cluster: u64,
    /// Addresses for clients.
    pub(crate) leader: Option<String>,
    pub(crate) members: Vec<String>,
    pub(crate) session_window: u64,
    pub(crate) election_ms: u64,
}
