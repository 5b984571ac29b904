//! A leader's decisions that depend on the other members' statuses: who should lead, and which version to run.

use kotoba_consensus::raft::{Replica, Term};
use kotoba_host::{GroupId, Index, ReplicaId};

use super::status::Status;
use crate::{Service, ServiceError, application::Application};

impl<M: Application, T> Service<M, T> {
    /// The voter to which a leader should give way: because its own state is unusable, or because it still lacks an entry that the voter
    /// had applied a stall timeout ago. A command that is slow everywhere puts no voter that far ahead.
    pub(super) fn replacement(&self, id: GroupId) -> Option<ReplicaId> {
        let (group, stall) = (self.groups.get(&id)?, self.settings.host.timing.disk_stall);
        let overtaken = group.overtaken.filter(|(_, since)| self.clock.since(*since) >= stall);
        let needed = match overtaken {
            _ if group.suspension().is_some() => Index::ZERO,
            Some((index, _)) if index > self.host.replica(id)?.status().applied => index,
            Some(_) | None => return None,
        };
        self.best_successor(id).filter(|(_, applied)| *applied >= needed).map(|(voter, _)| voter)
    }

    /// The responsive voter that could serve soonest, and what it has applied.
    fn best_successor(&self, id: GroupId) -> Option<(ReplicaId, Index)> {
        let (group, own, election) =
            (self.groups.get(&id)?, self.host.replica(id)?, self.settings.host.timing.election);
        let responsive = self.host.metrics(id)?.followers.into_iter().filter(|follower| {
            follower.silence.is_some_and(|silence| silence < election)
                && own.configuration().voters.contains(&follower.id)
                && own.has_caught_up(follower.id)
        });
        let ranked = responsive.filter_map(|follower| match group.reports.get(&follower.id) {
            Some(report) if report.status.is_suspended => None,
            Some(report) => Some((!report.status.is_lagging, report.status.applied, follower.id)),
            None => Some((true, Index::ZERO, follower.id)),
        });
        ranked.max().map(|(_, applied, voter)| (voter, applied))
    }

    /// The target of a requested transfer. `None` leaves the choice to the core, which knows only the followers' logs.
    pub(crate) fn transfer_target(
        &self,
        id: GroupId,
        requested: Option<ReplicaId>,
    ) -> Result<Option<ReplicaId>, ServiceError> {
        let Some(group) = self.groups.get(&id) else { return Ok(requested) };
        let is_unfit = |status: &Status| status.is_suspended || status.is_lagging;
        let refused = |reason: &str| ServiceError::Refused(reason.into());
        match requested {
            Some(to) if group.reports.get(&to).is_some_and(|report| report.status.is_suspended) => {
                Err(refused("that member has diverged or lacks the group's version"))
            }
            None if group.reports.values().any(|report| is_unfit(&report.status)) => {
                let best =
                    self.best_successor(id).ok_or_else(|| refused("no other voter can serve requests"))?;
                Ok(Some(best.0))
            }
            Some(_) | None => Ok(requested),
        }
    }

    /// The version to raise the group to: the highest that all members have recently reported.
    pub(super) fn next_version(&self, id: GroupId) -> Option<u32> {
        let (group, own) = (self.groups.get(&id)?, self.host.replica(id)?);
        let (current, mut lowest, mut highest) =
            (group.header.version, *M::VERSIONS.start(), *M::VERSIONS.end());
        if current >= highest || !has_applied_its_term(own, group.header.clock.term) {
            return None;
        }
        for member in own.configuration().members().into_iter().filter(|member| *member != own.id()) {
            match group.reports.get(&member).filter(|report| self.is_recent(report)) {
                Some(report) => {
                    (lowest, highest) =
                        (lowest.max(report.status.versions.0), highest.min(report.status.versions.1));
                }
                None => return group.is_new::<M>().then_some(*M::VERSIONS.start()),
            }
        }
        (highest > current && highest >= lowest).then_some(highest)
    }
}

/// Whether a leader has applied all entries of earlier terms, and so knows the group's version.
fn has_applied_its_term(leader: &Replica, last_applied: Term) -> bool {
    let status = leader.status();
    last_applied == status.role.term || leader.has_committed_in_term() && status.applied == status.commit
}
