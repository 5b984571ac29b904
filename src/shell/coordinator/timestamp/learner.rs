//! Below feature level 9, which introduces closing rounds, a learner keeps the clocks of all partitions aligned.
//!
//! A learner's data is a consistent snapshot up to its lowest clock ([`kotoba_graph::cut::complete_below`]), and a partition without writes
//! would keep that low for ever. No timestamp is allocated for this, so an idle cluster stays idle.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use kotoba_base::level::FeatureLevel;
use kotoba_graph::transaction::Entry;
use kotoba_node::routing::Route;
use kotoba_placement::{MemberRole, PartitionId};
use kotoba_runtime::tasks::JoinSet;
use kotoba_txn::Timestamp;
use tokio::time::{Instant, sleep};

use crate::{TransactionManager, commit::proposal::RESPONSE_TIMEOUT};

/// The pause between two rounds. A switch to the learner loses about this much more than its lag.
const ROUND: Duration = Duration::from_secs(1);

/// Aligns the clocks while this node is a learner, as long as it runs.
pub(crate) async fn keep_clocks_aligned(transactions: Weak<TransactionManager>) {
    let mut clocks = BTreeMap::new();
    loop {
        sleep(ROUND).await;
        let Some(transactions) = transactions.upgrade() else { return };
        let handle = &transactions.router.handle;
        if handle.shared.level() >= FeatureLevel::CHANGE_ROWS {
            return;
        }
        if handle.meta().members.get(&handle.shared.peer).is_some_and(|own| own.role == MemberRole::Learner) {
            transactions.align_clocks(&mut clocks).await;
        }
    }
}

impl TransactionManager {
    /// Advances all clocks to the highest. `clocks` has each partition's known clock, which the local replica may lag.
    async fn align_clocks(self: &Arc<Self>, clocks: &mut BTreeMap<PartitionId, Timestamp>) {
        let router = &self.router;
        for partition in self.router.partitions() {
            if let Ok(clock) = router.reads.clock(partition) {
                let known = clocks.entry(partition).or_insert(clock);
                *known = clock.max(*known);
            }
        }
        let highest = clocks.values().copied().max().unwrap_or(Timestamp::ZERO);
        let mut raising = JoinSet::new();
        for (&partition, _) in clocks.iter().filter(|(_, clock)| **clock < highest) {
            let route = router.route(partition.group(), 0);
            if matches!(route, Route::Peer(peer) if router.peers.is_connected(peer)) {
                let (manager, until) = (Arc::clone(self), Instant::now() + RESPONSE_TIMEOUT);
                raising.spawn(async move {
                    let entered =
                        manager.proposer.propose_once(partition, &Entry::Advance(highest), until).await;
                    entered.is_ok().then_some((partition, highest))
                });
            }
        }
        clocks.extend(raising.join_all().await.into_iter().flatten());
    }
}
