//! Checks that a change of members keeps the group available: a new voter has been a learner (Raft thesis, section 4.2.1), and enough
//! voters are reachable.

use kotoba_db_cluster::raft::{Configuration, GroupId, ReplicaId};

use super::{Check, Verdict, Violation};

/// Checks a configuration with new voters that a leader appended. `holds` tells which replicas have the group's first entry.
///
/// # Errors
/// If a new voter has no data yet.
pub fn promoted(
    group: GroupId,
    before: &Configuration,
    after: &Configuration,
    holds: impl Fn(ReplicaId) -> bool,
) -> Verdict {
    let mut new = after.voters.iter().filter(|voter| !before.is_voter(**voter));
    new.find(|voter| !holds(**voter)).map_or(Ok(()), |voter| {
        let message = format!("{group}: {voter} is to vote and holds nothing yet");
        Err(Violation::new(Check::MemberChanges, message))
    })
}

/// Checks a change of voters that a leader appended. `is_heard` tells which replicas it has heard from recently.
///
/// # Errors
/// If it cannot have heard from a majority of the new voters, or of the old ones.
pub fn within_reach(
    group: GroupId,
    before: &Configuration,
    after: &Configuration,
    is_heard: impl Fn(ReplicaId) -> bool,
) -> Verdict {
    if before.is_joint() || before.voters == after.voters {
        return Ok(());
    }
    let reached = |voters: &[ReplicaId]| 2 * voters.iter().filter(|it| is_heard(**it)).count() > voters.len();
    match [&after.voters, &before.voters].into_iter().find(|voters| !reached(voters)) {
        None => Ok(()),
        Some(voters) => {
            let heard: Vec<_> = voters.iter().filter(|voter| is_heard(**voter)).collect();
            let message = format!("{group}: members change although only {heard:?} of {voters:?} answer");
            Err(Violation::new(Check::MemberChanges, message))
        }
    }
}
