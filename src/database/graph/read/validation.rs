//! A partition's side of read validation: it checks a transaction's predicates against the change rows since
//! the start timestamp, and against the intents of other transactions.
//!
//! Both checks use one view of the store. Otherwise an intent could become a version between them, and escape both.

use std::collections::BTreeSet;

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, ReadView, StoreError};
use kotoba_txn::{Holder, ReadKeys, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    Cid,
    model::block::{Identity, is_tombstone},
    read::{
        conflict::{Subject, Versions},
        mvcc::{Found, Hints, ReadOp, ReadRequest, ReadResponse, Until},
    },
    state::{
        changes::{self, ChangeRow, ChangeScan, Getter},
        cursor::Cursor,
        level,
        rows::{self, HELD, KEY_PREFIX},
        stored::Stored,
        transaction::{Intent, all_holders, attempt_part, split_held_key},
    },
};

/// Change rows that one response covers.
const PAGE_ROWS: usize = 16_384;

/// Bytes of the candidates in one response.
const CANDIDATE_BYTES_MAX: usize = 256 << 10;
/// In both limits, this many bytes of blocks count as one more row. Part of the log format.
const ROW_BYTES: usize = 2048;

/// A request to validate reads. The response has a `found` entry if there is a conflict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConflictQuery {
    /// The transaction's start timestamp. Versions at it were not read, so they count.
    pub since: Timestamp,
    /// What it has read.
    pub reads: ReadKeys,
    /// Whether a matching intent counts as a conflict, and is not reported for lock resolution.
    pub is_probe: bool,
}

/// Answers one page of a query.
pub(crate) fn validate(
    view: &dyn ReadView,
    group: GroupId,
    request: &ReadRequest<&ReadOp>,
    query: &ConflictQuery,
    hints: &Hints,
) -> Result<ReadResponse, StoreError> {
    if !level::has_changes_since(view, group, query.since)? && !mutant!(ValidationIgnoresActivation) {
        return Ok(conflict(Identity::default()));
    }
    let is_conflict = &mut |intent: Versions| Ok(query.reads.conflicts(&intent.keys()?));
    let met = conflicting_holders(view, group, request, hints.locked.as_ref(), is_conflict)?;
    match met.is_empty() {
        true => scan_changes(view, group, request, query, hints.changes.as_deref()),
        false if query.is_probe => Ok(conflict(Identity::default())),
        false => Ok(ReadResponse { met, ..ReadResponse::default() }),
    }
}

/// Answers [`ReadOp::Candidates`]. There is no second page: it would have another view.
pub(crate) fn candidates(
    view: &dyn ReadView,
    group: GroupId,
    request: &ReadRequest<&ReadOp>,
    query: &ConflictQuery,
    hints: &Hints,
) -> Result<ReadResponse, StoreError> {
    let incomplete = ReadResponse { resume: Some(Vec::new()), ..ReadResponse::default() };
    if !level::has_changes_since(view, group, query.since)? {
        return Ok(incomplete);
    }
    let (mut found, mut bytes, mut examined) = (Vec::new(), 0, 0);
    let mut overflows = |write: Versions| {
        examined += 1 + write.after.len() / ROW_BYTES;
        if query.reads.conflicts(&write.keys()?) {
            let of = u32::from(matches!(write.subject, Subject::Edge(_)));
            for block in write
                .before
                .into_iter()
                .filter(|_| !mutant!(ResidualSkipsOldVersions))
                .chain([write.after])
                .filter(|block| !is_tombstone(block))
            {
                bytes += size_of::<Found>() + block.len();
                found.push(Found { of, block: block.into(), ..bare(Identity::default()) });
            }
        }
        Ok(bytes > bound!(CANDIDATE_BYTES_MAX, 2048) || examined > PAGE_ROWS.min(request.limit as usize))
    };
    if !mutant!(ResidualSkipsIntents)
        && !conflicting_holders(view, group, request, hints.locked.as_ref(), &mut overflows)?.is_empty()
    {
        return Ok(incomplete);
    }
    let mut rows = ChangeScan::new(
        view,
        changes::range(group, query.since, request.timestamp),
        None,
        hints.changes.as_deref(),
    );
    while let Some((key, row)) = rows.next()? {
        if overflows(ChangeRow::parse(&key, &row)?.versions(group, &mut |key| view.get(key))?)? {
            return Ok(incomplete);
        }
    }
    // The hints decide the order in which intents are visited, and must not show in a response.
    found.sort_unstable_by(|left, right| (left.of, &left.block[..]).cmp(&(right.of, &right.block[..])));
    Ok(ReadResponse { found, ..ReadResponse::default() })
}

