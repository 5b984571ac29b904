//! Checks that an entry that a leader commits is durable on a quorum of the current configuration. With witnesses, it must also be on as
//! many full replicas as the configuration requires.

use kotoba_db_cluster::raft::{Configuration, GroupId, Position, ReplicaId};

use super::{Check, Verdict, Violation};

/// Checks a leader's commit up to `position`. `holds` tells whose disk has that entry, or a state that includes it. By [log
/// matching](super::log_matching), such a disk has all earlier entries too.
///
/// # Errors
/// If those replicas are not a quorum.
pub fn committed(
    group: GroupId,
    leader: ReplicaId,
    configuration: &Configuration,
    position: Position,
    holds: impl Fn(ReplicaId) -> bool,
) -> Verdict {
    for half in [&configuration.voters, &configuration.outgoing] {
        let held = half.iter().filter(|voter| holds(**voter)).count();
        if !half.is_empty() && 2 * held <= half.len() {
            let message =
                format!("{group}: {leader} commits {position}, which {held} of {half:?} have on disk");
            return Err(Violation::new(Check::CommitDurability, message));
        }
        let full = half.iter().filter(|voter| !configuration.is_witness(**voter));
        let copies = full.clone().filter(|voter| holds(**voter)).count();
        if full.count() < half.len() && copies < configuration.copies_needed() {
            let message =
                format!("{group}: {leader} commits {position}, of which {copies} of {half:?} have the bytes");
            return Err(Violation::new(Check::CommitDurability, message));
        }
    }
    Ok(())
}
