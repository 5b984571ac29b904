//! Shares `--projection-memory` among a node's databases.
//!
//! Active databases share it by max-min fairness: each may take what the others leave, and at least as much as any other. Idle ones keep
//! their projections until the memory is needed, and then lose them in the order of their last use.
//!
//! An active database gives way only to a projection that is complete. So a build that turns out too large costs the others nothing, and
//! the total may exceed the limit while one runs.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak, atomic::Ordering::Relaxed},
};

use kotoba_node::handle::database::Phase;
use kotoba_placement::database::LayoutId;
use kotoba_runtime::MutexExt as _;
use kotoba_txn::Timestamp;

use super::ProjectionService;

#[derive(Debug)]
pub(crate) struct ProjectionMemory {
    bytes_max: usize,
    ledger: Mutex<Ledger>,
}

#[derive(Debug, Default)]
struct Ledger {
    holders: BTreeMap<LayoutId, (Weak<ProjectionService>, Usage)>,
    total: Usage,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// Topology, columns and indexes; and old snapshots, which count as query memory.
    pub(crate) parts: [usize; 4],
    pub(crate) row_cache: usize,
    /// The first round is under way.
    pub(super) is_building: bool,
}

impl Usage {
    fn bytes(&self) -> usize {
        self.projection_bytes() + self.row_cache
    }

    fn projection_bytes(&self) -> usize {
        self.parts[..3].iter().sum()
    }
}

impl ProjectionMemory {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ledger: Mutex::default() }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.locked()
    }
}

impl ProjectionService {
    /// The bytes that this database's projection may hold now.
    pub(super) fn share(&self) -> usize {
        let (ledger, bytes_max) = (self.memory.ledger(), self.memory.bytes_max);
        let own = self.usage(&ledger);
        let others = ledger.total.bytes() - own.bytes();
        // No other database has more than what is left.
        if others <= bytes_max / 2 {
            return bytes_max - others;
        }
        let is_complete = own.projection_bytes() > 0 && !own.is_building;
        let active = self
            .others(&ledger)
            .filter(|(service, usage)| !(service.is_idle() || is_complete && usage.is_building));
        fair_level(bytes_max, active.map(|(_, usage)| usage.bytes()).chain([usize::MAX]).collect())
    }

    /// After a complete round, makes the active databases that exceed their shares shrink.
    pub(super) fn claim_share(&self) {
        let (ledger, bytes_max) = (self.memory.ledger(), self.memory.bytes_max);
        if ledger.total.bytes() <= bytes_max {
            return;
        }
        let own = self.usage(&ledger).bytes();
        let active = Vec::from_iter(
            self.others(&ledger).filter(|(service, usage)| !service.is_idle() && !usage.is_building),
        );
        drop(ledger);
        let level =
            fair_level(bytes_max, active.iter().map(|(_, usage)| usage.bytes()).chain([own]).collect());
        for (service, _) in active.iter().filter(|(_, usage)| usage.projection_bytes() > level) {
            service.must_shrink.store(true, Relaxed);
            service.demand.send_modify(|_| ());
        }
    }

    /// The bytes that the other active databases leave. A row cache takes no more, since it is worth less than their projections.
    pub(crate) fn room(&self) -> usize {
        let (ledger, bytes_max) = (self.memory.ledger(), self.memory.bytes_max);
        let own = self.usage(&ledger).bytes();
        // Scanning all databases is worthwhile only if memory is short.
        let idle = if ledger.total.bytes() > bytes_max / 2 { self.idle_others(&ledger) } else { Vec::new() };
        bytes_max
            .saturating_sub(ledger.total.bytes() - own - idle.iter().map(|(_, bytes)| bytes).sum::<usize>())
    }

    /// Notes what this database holds, and evicts idle ones if the total is too much.
    pub(crate) fn charge(self: &Arc<Self>, change: impl FnOnce(&mut Usage)) {
        let (mut ledger, handle) = (self.memory.ledger(), &self.router.handle);
        let before = ledger.holders.remove(&handle.layout.id).unwrap_or_default().1;
        let mut after = before;
        change(&mut after);
        if handle.database.phase() == Phase::Purged {
            after = Usage::default();
        }
        ledger
            .holders
            .extend((after != Usage::default()).then(|| (handle.layout.id, (Arc::downgrade(self), after))));
        let total = &mut ledger.total;
        total.parts = std::array::from_fn(|part| total.parts[part] - before.parts[part] + after.parts[part]);
        total.row_cache = total.row_cache - before.row_cache + after.row_cache;
        handle.shared.metrics.projection.set_bytes(total.parts);
        handle.shared.metrics.projection.set_row_cache_bytes(total.row_cache);
        let mut excess = total.bytes().saturating_sub(self.memory.bytes_max);
        let mut idle = if excess > 0 { self.idle_others(&ledger) } else { Vec::new() };
        drop(ledger);
        idle.sort_by_cached_key(|(service, _)| std::cmp::Reverse(service.demand.borrow().last_reader));
        while let Some((service, bytes)) = idle.pop().filter(|_| excess > 0) {
            excess = excess.saturating_sub(bytes);
            service.is_evicted.store(true, Relaxed);
            service.demand.send_modify(|demand| demand.timestamp = Timestamp::ZERO);
        }
    }

    /// Gives up the share of a purged database.
    pub(crate) fn release(self: &Arc<Self>) {
        self.status.send_modify(|status| status.snapshot = None);
        self.charge(|_| ());
    }

    fn usage(&self, ledger: &Ledger) -> Usage {
        ledger.holders.get(&self.router.handle.layout.id).map(|(_, usage)| *usage).unwrap_or_default()
    }

    fn idle_others(&self, ledger: &Ledger) -> Vec<(Arc<Self>, usize)> {
        let idle = self.others(ledger).filter(|(service, _)| service.is_idle());
        idle.map(|(service, usage)| (service, usage.bytes())).collect()
    }

    fn others(&self, ledger: &Ledger) -> impl Iterator<Item = (Arc<Self>, Usage)> {
        let others = ledger.holders.iter().filter(|(id, _)| **id != self.router.handle.layout.id);
        others.filter_map(|(_, (service, usage))| Some((service.upgrade()?, *usage)))
    }

    fn is_idle(&self) -> bool {
        self.router.handle.database.phase() != Phase::Active || self.router.handle.layout.is_replaced()
    }
}

/// The highest cap on each demand with which all fit into `bytes`.
fn fair_level(mut bytes: usize, mut demands: Vec<usize>) -> usize {
    demands.sort_unstable();
    for (served, demand) in demands.iter().enumerate() {
        let level = bytes / (demands.len() - served);
        if *demand > level {
            return level;
        }
        bytes -= demand;
    }
    usize::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_demands_are_met_and_large_ones_share_the_rest_equally() {
        for (demands, level) in [
            (&[usize::MAX][..], 90),
            (&[10, usize::MAX], 80),
            (&[90, usize::MAX], 45),
            (&[80, 10, 70], 40),
            (&[30, 60], usize::MAX),
        ] {
            assert_eq!(fair_level(90, demands.to_vec()), level, "{demands:?}");
        }
    }
}
