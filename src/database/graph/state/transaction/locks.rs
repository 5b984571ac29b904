//! Finds the locks and the transaction records in a view of a partition.

use std::collections::BTreeSet;

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_placement::GroupIdExt as _;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::{Attempt, Holder, Record};

use super::{Intent, RowKey, attempt_part, damaged, exactly, parse_attempt, split_held_key};
use crate::{
    Cid,
    state::{
        cursor::Row,
        rows::{self, HELD, INTENT, OUT, RECORD},
    },
};

/// How many intents a partition has.
pub(crate) fn count_locked(view: &dyn ReadView, group: GroupId) -> Result<u64, StoreError> {
    let mut locked = 0;
    view.scan(&KeyRange::prefix(&rows::key(group, INTENT, &[])), Order::Ascending, &mut |_, _| {
        locked += 1;
        std::ops::ControlFlow::Continue(())
    })?;
    Ok(locked)
}

/// The record of a transaction whose primary is this partition.
pub(crate) fn record_of(
    view: &dyn ReadView,
    group: GroupId,
    attempt: Attempt,
) -> Result<Option<Record>, StoreError> {
    let row = view.get(&rows::key(group, RECORD, &[&attempt_part(attempt)]))?;
    row.map(|row| damaged(exactly(&row))).transpose()
}

/// What transactions have left in a partition, for cleanup: their records, and the holders of intents.
pub type Left = (Vec<(Attempt, Record)>, BTreeSet<Holder>);

/// Finds the transaction records and lock holders of a partition.
///
/// # Errors
/// If the store fails or a row is damaged.
pub fn transaction_leftovers(view: &dyn ReadView, group: GroupId) -> Result<Left, StoreError> {
    left_from(view, group, None)
}

/// [`transaction_leftovers`], with the [`FirstLocks`] if they are known.
pub(crate) fn left_from(
    view: &dyn ReadView,
    group: GroupId,
    first: Option<&FirstLocks>,
) -> Result<Left, StoreError> {
    let (mut records, mut failure) = (Vec::new(), None);
    view.scan(&KeyRange::prefix(&rows::key(group, RECORD, &[])), Order::Ascending, &mut |key, row| {
        match (parse_attempt(key), exactly(row)) {
            (Some(attempt), Some(record)) => records.push((attempt, record)),
            _ => failure = Some(StoreError::Damaged("a row of a transaction")),
        }
        std::ops::ControlFlow::Continue(())
    })?;
    failure.map_or(Ok((records, all_holders(view, group, first)?)), Err)
}

/// For each transaction that may have intents, a [`HELD`] key that none of its keys is below. Seeks from there skip the tombstones
/// that a large commit leaves.
pub(crate) type FirstLocks = Vec<Vec<u8>>;

/// The transactions that have intents in a partition. Costs one seek for each, however many rows it has locked.
pub(crate) fn all_holders(
    view: &dyn ReadView,
    group: GroupId,
    first: Option<&FirstLocks>,
) -> Result<BTreeSet<Holder>, StoreError> {
    Ok(first_intents(view, group, first)?.into_iter().map(|intent| intent.holder).collect())
}

/// One intent of each of those transactions.
pub(crate) fn first_intents(
    view: &dyn ReadView,
    group: GroupId,
    first: Option<&FirstLocks>,
) -> Result<Vec<Intent>, StoreError> {
    let intent = |(key, _): &Row| {
        let (.., intent) = damaged(split_held_key(group, key))?;
        Intent::parse(&damaged(view.get(&intent)?)?)
    };
    first_locks(view, group, first)?.iter().map(intent).collect()
}

