//! Decodes a partition's log entries.
//!
//! A kind of entry is malformed below the feature level that introduced it. Replicas of older releases have rejected such entries, so
//! a replica that replays their log must reject them too.

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::GroupId;
use serde::de::DeserializeOwned;

use crate::{
    apply::import::ImportEntry,
    history::HistoryEntry,
    model::command::{
        Decoded, ExecuteRef, KIND_COMMIT_HEADER, KIND_COPY, KIND_DEFINE, KIND_EXTRAS, KIND_IMPORT, KIND_SEAL,
        KIND_TRANSACTION, VERSION, VerifyId, split_prefix, split_session,
    },
    state::{
        guard::{CommitHeader, ConstraintSet},
        level,
        seal::Seal,
        session::Request,
        single::Extras,
        transaction,
    },
    transfer::copy::CopyEntry,
};

/// A log entry, after its clock prefix and its preamble.
pub(crate) enum Entry<'e> {
    Verify(VerifyId),
    Execute(ExecuteRef<'e>, Extras),
    Level(FeatureLevel),
    Copy(CopyEntry),
    Seal(Seal),
    Define(ConstraintSet),
    History(Request<'e>, HistoryEntry),
    Import(Request<'e>, ImportEntry<'e>),
    Transaction(Option<Request<'e>>, CommitHeader, transaction::Entry),
}

impl<'e> Entry<'e> {
    /// `None`: the entry is malformed at the partition's level.
    pub(crate) fn decode(group: GroupId, level: FeatureLevel, payload: &'e [u8]) -> Option<Self> {
        let (extras, command) = prefix(level, KIND_EXTRAS, payload);
        match Decoded::of(command) {
            Ok(Decoded::Verify(id)) => return Some(Self::Verify(id)),
            Ok(Decoded::Execute(execute)) => return Some(Self::Execute(execute, extras)),
            Err(_) => {}
        }
        let (entry, since) = if let Some(raised) = level::of_entry(payload) {
            (Self::Level(raised), FeatureLevel::FIRST)
        } else if let Some((entry, [])) = split_prefix(KIND_COPY, payload) {
            (Self::Copy(entry), FeatureLevel::COMMIT_IDS)
        } else if let Some((seal, [])) = split_prefix(KIND_SEAL, payload) {
            (Self::Seal(seal), FeatureLevel::COMMIT_IDS)
        } else if let (constraints, []) = prefix(level, KIND_DEFINE, payload) {
            (Self::Define(constraints), FeatureLevel::FIRST)
        } else if let Some((request, entry)) = HistoryEntry::decode(group, payload) {
            (Self::History(request, entry), FeatureLevel::CHANGE_ROWS)
        } else if let Some((request, entry)) = ImportEntry::decode(payload) {
            (Self::Import(request, entry), FeatureLevel::COMMIT_IDS)
        } else {
            let (header, entry) = prefix(level, KIND_COMMIT_HEADER, payload);
            let (request, entry) = transaction::decode(group, level, entry)?;
            (Self::Transaction(request, header, entry), FeatureLevel::TRANSACTIONS)
        };
        (level >= since).then_some(entry)
    }
}

/// Whether a proposal is a client's write, which may be throttled. The entries that end a transaction or drive a copy are not.
#[must_use]
pub fn is_client_write(group: GroupId, proposal: &[u8]) -> bool {
    /// Only writes are larger, and decoding them would be costly.
    const DECODED_BYTES_MAX: usize = 4 << 10;
    let decode = || Entry::decode(group, FeatureLevel::CURRENT, crate::commit::Preamble::split(proposal).1);
    match (proposal.len() <= DECODED_BYTES_MAX).then(decode).flatten() {
        Some(Entry::Transaction(.., entry)) => !entry.writes().is_empty(),
        Some(Entry::Execute(..) | Entry::Import(..)) | None => true,
        Some(_) => false,
    }
}

/// Whether a proposal is a step of a commit or an import, and so comes from a coordinator. It is not decoded.
#[must_use]
pub fn is_coordinated(proposal: &[u8]) -> bool {
    let entry = crate::commit::Preamble::split(proposal).1;
    // An entry that only advances the clock has no client.
    matches!(entry, [VERSION, KIND_COMMIT_HEADER | KIND_IMPORT, ..])
        || split_session(KIND_TRANSACTION, entry).is_some_and(|(client, ..)| !client.is_empty())
}

/// Splits off an entry's prefix, if it has one and the level allows it.
fn prefix<T: DeserializeOwned + Default>(level: FeatureLevel, kind: u8, payload: &[u8]) -> (T, &[u8]) {
    let split = split_prefix(kind, payload).filter(|_| level >= FeatureLevel::CATALOGUE);
    split.unwrap_or_else(|| (T::default(), payload))
}
