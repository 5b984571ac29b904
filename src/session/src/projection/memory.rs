//! Shares `--projection-memory` among a node's databases.
//!
//! A database may take what the other active ones leave. Idle ones keep their projections until the memory is needed, and then lose them
//! in the order of their last use.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak, atomic::Ordering::Relaxed},
};

use kotoba_consensus::placement::database::LayoutId;
use kotoba_node::handle::database::Phase;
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
}

impl Usage {
    fn bytes(&self) -> usize {
        self.parts[..3].iter().sum::<usize>() + self.row_cache
    }
}

impl ProjectionMemory {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ledger: Mutex::default() }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("no holder of this lock panics")
    }
}

impl ProjectionService {
    /// The bytes that this database may hold now.
    pub(crate) fn room(&self) -> usize {
        let (ledger, bytes_max) = (self.memory.ledger(), self.memory.bytes_max);
        let own = ledger.holders.get(&self.router.handle.layout.id).map_or(0, |(_, usage)| usage.bytes());
        // Looking at all databases is worth it only where memory is short.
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

    fn idle_others(&self, ledger: &Ledger) -> Vec<(Arc<Self>, usize)> {
        let others = ledger.holders.iter().filter(|(id, _)| **id != self.router.handle.layout.id);
        let others = others.filter_map(|(_, (service, usage))| Some((service.upgrade()?, usage.bytes())));
        others
            .filter(|(service, _)| {
                service.router.handle.database.phase() != Phase::Active
                    || service.router.handle.layout.is_replaced()
            })
            .collect()
    }
}
