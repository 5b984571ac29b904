//! A partition's closed timestamp, below which no further write can commit.

use std::{collections::BTreeSet, ops::ControlFlow};

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::{self as txn, Timestamp};

use crate::state::{
    cursor::{Cursor, Row},
    rows::{self, CLOCK, HELD},
    transaction::{FirstLocks, Intent, clock_of, first_locks, parse_clock, split_held_key},
};

/// A replica, however far behind, has its part of every multi-partition transaction below the returned timestamp.
///
/// A transaction gets its commit timestamp after writing its intents. So one without intents here yet commits above the clock, and one
/// with unresolved intents commits above its age and above the clock at which it wrote them.
///
/// # Errors
/// If the store fails or a row is damaged.
pub fn complete_below(view: &dyn ReadView, group: GroupId) -> Result<Timestamp, StoreError> {
    let table = |table| KeyRange::prefix(&rows::key(group, table, &[]));
    let mut locks = BTreeSet::new();
    let mut held = Cursor::new(view, table(HELD));
    while let Some((key, row)) = held.next()? {
        let damaged = || StoreError::Damaged("a lock");
        let (_, attempt, intent) = split_held_key(group, &key).ok_or_else(damaged)?;
        let locked_at = match row.is_empty() {
            true => LockedAt::Index(Intent::parse(&view.get(&intent)?.ok_or_else(damaged)?)?.since),
            false => LockedAt::Clock(parse_clock(&row)?),
        };
        locks.insert((locked_at, attempt.age));
    }
    let mut complete = clock_of(view, group)?;
    for (locked_at, age) in locks {
        let clock = match locked_at {
            LockedAt::Clock(clock) => clock,
            LockedAt::Index(index) => clock_before(view, group, index)?,
        };
        complete = complete.min(clock.max(age));
    }
    Ok(Timestamp(complete.0 + 1))
}

/// A replica's [closed timestamp](txn::closed_timestamp). The clock and the first locks spare seeks, if they are known.
///
/// Any intent of a transaction gives a valid bound. The last in key order is resolved last, so with it the result never decreases.
pub(crate) fn closed_timestamp(
    view: &dyn ReadView,
    group: GroupId,
    clock: Option<Timestamp>,
    first: Option<&FirstLocks>,
) -> Result<Timestamp, StoreError> {
    let issued = |(key, _): &Row| {
        let (prefix, attempt, _) = split_held_key(group, key).ok_or(StoreError::Damaged("a lock"))?;
        let order = if mutant!(ClosedTimestampRegresses) { Order::Ascending } else { Order::Descending };
        let mut clock = Ok(Timestamp::ZERO);
        view.scan(&KeyRange { start: key.clone(), ..KeyRange::prefix(prefix) }, order, &mut |_, row| {
            if !row.is_empty() {
                clock = parse_clock(row);
            }
            ControlFlow::Break(())
        })?;
        Ok(clock?.max(attempt.age))
    };
    let locks: Result<Vec<_>, StoreError> = first_locks(view, group, first)?.iter().map(issued).collect();
    Ok(txn::closed_timestamp(clock.map_or_else(|| clock_of(view, group), Ok)?, locks?))
}

/// When a row was locked. From feature level 9 the lock records the clock, whose table has stopped growing.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum LockedAt {
    Index(u64),
    Clock(Timestamp),
}

pub(crate) fn clock_before(view: &dyn ReadView, group: GroupId, index: u64) -> Result<Timestamp, StoreError> {
    let (start, end) = (rows::key(group, CLOCK, &[]), rows::key(group, CLOCK, &[&index.to_be_bytes()]));
    let mut clock = Ok(Timestamp::ZERO);
    view.scan(&KeyRange { start, end: Some(end) }, Order::Descending, &mut |_, row| {
        clock = parse_clock(row);
        ControlFlow::Break(())
    })?;
    clock
}
