//! Raises the retention horizon, and proposes collection to the partitions that this node leads.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use kotoba_consensus::raft::GroupId;
use kotoba_graph::history::Retention;
use kotoba_jobs::{Jobs, retention::decode};
use kotoba_placement::{PartitionId, Register};
use kotoba_txn::Timestamp;
use tokio::time::{Instant, sleep};

use crate::{
    manager::{TransactionManager, unless_stopped},
    past::retention::ADVANCES_PER_PERIOD,
};

/// How often a node looks for work, and the longest pause between two rises of the horizon.
const TICK: Duration = Duration::from_secs(1);

const ADVANCE_INTERVAL_MAX: Duration = Duration::from_mins(1);

/// Raises the horizon while this node leads the meta group.
pub(crate) async fn advance(weak: Weak<TransactionManager>) {
    let mut advanced = Instant::now();
    while let Some((manager, retention)) = tick(&weak, |retention| {
        retention.period.is_some() || !retention.holds().is_empty() || !retention.erasing.is_empty()
    })
    .await
    {
        let interval = Duration::from_micros(retention.period.unwrap_or(u64::MAX) / ADVANCES_PER_PERIOD);
        if advanced.elapsed() >= interval.min(ADVANCE_INTERVAL_MAX)
            && manager.router.routing.leads(GroupId::META)
        {
            advanced = Instant::now();
            let layout = manager.handle();
            let advancing = layout.change_retention(|retention, now| {
                // The registers have one version, so this change fails if a graph is created meanwhile.
                let held = manager
                    .named_graphs()?
                    .oldest_held(now.0, retention.period.unwrap_or(u64::MAX))
                    .map(Timestamp)
                    // Any reader can create a graph, which must not keep the database above its quota.
                    .filter(|_| !mutant!(NamedGraphSnapshotNotPinned) && !manager.database().is_over_quota());
                let archived = manager
                    .databases()?
                    .archive
                    .get()
                    .and_then(|archive| archive.hold(manager.database().id));
                let held = held.into_iter().chain(archived).min();
                retention.advance_up_to(held, now, &manager.router.handle.database.anchors());
                Ok(())
            });
            if let Some(Err(error)) = unless_stopped(&manager, advancing).await {
                tracing::debug!(%error, "the horizon was not raised");
            }
        }
    }
}

/// Collects the partitions that this node leads.
pub(crate) async fn collect(weak: Weak<TransactionManager>) {
    let mut collected = BTreeMap::<PartitionId, Timestamp>::new();
    while let Some((manager, retention)) =
        tick(&weak, |retention| retention.horizon() > Timestamp::ZERO).await
    {
        let horizon = retention.horizon();
        for partition in
            manager.router.partitions().filter(|partition| manager.router.routing.leads(partition.group()))
        {
            if collected.get(&partition) >= Some(&horizon) {
                continue;
            }
            let collecting = async {
                Jobs::on(&*manager.databases()?).collect(&*manager.handle(), partition, horizon).await
            };
            match unless_stopped(&manager, collecting).await {
                Some(Ok(true)) => _ = collected.insert(partition, horizon),
                Some(Err(error)) => tracing::debug!(%partition, %error, "history was not collected"),
                Some(Ok(false)) => {}
                None => return,
            }
        }
    }
}

/// Returns after a pause, once the policy gives work. `None`: the node has stopped, or the layout is replaced.
pub(crate) async fn tick(
    weak: &Weak<TransactionManager>,
    has_work: fn(&Retention) -> bool,
) -> Option<(Arc<TransactionManager>, Retention)> {
    let database = Arc::clone(weak.upgrade()?.database());
    let mut registers = database.registers.subscribe();
    loop {
        database.active().await;
        let retention = decode(registers.borrow_and_update().get(Register::Retention));
        if let Some(retention) = retention.ok().filter(has_work) {
            sleep(TICK).await;
            return Some((weak.upgrade().filter(|manager| !manager.layout().is_replaced())?, retention));
        }
        registers.changed().await.ok()?;
    }
}
