//! Checks that no later term has a leader while a leader holds a lease (Raft thesis, section 6.4.1). So no two leases overlap, and lease
//! reads miss no commits. It also checks the lease's basis: a majority has promised not to vote, and keeps that promise. With log-based
//! leases, a later leader may exist but must not commit.

use kotoba_db_cluster::raft::{Configuration, GroupId, LeaseKind, Now, Replica, RoleKind};

use super::{Check, Verdict, Violation};

/// Checks `leader` after an input, against the other running replicas. Each comes with its own clock reading.
///
/// # Errors
/// If it holds a lease while enough unbound voters could elect another leader, or if there are two leaders and the earlier one holds a
/// lease.
pub fn held<'a>(
    group: GroupId,
    (leader, now): (&Replica, Now),
    others: impl Iterator<Item = (&'a Replica, Now)>,
) -> Verdict {
    let by_promises = leader.timing().lease.is_some_and(|terms| terms.kind == LeaseKind::Promises);
    let holds = by_promises && leader.holds_lease(now);
    let Configuration { voters, outgoing, .. } = leader.configuration();
    let mut free = [(voters, 0), (outgoing, 0)];
    for other in others {
        if other.0.role().role == RoleKind::Leader {
            beside(group, (leader, now), other)?;
        }
        if holds && other.0.promised_until(other.1).is_none() {
            for (half, free) in &mut free {
                *free += usize::from(half.contains(&other.0.id()));
            }
        }
    }
    let loose = free.into_iter().find(|(half, free)| holds && !half.is_empty() && 2 * free >= half.len());
    loose.map_or(Ok(()), |(half, free)| {
        let message =
            format!("{group}: {} holds a lease, and {free} of {half:?} are bound by nothing", leader.id());
        Err(Violation::new(Check::Lease, message))
    })
}

/// Checks a replica after an input.
///
/// # Errors
/// If it campaigns while it is bound by a lease promise.
pub fn keeps_promise(group: GroupId, replica: &Replica, now: Now) -> Verdict {
    let stands = matches!(replica.role().role, RoleKind::PreCandidate | RoleKind::Candidate);
    if !stands || replica.promised_until(now).is_none() {
        return Ok(());
    }
    let message = format!("{group}: {} stands for election, and is bound by a promise", replica.id());
    Err(Violation::new(Check::Lease, message))
}

/// Checks two replicas that lead at the same time.
fn beside(group: GroupId, one: (&Replica, Now), other: (&Replica, Now)) -> Verdict {
    let in_order = one.0.role().term <= other.0.role().term;
    let ((earlier, now), (later, _)) = if in_order { (one, other) } else { (other, one) };
    let by_log = earlier.timing().lease.is_some_and(|terms| terms.kind == LeaseKind::Log);
    if !earlier.holds_lease(now) || by_log && !later.has_committed_in_term() {
        return Ok(());
    }
    let message = format!(
        "{group}: {} holds a lease in {} while {} leads {}",
        earlier.id(),
        earlier.role().term,
        later.id(),
        later.role().term
    );
    Err(Violation::new(Check::Lease, message))
}
