//! Checks that membership changes one step at a time. A leader appends a change only after the previous one and an entry of its own term
//! are committed (Raft thesis, section 4.1; Ongaro, raft-dev, 10 July 2015). Otherwise two leaders' quorums may be disjoint, although those
//! of consecutive configurations intersect. A new voter must also have been a learner (thesis, section 4.2.1), and no change may leave too
//! few reachable voters.

use kotoba_db_cluster::raft::{Configuration, GroupId, Index, ReplicaId, Term};

use super::{Check, Verdict, Violation};

/// Checks a leader of `term` that appended a change after the configuration at `before`. Its commit index is `commit`, an entry of
/// `committed_term`.
///
/// # Errors
/// If it should have refused.
pub fn appended(
    group: GroupId,
    (leader, term): (ReplicaId, Term),
    before: Index,
    (commit, committed_term): (Index, Option<Term>),
) -> Verdict {
    let what = if before > commit {
        format!("the change at {before} is not committed")
    } else if committed_term != Some(term) {
        "nothing of its own term is committed".to_owned()
    } else {
        return Ok(());
    };
    let message = format!("{group}: {leader} changes members in {term}, although {what} (commit {commit})");
    Err(Violation::new(Check::MemberChanges, message))
}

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