fn scan_changes(
    view: &dyn ReadView,
    group: GroupId,
    request: &ReadRequest<&ReadOp>,
    query: &ConflictQuery,
    known: Option<&[Vec<u8>]>,
) -> Result<ReadResponse, StoreError> {
    let since = Timestamp(query.since.0.saturating_add(u64::from(mutant!(ValidationSkipsStartTimestamp))));
    let range = changes::range(group, since, request.timestamp);
    let (mut rows, mut examined) = (ChangeScan::new(view, range, request.after.as_deref(), known), 0);
    while let Some((key, row)) = rows.next()? {
        if matches!(&request.until, Some(Until::Place(last)) if key > *last) {
            break;
        }
        let change = ChangeRow::parse(&key, &row)?;
        examined += 1;
        if query
            .reads
            .conflicts(&change.versions(group, &mut |key| counted(view.get(key), &mut examined))?.keys()?)
        {
            return Ok(conflict(*change.identity.digest()));
        }
        if request.until.is_none() && examined >= bound!(PAGE_ROWS).min(request.limit as usize) {
            return Ok(ReadResponse { resume: Some(key), ..ReadResponse::default() });
        }
    }
    Ok(ReadResponse::default())
}

/// The transactions with an intent that was locked before the validator's admission, and `is_conflict`.
fn conflicting_holders(
    view: &dyn ReadView,
    group: GroupId,
    request: &ReadRequest<&ReadOp>,
    intents: Option<&BTreeSet<Vec<u8>>>,
    is_conflict: &mut dyn FnMut(Versions) -> Result<bool, StoreError>,
) -> Result<Vec<Holder>, StoreError> {
    let mut met = BTreeSet::new();
    let mut is_met = |key: &[u8]| -> Result<bool, StoreError> {
        let Some(row) = view.get(key)? else { return Ok(false) };
        let intent = Intent::parse(&row)?;
        let is_met = intent.since <= request.admitted.0
            && !request.ignored.contains(&intent.holder.attempt)
            && !met.contains(&intent.holder)
            && is_conflict(intent_versions(group, key, &intent, &mut |key| view.get(key))?)?;
        Ok(is_met && met.insert(intent.holder))
    };
    if let Some(intents) = intents {
        intents.iter().try_for_each(|key| is_met(key).map(drop))?;
        return Ok(met.into_iter().collect());
    }
    for holder in
        all_holders(view, group, None)?.iter().filter(|holder| !request.ignored.contains(&holder.attempt))
    {
        let prefix = rows::key(group, HELD, &[&attempt_part(holder.attempt)]);
        let mut held = Cursor::new(view, KeyRange::prefix(&prefix));
        while let Some((key, _)) = held.next()? {
            let (.., intent) = split_held_key(group, &key).ok_or(StoreError::Damaged("a lock"))?;
            if is_met(&intent)? {
                break;
            }
        }
    }
    Ok(met.into_iter().collect())
}

/// The version that an intent would become. Its lock keeps the predecessor current.
pub(crate) fn intent_versions(
    group: GroupId,
    key: &[u8],
    intent: &Intent,
    get: Getter<'_>,
) -> Result<Versions, StoreError> {
    let identity: &Identity = key.last_chunk().ok_or(StoreError::Damaged("an intent's key"))?;
    let row = [&rows::group_prefix(group)[..], &key[KEY_PREFIX..]].concat();
    let after = intent.then.as_ref().unwrap_or(&intent.block).clone().into();
    Ok(match Stored::edge_at(Cid::from_digest(*identity), row, get)? {
        Some(current) => Versions { subject: Subject::of_row(&current)?, before: Some(current.block), after },
        None => Versions { subject: Subject::of_first_block(identity, &intent.block)?, before: None, after },
    })
}

/// Adds the cost of a large row to the work of a validation.
pub(crate) fn counted(
    row: Result<Option<Bytes>, StoreError>,
    rows: &mut usize,
) -> Result<Option<Bytes>, StoreError> {
    row.inspect(|row| *rows += row.as_ref().map_or(0, |row| row.len() / ROW_BYTES))
}

fn conflict(identity: Identity) -> ReadResponse {
    ReadResponse { found: vec![bare(identity)], ..ReadResponse::default() }
}

fn bare(identity: Identity) -> Found {
    Found {
        of: 0,
        identity,
        version: identity,
        generation: 0,
        deleted: false,
        edge: None,
        block: Vec::new(),
        id: None,
    }
}
