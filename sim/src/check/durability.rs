//! What a replica or its log counts as durable is compared with the disk at once, without waiting for a crash.

use kotoba_db_cluster::{
    raft::{GroupId, HardState, Index, Position, Replica, RoleKind, SnapshotMeta},
    storage::wal::{EntryIndex, LogIndex},
};

use super::{Check, Verdict, Violation};

/// Checks that a replica's term, vote and durable index are on its disk.
pub(crate) fn believed(
    group: GroupId,
    replica: &Replica,
    log: &LogIndex,
    (hard_state, start, entries): (HardState, &SnapshotMeta, &EntryIndex),
) -> Verdict {
    let status = replica.status();
    let is_missing = |position: &Position| position.index > start.position.index && !entries.holds(*position);
    let durable = log.term_at(group, status.durable).map(|term| Position::new(status.durable, term));
    let mut recent = (status.start.index.0 + 1..=status.durable.0).rev().take(RECENT_ENTRIES).map(Index);
    let belief = if status.role.role == RoleKind::Faulted {
        return Ok(());
    } else if replica.term_is_durable()
        && (hard_state.term, hard_state.vote) != (status.role.term, replica.vote())
    {
        format!("{} and the vote {:?}", status.role.term, replica.vote())
    } else if let Some(position) = durable.filter(is_missing) {
        format!("entry {position}")
    } else if let Some(index) = recent.find(|index| entries.is_damaged(*index)) {
        format!("the damaged entry {index}")
    } else {
        return Ok(());
    };
    let message = format!(
        "{group}: {} counts {belief} as durable; its disk has {hard_state:?} and ends at {}",
        status.id,
        entries.last()
    );
    Err(Violation::new(Check::Promise, message))
}

/// Entries before the durable index that are searched for damage.
const RECENT_ENTRIES: usize = 32;
