//! Transfers all leaderships away from a node that is sick or stopping. All groups move at once, which needs no write to its own disk.

use std::sync::atomic::Ordering::Relaxed;

use kotoba_consensus::raft::{GroupId, Input, ReplicaId, RoleKind};
use tokio::time::Instant;

use super::{Driver, watcher};

/// Election timeouts between attempts: a failed transfer blocks its group's writes for one timeout.
const RETRY_ELECTIONS: u32 = 3;

/// Exists while this node is unfit to lead.
#[derive(Debug)]
pub(super) struct Evacuation {
    /// Each attempt tries the next successor.
    attempts: usize,
    next_attempt: Instant,
}

impl<V: Send + 'static> Driver<V> {
    /// While this node is unfit, delays its elections and transfers its leaderships.
    pub(super) fn evacuate_if_unfit(&mut self) {
        let is_unfit =
            self.shared.draining.load(Relaxed) || !self.shared.health.borrow().is_fit(self.shared.peer);
        let (now, election) = (Instant::now(), self.settings.replica.election());
        if is_unfit != self.evacuation.is_some() {
            self.evacuation = is_unfit.then_some(Evacuation { attempts: 0, next_attempt: now });
            self.replicas.set_election_delay(if is_unfit {
                election
            } else {
                self.settings.replica.election_delay()
            });
            watcher::state_changed(self.replicas.node());
        }
        let due = self.evacuation.as_ref().filter(|evacuation| evacuation.next_attempt <= now);
        let Some(&Evacuation { attempts, .. }) = due else { return };
        let led = self.replicas.node().groups().filter(|(_, replica)| {
            replica.role().role == RoleKind::Leader && replica.leadership_transfer_target().is_none()
        });
        let moves: Vec<_> =
            led.filter_map(|(group, _)| Some((group, self.fit_successor(group, attempts)?))).collect();
        if moves.is_empty() {
            return;
        }
        tracing::info!("handing over the leadership of {} groups to fitter nodes", moves.len());
        self.evacuation =
            Some(Evacuation { attempts: attempts + 1, next_attempt: now + election * RETRY_ELECTIONS });
        for (group, to) in moves {
            self.step_group(group, Input::TransferLeadership(Some(to)));
        }
    }

    /// A voter on a fit node that could lead now. The first attempt takes the one that other nodes will guess.
    pub(super) fn fit_successor(&self, group: GroupId, attempt: usize) -> Option<ReplicaId> {
        let (replica, health) = (self.replicas.node().replica(group)?, self.shared.health.borrow());
        let mut ready: Vec<_> = (self.meta.map.group(group)?.data_voters())
            .filter(|place| health.is_fit(place.peer) && self.peers.is_connected(place.peer))
            .filter(|place| {
                replica.configuration().voters.contains(&place.replica)
                    && replica.has_caught_up(place.replica)
            })
            .collect();
        if !ready.iter().all(|place| self.peers.has_election_delay(place.peer)) {
            ready.retain(|place| !self.peers.has_election_delay(place.peer));
        }
        Some(ready[attempt.checked_rem(ready.len())?].replica)
    }
}
