//! The log entries that remove history, from feature level 9.

use std::collections::BTreeSet;

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    model::command::{self, KIND_HISTORY, RequestId},
    state::{
        session::Request,
        transaction::{RowKey, exactly, fingerprint},
    },
};

/// An entry of a partition's log that removes history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryEntry {
    /// Removes a bounded part of what no snapshot from this timestamp on needs. The outcome is `Unfinished` if more is left.
    Collect(Timestamp),
    /// Removes the contents of entities. The outcome is `Met`, and nothing changes, if one is locked.
    Erase {
        /// A timestamp that the oracle has issued for the request.
        after: Timestamp,
        /// The entities' rows. Those that do not exist are skipped.
        places: Vec<RowKey>,
        /// Whether the current versions stay.
        keeps_current: bool,
    },
    /// Refuses new edges whose targets were checked below this timestamp. From feature level 10.
    Fence(Timestamp),
    /// Removes tombstones, or edges that have lost an endpoint: see [`Purge`](super::Purge). From feature level 10.
    Purge {
        /// A timestamp that the oracle has issued for the request.
        after: Timestamp,
        /// Snapshots below this have the entities.
        horizon: Timestamp,
        /// An entity with a version from this timestamp on is not the one that was meant.
        below: Timestamp,
        /// The entities' rows. Those that do not exist are skipped.
        places: Vec<RowKey>,
    },
}

impl HistoryEntry {
    /// The bytes of the entry under its session.
    ///
    /// # Panics
    /// If the client's id is longer than any program allows.
    #[must_use]
    pub fn encode(&self, client_id: &str, request_id: RequestId, acked_below: RequestId) -> Bytes {
        let out = command::session_bytes(KIND_HISTORY, client_id, request_id, acked_below, 0);
        postcard::serialize_with_flavor(self, out).expect("plain data always encodes").into()
    }

    /// `None` if the payload is not a history entry, or must not be applied.
    pub(crate) fn decode(group: GroupId, payload: &[u8]) -> Option<(Request<'_>, Self)> {
        let (client_id, request_id, acked_below, body) = command::split_session(KIND_HISTORY, payload)?;
        let (entry, mut seen) = (exactly(body)?, BTreeSet::new());
        let is_sound = match &entry {
            Self::Collect(_) | Self::Fence(_) => true,
            // An entity has one version per log index.
            Self::Erase { places, .. } | Self::Purge { places, .. } => {
                places.iter().all(|place| place.is_sound(group) && seen.insert(place))
            }
        };
        (is_sound && !client_id.is_empty())
            .then(|| (Request::new(client_id, request_id, acked_below, fingerprint(body)), entry))
    }
}
