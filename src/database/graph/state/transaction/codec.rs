//! The encoding of transactions' log entries and outcomes, and the checks of an entry that need no state.

use std::collections::BTreeSet;

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_base::limits::ENTITY_BYTES_MAX;
use kotoba_consensus::raft::GroupId;
use kotoba_txn::{Outcome, Timestamp};
use serde::{Serialize, de::DeserializeOwned};

use super::{Answer, Entry, RowKey, Write};
use crate::{
    Block, Cid, Generation, VersionBlock,
    model::{
        command::{self, Fingerprint, KIND_ADVANCE, KIND_TRANSACTION, RequestId},
        outcome::GraphError,
    },
    state::{numeric_id, session::Request, stored::decode_storable},
};

/// Encodes a result for the node that proposed the entry.
#[must_use]
pub fn encode_answer(answer: &Answer) -> Bytes {
    let (code, outcome) = match answer {
        Ok(outcome) => (0, Some(outcome)),
        Err(error) => (error.code(), None),
    };
    postcard::to_vec(&(code, outcome)).expect("plain data always encodes").into()
}

/// Decodes a result. `None` if it is malformed.
#[must_use]
pub fn parse_answer(bytes: &[u8]) -> Option<Answer> {
    let (code, outcome): (u8, Option<Outcome>) = postcard::from_bytes(bytes).ok()?;
    match outcome {
        Some(outcome) => Some(Ok(outcome)),
        // Only the errors of single operations name an entity.
        None => Some(Err(GraphError::from_code(code, None)?)),
    }
}

/// The bytes of the entry that raises the clock. It has no session: it may be applied any number of times.
#[must_use]
pub fn advance_bytes(to: Timestamp) -> Bytes {
    entry_bytes("", RequestId(0), RequestId(0), &Entry::Advance(to))
}

/// An entry that first raises the clock, from feature level 9.
#[must_use]
pub fn with_advance(to: Timestamp, entry: &[u8]) -> Bytes {
    command::prefixed(KIND_ADVANCE, &to, entry)
}

/// An entry as it was proposed.
#[must_use]
pub fn without_advance(entry: &[u8]) -> &[u8] {
    command::split_prefix::<Timestamp>(KIND_ADVANCE, entry).map_or(entry, |(_, entry)| entry)
}

/// The bytes of an entry under its session.
///
/// # Panics
/// If the client's id is longer than any program allows.
#[must_use]
pub fn entry_bytes(client_id: &str, request_id: RequestId, acked_below: RequestId, entry: &Entry) -> Bytes {
    let out = command::session_bytes(KIND_TRANSACTION, client_id, request_id, acked_below, 0);
    postcard::serialize_with_flavor(entry, out).expect("plain data always encodes").into()
}

/// Decodes a log entry and its session, which only an `Advance` lacks. `None` if the entry must not be applied.
pub(crate) fn decode(
    group: GroupId,
    level: FeatureLevel,
    payload: &[u8],
) -> Option<(Option<Request<'_>>, Entry)> {
    let (client_id, request_id, acked_below, body) = command::split_session(KIND_TRANSACTION, payload)?;
    let entry: Entry = exactly(body)?;
    if client_id.is_empty() {
        return matches!(entry, Entry::Advance(_)).then_some((None, entry));
    }
    let (writes, reads) = match &entry {
        Entry::Stage { .. } | Entry::Renew { .. } if level < FeatureLevel::STAGED_COMMITS => return None,
        Entry::OnePhase { .. } if level < FeatureLevel::CHANGE_ROWS => return None,
        Entry::OnePhaseAt { .. } if level < FeatureLevel::COMMIT_IDS => return None,
        Entry::Transact { reads, .. } => (entry.writes(), &reads[..]),
        _ => (entry.writes(), &[][..]),
    };
    // All writes are validated against the state before the entry, so a second write of one entity would corrupt its history.
    let mut written = BTreeSet::new();
    let is_sound = (writes.is_sorted_by(|one, next| one.place < next.place)
        || writes.iter().all(|write| written.insert(&write.place)))
        && reads.iter().all(|read| read.place.is_sound(group))
        && writes.iter().all(|write| write.place.is_sound(group) && is_of(write));
    is_sound.then(|| (Some(Request::new(client_id, request_id, acked_below, fingerprint(body))), entry))
}

/// Distinguishes a retry from another entry with the same request id.
pub(crate) fn fingerprint(body: &[u8]) -> Fingerprint {
    *blake3::hash(body).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Whether a write's blocks can belong to the entity of its row.
fn is_of(Write { place, block, then }: &Write) -> bool {
    let is_small = |block: &Vec<u8>| block.len() <= ENTITY_BYTES_MAX;
    let (Ok(decoded), Ok(next)) = (decode_storable(block), then.as_deref().map(decode_storable).transpose())
    else {
        return false;
    };
    let identity = match (&decoded, &next) {
        (Block::Version(version), None) => return is_small(block) && is_version_of(place, version),
        (_, None) => Some(Cid::of(block)),
        (_, Some(Block::Version(next))) if next.generation == Generation::FIRST && !next.deleted => {
            let follows = match next.previous {
                VersionBlock::NO_PREVIOUS => numeric_id::in_block(block).is_some(),
                previous => previous == next.identity && previous == Cid::of(block),
            };
            follows.then_some(next.identity)
        }
        _ => None,
    };
    let own_place = identity.and_then(|identity| match decoded {
        Block::Node(_) => Some(RowKey::node(identity)),
        Block::Edge(edge) => Some(RowKey::edge(edge.source, &edge.label, identity)),
        Block::Version(_) => None,
    });
    own_place.as_ref() == Some(place) && is_small(block) && then.as_ref().is_none_or(is_small)
}

fn is_version_of(place: &RowKey, version: &VersionBlock) -> bool {
    (!version.deleted || version.properties.is_empty()) && place.identity() == Some(version.identity)
}

pub(crate) fn exactly<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Option<T> {
    let value = postcard::from_bytes(bytes).ok()?;
    // Only the canonical encoding is accepted.
    (postcard::to_slice(&value, &mut vec![0; bytes.len()]).ok()? == bytes).then_some(value)
}

/// Encodes an outcome as the session stores it.
pub(crate) fn encode_outcome(outcome: &Outcome, out: &mut Vec<u8>) {
    out.push(OF_TRANSACTION);
    out.extend(postcard::to_vec(outcome).expect("plain data always encodes"));
}

/// The tag of a transaction's outcome. No other stored outcome begins with it.
const OF_TRANSACTION: u8 = 0x20;

pub(crate) fn parse_outcome(bytes: &[u8]) -> Option<Outcome> {
    exactly(bytes.strip_prefix(&[OF_TRANSACTION])?)
}
