//! Checks that a replica uses the newest configuration in its log, whether that came from an entry, a snapshot or disk (Raft thesis,
//! section 4.1).

use kotoba_db_cluster::raft::{Configuration, GroupId, Index, ReplicaId};

use super::{Check, Verdict, Violation};

/// Compares `found`, a replica's configuration at `index`, with the `committed` one.
///
/// # Errors
/// If they differ.
pub fn known(
    group: GroupId,
    replica: ReplicaId,
    index: Index,
    found: &Configuration,
    committed: &Configuration,
) -> Verdict {
    if found == committed {
        return Ok(());
    }
    let message =
        format!("{group}: {replica} has members {found:?} in force at {index}, where {committed:?} are");
    Err(Violation::new(Check::MembersInForce, message))
}
