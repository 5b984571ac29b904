//! Schedules the removal of tombstones in the partitions that this node leads.

use std::{collections::BTreeMap, sync::Weak, time::Duration};

use kotoba_jobs::Jobs;
use kotoba_txn::Timestamp;
use tokio::time::Instant;

use crate::{
    maintenance::horizon::tick,
    manager::{TransactionManager, unless_stopped},
    past::retention::ADVANCES_PER_PERIOD,
};

/// Each pass examines all tombstones, so there are only a few passes in a retention period.
pub(crate) async fn run(weak: Weak<TransactionManager>) {
    let (mut purged, mut due) = (BTreeMap::new(), Instant::now());
    while let Some((manager, retention)) =
        tick(&weak, |retention| retention.horizon() > Timestamp::ZERO).await
    {
        let interval = Duration::from_micros(retention.period.unwrap_or(0) / ADVANCES_PER_PERIOD);
        due = due.min(Instant::now() + interval);
        if Instant::now() < due {
            continue;
        }
        let purging = async { Jobs::on(&*manager.databases()?).purge(&*manager.handle(), &mut purged).await };
        match unless_stopped(&manager, purging).await {
            Some(Ok(true)) => due = Instant::now() + interval,
            Some(Ok(false)) => {}
            Some(Err(error)) => tracing::debug!(%error, "tombstones were not removed"),
            None => return,
        }
    }
}
