//! Confirms the oracle's leadership with fewer messages than a heartbeat round.
//!
//! If a majority was still in the leader's term after a request began, no successor had been elected by then. The leader counts towards
//! that majority, and a requester that is a voter piggybacks its own term. So with three voters, the third need not be polled.

use alloc::vec::Vec;

use kotoba_consensus::raft::{Index, Replica, ReplicaId, RoleKind, Term};
use serde::{Deserialize, Serialize};

/// A replica's term at some instant. It confirms only requests that began before that instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermReport {
    /// The replica.
    pub replica: ReplicaId,
    /// Its term.
    pub term: Term,
}

impl TermReport {
    /// `None` if the replica may have forgotten a vote.
    #[must_use]
    pub fn of(replica: &Replica) -> Option<Self> {
        replica.has_intact_hard_state().then(|| Self { replica: replica.id(), term: replica.role().term })
    }
}

/// A leader's state, read after the last of a batch of requests has arrived.
#[derive(Clone, Debug)]
pub struct Leadership {
    /// The leader, which may have been removed from the voters.
    pub leader: TermReport,
    /// The voters.
    pub voters: Vec<ReplicaId>,
    /// The commit index, which must be applied before the requests are answered.
    pub commit: Index,
}

impl Leadership {
    /// `None` unless the replica is the leader, has committed an entry in its term, and its configuration is stable and does not
    /// accept a lone copy.
    #[must_use]
    pub fn of(replica: &Replica) -> Option<Self> {
        let status = (replica.role().role == RoleKind::Leader && replica.has_committed_in_term())
            .then(|| replica.status())?;
        let is_settled = status.configuration_committed
            && !status.configuration.is_joint()
            && !status.configuration.lone_copy;
        is_settled.then_some(Self {
            leader: TermReport::of(replica)?,
            voters: status.configuration.voters,
            commit: status.commit,
        })
    }

    /// Whether the replica was the leader when each request began. `requests` has the report that came with each request, and `polled`
    /// the reports that the leader has collected since.
    #[must_use]
    pub fn is_confirmed(&self, requests: &[Option<TermReport>], polled: &[TermReport]) -> bool {
        let has_majority = |own: &Option<TermReport>| {
            let follows = |voter: &&ReplicaId| {
                polled.iter().chain(own).chain([&self.leader]).any(|report| {
                    report.replica == **voter
                        && (report.term == self.leader.term || mutant!(HigherTermConfirmsOracle))
                })
            };
            2 * self.voters.iter().filter(follows).count() > self.voters.len()
        };
        if mutant!(OneRequestConfirmsOracle) {
            requests.iter().any(has_majority)
        } else {
            requests.iter().all(has_majority)
        }
    }

    /// The voters to poll, from the `first` one on: as few as can confirm the requests.
    #[must_use]
    pub fn to_poll(&self, requests: &[Option<TermReport>], first: usize) -> Vec<ReplicaId> {
        let mut others = Vec::from_iter(
            self.voters
                .iter()
                .filter(|voter| **voter != self.leader.replica)
                .map(|&replica| TermReport { replica, ..self.leader }),
        );
        let turn = first % others.len().max(1);
        others.rotate_left(turn);
        others.sort_by_key(|other| requests.iter().all(|own| *own == Some(*other)));
        let count = (0..others.len()).find(|count| self.is_confirmed(requests, &others[..*count]));
        others.iter().take(count.unwrap_or(usize::MAX)).map(|other| other.replica).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(replica: u64, term: u64) -> TermReport {
        TermReport { replica: ReplicaId(replica), term: Term(term) }
    }

    fn led_by_1(voters: core::ops::RangeInclusive<u64>) -> Leadership {
        Leadership { leader: report(1, 7), voters: voters.map(ReplicaId).collect(), commit: Index(1) }
    }

    #[test]
    fn each_request_needs_its_own_majority_of_voters_in_the_term() {
        let [second, third] = [2, 3].map(|replica| Some(report(replica, 7)));
        assert!(led_by_1(1..=3).is_confirmed(&[second, third], &[]));
        for other in [None, Some(report(3, 8)), Some(report(1, 7)), Some(report(9, 7))] {
            assert!(!led_by_1(1..=3).is_confirmed(&[second, other], &[]), "{other:?}");
        }
        assert!(!led_by_1(1..=5).is_confirmed(&[second, third], &[report(2, 7)]));
        assert!(!led_by_1(2..=4).is_confirmed(&[second], &[]), "a removed leader has no vote");
    }

    #[test]
    fn only_the_missing_voters_are_polled() {
        let second = Some(report(2, 7));
        assert_eq!(led_by_1(1..=1).to_poll(&[None], 0), []);
        assert_eq!(led_by_1(1..=3).to_poll(&[second], 0), []);
        assert_eq!(led_by_1(1..=3).to_poll(&[None], 1), [ReplicaId(3)]);
        assert_eq!(led_by_1(1..=5).to_poll(&[second], 0), [ReplicaId(3)]);
        assert_eq!(led_by_1(1..=5).to_poll(&[second, None], 0), [2, 3].map(ReplicaId));
    }
}
