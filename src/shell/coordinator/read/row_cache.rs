//! Fills the [row cache](CachedTable) with the memory of the projection, while the node has none.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use kotoba_graph::cache::{CacheLoad, CachedTable};
use kotoba_node::handle::database::{DatabaseState, Phase};
use kotoba_placement::PartitionId;
use kotoba_rpc::types::resources::NoProjection;
use tokio::time::sleep;

use crate::manager::TransactionManager;

const INTERVAL: Duration = Duration::from_secs(1);

/// A table of a replica.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    partition: PartitionId,
    table: CachedTable,
    /// Its size, if it is cached.
    bytes: Option<usize>,
}

/// Decides what is cached. Entities are spread by their hashes, so one partition's table tells the size of the others.
#[derive(Debug, Default)]
struct Planner {
    estimates: [usize; 4],
}

impl Planner {
    /// For candidates in descending order of use, whether each should be cached. A load leaves an eighth of the budget for
    /// growth, so that a table is not evicted again at once.
    fn choose(&self, candidates: &[Candidate], budget: usize) -> Vec<bool> {
        let mut used = 0_usize;
        let fits = |candidate: &Candidate| {
            let (bytes, limit) = match candidate.bytes {
                Some(bytes) => (bytes, budget),
                None => (self.estimates[candidate.table as usize], budget / 8 * 7),
            };
            let fits = used.saturating_add(bytes) < limit;
            used += if fits { bytes } else { 0 };
            fits
        };
        candidates.iter().map(fits).collect()
    }
}

/// Keeps the cache filled, as long as the node runs.
pub(crate) async fn run(weak: Weak<TransactionManager>, database: Arc<DatabaseState>) {
    let mut planner = Planner::default();
    loop {
        let Some(manager) = weak.upgrade() else { return };
        let is_active = database.phase() == Phase::Active;
        let has_loaded = manager.adjust_row_cache(&mut planner, is_active).await;
        drop(manager);
        if !is_active {
            database.active().await;
        } else if !has_loaded {
            sleep(INTERVAL).await;
        }
    }
}

impl TransactionManager {
    /// Evicts what does not fit, and loads one table. Returns whether it has.
    async fn adjust_row_cache(&self, planner: &mut Planner, is_active: bool) -> bool {
        let (reads, candidates) = (&self.router.reads, self.cache_candidates());
        let budget = match self.why_no_projection() {
            Some(NoProjection::Never | NoProjection::WriteRate | NoProjection::TooLarge) if is_active => {
                self.projection.room()
            }
            _ => 0,
        };
        let (mut used, mut missing) = (0, Vec::new());
        for (candidate, is_chosen) in candidates.iter().zip(planner.choose(&candidates, budget)) {
            match (candidate.bytes, is_chosen) {
                (Some(bytes), true) => used += bytes,
                (Some(_), false) => reads.evict_rows(candidate.partition, candidate.table),
                (None, true) => missing.push(*candidate),
                (None, false) => {}
            }
        }
        self.projection.charge(|usage| usage.row_cache = used);
        for Candidate { partition, table, .. } in missing {
            let (reads, room) = (Arc::clone(reads), budget - used);
            let loading = self.step(true, move || reads.cache_rows(partition, table, room));
            // A statement that reads a damaged or missing replica reports it.
            planner.estimates[table as usize] = match loading.await {
                Ok(Ok(CacheLoad::Done(bytes))) => bytes,
                Ok(Ok(CacheLoad::TooLarge)) => room.saturating_mul(2),
                _ => continue,
            };
            return true;
        }
        false
    }

    /// Leaders serve all nodes. A follower serves this one, and no incoming hops.
    fn cache_candidates(&self) -> Vec<Candidate> {
        let (routing, reads) = (&self.router.routing, &self.router.reads);
        let here = self.router.partitions().filter(|partition| routing.is_here(partition.group()));
        let (led, followed): (Vec<_>, Vec<_>) = here.partition(|partition| routing.leads(partition.group()));
        let mut candidates = Vec::new();
        for (partitions, is_led) in [(led, true), (followed, false)] {
            for table in CachedTable::ALL {
                for &partition in &partitions {
                    let bytes = reads.cached_bytes(partition, table);
                    if is_led || table != CachedTable::Incoming || bytes.is_some() {
                        candidates.push(Candidate { partition, table, bytes });
                    }
                }
            }
        }
        candidates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_useful_tables_fill_the_budget_and_a_load_leaves_room_to_grow() {
        let planner = Planner { estimates: [30, 0, 0, 500] };
        let choose = |tables: &[(CachedTable, Option<usize>)], budget| {
            let candidate = |&(table, bytes)| Candidate { partition: PartitionId(0), table, bytes };
            planner.choose(&Vec::from_iter(tables.iter().map(candidate)), budget)
        };
        let [nodes, edges] = [CachedTable::Nodes, CachedTable::Outgoing];
        assert_eq!(choose(&[(nodes, None), (edges, None), (nodes, Some(40))], 80), [true, false, true]);
        assert_eq!(choose(&[(nodes, None), (nodes, Some(60))], 80), [true, false]);
        assert_eq!(choose(&[(nodes, Some(45)), (nodes, None), (nodes, Some(30))], 80), [true, false, true]);
        assert_eq!(choose(&[(nodes, Some(0)), (CachedTable::Labels, None)], 0), [false, false]);
    }
}
