//! An entry that is committed is present in the logs of the leaders of all later terms (Raft paper,
//! section 5.4).

use kotoba_db_cluster::{
    raft::{GroupId, Position, ReplicaId, Term},
    storage::wal::LogIndex,
};

use super::{Check, Verdict, Violation};

/// Checks a newly elected leader. `committed` is the last entry that any replica has committed. By [log matching](super::log_matching) it
/// is enough that the leader holds that one.
///
/// # Errors
/// If the leader lacks that entry.
pub fn elected(
    group: GroupId,
    leader: ReplicaId,
    term: Term,
    log: &LogIndex,
    committed: Position,
) -> Verdict {
    // The property does not cover entries committed in this leader's term or later.
    if committed.term >= term {
        return Ok(());
    }
    match log.term_at(group, committed.index) {
        Some(held) if held == committed.term => Ok(()),
        // The entry is covered by a snapshot, and states are compared elsewhere.
        None if log.last(group).is_some_and(|last| last.index > committed.index) => Ok(()),
        held => {
            let message = format!(
                "{group}: {leader} leads in {term} and holds {held:?} where {committed} is committed"
            );
            Err(Violation::new(Check::LeaderCompleteness, message))
        }
    }
}
