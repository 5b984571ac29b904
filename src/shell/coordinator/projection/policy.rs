//! Whether this node keeps a projection, and why not.
//!
//! A node with replicas of all partitions applies every write anyway. For any other, a projection is work that does not shrink as the
//! cluster grows, so [`FullCopy`] decides.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use kotoba_placement::PeerIdExt as _;
use kotoba_rpc::types::{FullCopy, resources::NoProjection};
use tokio::time::{Instant, sleep};

use super::ProjectionService;

/// Versions a second, in the whole cluster, above which `auto` gives the projection up.
const WRITE_RATE_MAX: u64 = 20_000;
/// The write rate is averaged over this many samples, one a second.
const WINDOW_SAMPLES: u32 = 10;
/// Windows in a row above the limit that suspend the projection, and below half of it that resume it.
const BUSY_WINDOWS: u32 = 3;
const QUIET_WINDOWS: u32 = 6;
/// Each suspension doubles the quiet windows, at most this many times.
const DOUBLINGS_MAX: u32 = 6;
/// Windows without a suspension after which earlier ones are forgotten: an hour.
const FORGIVING_WINDOWS: u32 = 360;

/// Decides from the write rate, with hysteresis: a rebuild is expensive.
#[derive(Debug, Default)]
struct Governor {
    is_suspended: bool,
    /// Consecutive windows that favour a change.
    streak: u32,
    suspensions: u32,
    windows_since_suspension: u32,
}

impl Governor {
    fn on_window(&mut self, rate: u64) {
        let limit = bound!(WRITE_RATE_MAX, 4);
        let (wants_change, needed) = match self.is_suspended {
            true => (rate < limit / 2, bound!(QUIET_WINDOWS) << (self.suspensions - 1).min(DOUBLINGS_MAX)),
            false => (rate > limit, bound!(BUSY_WINDOWS)),
        };
        self.streak = if wants_change { self.streak + 1 } else { 0 };
        if self.streak >= needed {
            (self.is_suspended, self.streak) = (!self.is_suspended, 0);
            self.suspensions += u32::from(self.is_suspended);
        }
        self.windows_since_suspension =
            if self.is_suspended { 0 } else { self.windows_since_suspension.saturating_add(1) };
        if self.windows_since_suspension == FORGIVING_WINDOWS {
            self.suspensions = 0;
        }
    }
}

/// Keeps the policy's verdict current, as long as the node runs.
pub(super) async fn run(service: Weak<ProjectionService>) {
    let (mut governor, mut window) = (Governor::default(), (Instant::now(), 0));
    for sample in 1_u64.. {
        let Some(service) = service.upgrade() else { return };
        let (held, all) = (service.partitions_held(), service.router.partitions().count() as u64);
        if sample % u64::from(bound!(WINDOW_SAMPLES)) == 0 {
            let written = service.router.reads.versions_written();
            let (began, before) = std::mem::replace(&mut window, (Instant::now(), written));
            // Entities are spread by their hashes, so the local replicas are a representative sample.
            governor.on_window((written - before) * all / held.max(1) / began.elapsed().as_secs().max(1));
        }
        let veto = match service.budget.full_copy {
            _ if held == all => None,
            FullCopy::Never => Some(NoProjection::Never),
            FullCopy::Auto => governor.is_suspended.then_some(NoProjection::WriteRate),
            FullCopy::Always => None,
        };
        service.set_veto(veto);
        let database = Arc::clone(&service.router.handle.database);
        drop(service);
        database.active().await;
        sleep(Duration::from_secs(1)).await;
    }
}

impl ProjectionService {
    /// `None` if the node has a projection, or builds one for the next statement that would gain from it.
    pub(crate) fn obstacle(&self) -> Option<NoProjection> {
        if self.budget.projection_bytes == 0 {
            return Some(NoProjection::NoMemory);
        }
        let status = self.status.borrow();
        status.veto.or(status.is_too_large.then_some(NoProjection::TooLarge))
    }

    fn partitions_held(&self) -> u64 {
        let (meta, peer) = (self.router.handle.meta(), self.router.peer());
        meta.map
            .default_groups()
            .iter()
            .skip(1)
            .filter(|group| !peer.is_tie_breaker() && group.replica_at(peer).is_some())
            .count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The windows until the verdict changes, if it does within two hours.
    fn windows_until_change(governor: &mut Governor, rates: &[u64]) -> Option<usize> {
        let before = governor.is_suspended;
        let changes = |rate: &u64| {
            governor.on_window(*rate);
            governor.is_suspended != before
        };
        rates.iter().cycle().take(720).position(changes).map(|place| place + 1)
    }

    #[test]
    fn only_lasting_load_changes_the_verdict_and_each_relapse_waits_longer() {
        let mut governor = Governor::default();
        assert_eq!(windows_until_change(&mut governor, &[900_000, 900_000, 19_000]), None);
        for quiet in [6, 12, 24] {
            assert_eq!(windows_until_change(&mut governor, &[21_000]), Some(3));
            assert_eq!(windows_until_change(&mut governor, &[0, 0, 0, 11_000]), None);
            assert_eq!(windows_until_change(&mut governor, &[9_000]), Some(quiet));
        }
        assert_eq!(windows_until_change(&mut governor, &[0]), None);
        assert_eq!(windows_until_change(&mut governor, &[21_000]), Some(3));
        assert_eq!(windows_until_change(&mut governor, &[0]), Some(6));
    }
}