/// The first [`HELD`] row of each of those transactions.
pub(crate) fn first_locks(
    view: &dyn ReadView,
    group: GroupId,
    first: Option<&FirstLocks>,
) -> Result<Vec<Row>, StoreError> {
    let of_attempt = |start: &Vec<u8>| {
        let (prefix, ..) = damaged(split_held_key(group, start))?;
        Ok(KeyRange { start: start.clone(), ..KeyRange::prefix(prefix) })
    };
    let ranges = match first {
        Some(first) => first.iter().map(of_attempt).collect::<Result<_, StoreError>>()?,
        None => vec![KeyRange::prefix(&rows::key(group, HELD, &[]))],
    };
    let mut locks = Vec::new();
    for mut range in ranges {
        // A scan would seek in every table of the store.
        if first.is_some()
            && let Some(row) = view.get(&range.start)?
        {
            locks.push((range.start, row));
            continue;
        }
        while !range.is_empty() {
            let mut found = None;
            view.scan(&range, Order::Ascending, &mut |key, row| {
                found = Some((key.to_vec(), Bytes::copy_from_slice(row)));
                std::ops::ControlFlow::Break(())
            })?;
            let Some(found) = found else { break };
            let (prefix, ..) = damaged(split_held_key(group, &found.0))?;
            range.start = damaged(KeyRange::prefix(prefix).end)?;
            locks.push(found);
        }
    }
    Ok(locks)
}

/// What a read without a timestamp depends on. Other intents hide nothing from it.
#[derive(Clone, Copy, Debug)]
pub enum ReadScope<'a> {
    /// The whole partition.
    Everything,
    /// One node or edge.
    Entity(Cid),
    /// Whether these nodes are live, and in which generation.
    Lives(&'a [Cid]),
}

/// The transactions whose intents may hide a commit from a reader. `None`: no row is locked at all.
pub(crate) fn holders_of(
    view: &dyn ReadView,
    group: GroupId,
    concern: ReadScope<'_>,
    first: Option<&FirstLocks>,
) -> Result<Option<BTreeSet<Holder>>, StoreError> {
    let Some(mut holders) = lock_holders(view, group, concern, first)? else { return Ok(None) };
    // The primary knows the decision itself. Its intents outlast the commit only if they fill several pages.
    for holder in Vec::from_iter(holders.iter().copied().filter(|holder| holder.primary == group.local())) {
        if !matches!(record_of(view, group, holder.attempt)?, Some(Record::Committed { .. }))
            || mutant!(ReadIgnoresCommittedIntents)
        {
            holders.remove(&holder);
        }
    }
    Ok(Some(holders))
}

fn lock_holders(
    view: &dyn ReadView,
    group: GroupId,
    concern: ReadScope<'_>,
    first: Option<&FirstLocks>,
) -> Result<Option<BTreeSet<Holder>>, StoreError> {
    let all = all_holders(view, group, first)?;
    if all.is_empty() {
        return Ok(None);
    }
    let intent_at = |place: &RowKey| {
        view.get(&rows::key(group, INTENT, &[&place.0]))?.map(|row| Intent::parse(&row)).transpose()
    };
    let mut holders = BTreeSet::new();
    let lives = match concern {
        ReadScope::Everything => return Ok(Some(all)),
        ReadScope::Lives(nodes) => nodes.to_vec(),
        ReadScope::Entity(cid) => {
            let edge = view.get(&rows::edge_key(group, cid))?;
            let edge = edge.map(|row| rows::out_key_of(group, cid, &row)).transpose()?;
            let intent =
                intent_at(&edge.as_ref().map_or_else(|| RowKey::node(cid), |key| RowKey::of_row(key)))?;
            if intent.is_none() && edge.is_none() && view.get(&rows::node_key(group, cid))?.is_none() {
                holders.extend(creator_of_edge(view, group, cid)?);
            }
            holders.extend(intent.map(|intent| intent.holder));
            // Deleting its source also deletes an edge.
            Vec::from_iter(edge.as_deref().map(rows::parse_edge_key).transpose()?.map(|(source, ..)| source))
        }
    };
    for node in lives {
        holders.extend(
            intent_at(&RowKey::node(node))?.filter(Intent::may_change_life).map(|intent| intent.holder),
        );
    }
    Ok(Some(holders))
}

/// The transaction that is creating an edge. The edge's row is not known yet, so all edge intents are searched.
fn creator_of_edge(view: &dyn ReadView, group: GroupId, edge: Cid) -> Result<Option<Holder>, StoreError> {
    let mut found = None;
    view.scan(&KeyRange::prefix(&rows::key(group, INTENT, &[&[OUT]])), Order::Ascending, &mut |key, row| {
        found = key.ends_with(edge.digest()).then(|| Intent::parse(row).map(|intent| intent.holder));
        if found.is_some() { std::ops::ControlFlow::Break(()) } else { std::ops::ControlFlow::Continue(()) }
    })?;
    found.transpose()
}
