//! Makes the archive's store fail and lose objects, and restores from it as it was at a moment among the faults, or after them.

use std::{path::Path, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    backup::{Catalog, Folder},
    error::ClusterError,
    placement::database::DatabaseId,
    runtime::fs,
    txn::Timestamp,
};
use madsim::time::{sleep, timeout};

use super::{
    super::{
        super::object_store::{Condition, ObjectStore, STORE},
        journal::Phase,
        worker::Worker,
    },
    Feature, RETRY_PAUSE, backups,
    model::Model,
};
use crate::check::{Check, Verdict, Violation};

/// The pause between failed full backups grows with the time for which they fail.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(90);
const OUTAGE_MILLIS_MAX: u64 = 9000;

/// An archive, and the ranges of timestamps that it promises.
type Archive = (Catalog, Vec<(Timestamp, Timestamp)>);

/// Returns the store of one moment.
pub(super) async fn disturb(worker: Worker) -> Arc<ObjectStore> {
    let mut frozen = STORE.frozen();
    // A random outage rarely begins in an idle range and outlasts the retention.
    STORE.state().fails_when_idle = worker.has(Feature::Retention);
    while worker.journal().phase != Phase::Stopped {
        let is_outage = worker.below(12) == 0;
        STORE.state().condition = if is_outage { Condition::Unreachable } else { Condition::Unreliable };
        sleep(Duration::from_millis(100 + worker.below(if is_outage { OUTAGE_MILLIS_MAX } else { 600 })))
            .await;
        if !is_outage && STORE.state().condition == Condition::Unreachable {
            sleep(Duration::from_millis(OUTAGE_MILLIS_MAX)).await;
        }
        if worker.below(3) == 0 {
            frozen = STORE.frozen();
        }
    }
    STORE.state().fails_when_idle = false;
    STORE.state().condition = Condition::Healthy;
    frozen
}

pub(super) async fn check(
    worker: Worker,
    among_faults: Arc<ObjectStore>,
    models: Vec<(u8, Model)>,
) -> Verdict {
    let snapshots = Vec::from_iter(
        models.iter().flat_map(|(_, model)| model.snapshots.keys()).map(|at| Timestamp(at.cast_unsigned())),
    );
    let last = snapshots.iter().copied().fold(Timestamp::ZERO, Timestamp::max);
    let healed = catch_up(last, "of a healed cluster").await?;
    if healed.1.len() > 1 && worker.has(Feature::Retention) {
        worker.journal().count("archives-with-gaps");
    }
    check_new_chains().await?;
    let among_faults = read(among_faults).await.filter(|(_, periods)| !periods.is_empty());
    for (catalog, _) in among_faults.iter().chain([&healed]) {
        verify(catalog).await?;
    }
    let (catalog, periods) = match among_faults.filter(|_| worker.below(4) == 0) {
        Some(among_faults) => among_faults,
        None if worker.below(3) == 0 => lose_a_segment(&worker, healed.0).await?,
        None => healed,
    };

    let newest = periods[periods.len() - 1].1;
    let archived = Vec::from_iter(
        snapshots.into_iter().filter(|at| periods.iter().any(|(start, end)| (start..=end).contains(&at))),
    );
    let wanted =
        archived.get(worker.below(1 + 3 * archived.len() as u64 / 2) as usize).copied().unwrap_or(newest);
    let (directory, partitions) =
        (Path::new("/fetched"), Some(worker.below(3) as u32).filter(|count| *count > 0));
    fs::create_dir_all(directory).expect("a client's disk does not fail");
    let refused = |error: ClusterError| {
        Violation::new(Check::Invariant, format!("timestamp {wanted} of the archive's {periods:?}: {error}"))
    };
    let manifest = kotoba_db_cluster::backup::fetch(&catalog, Some(wanted), partitions, directory, &|| ())
        .await
        .map_err(refused)?
        .manifest;
    let node = backups::restore(&worker, directory, &manifest).await.map_err(refused)?;
    backups::compare(&worker, node, &models, wanted.0.cast_signed(), newest.0.cast_signed()).await?;
    worker.journal().count("archives-restored");
    Ok(())
}

/// Waits until the archive's newest period reaches a timestamp.
async fn catch_up(wanted: Timestamp, situation: &str) -> Result<Archive, Violation> {
    let catching_up = async {
        loop {
            match read(STORE.frozen()).await {
                Some((catalog, periods)) if periods.last().is_some_and(|(_, end)| *end >= wanted) => {
                    return (catalog, periods);
                }
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    };
    timeout(CATCH_UP_TIMEOUT, catching_up).await.map_err(|_| {
        Violation::new(Check::Liveness, format!("the archive {situation} does not reach timestamp {wanted}"))
    })
}

/// Deletes the newest full backup or a later segment. The cluster must notice that, and make the present restorable again.
async fn lose_a_segment(worker: &Worker, catalog: Catalog) -> Result<Archive, Violation> {
    let base = catalog.full_backups().next_back().expect("a period begins with a full backup");
    let needed = Vec::from_iter(catalog.segments.iter().filter(|segment| segment.end >= base.end));
    let lost = needed[worker.below(needed.len() as u64) as usize].to_string();
    STORE.state().objects.retain(|key, _| !key.ends_with(&lost));
    worker.journal().count("archives-damaged");
    let (repaired, mut periods) = catch_up(catalog.newest().including(), "that has lost a segment").await?;
    // An earlier period may need the erasures of the lost segment.
    periods.drain(..periods.len() - 1);
    periods[0].0 = periods[0].1;
    Ok((repaired, periods))
}

/// The store has lost nothing that it has acknowledged, so `archive verify` must have nothing to report.
async fn verify(catalog: &Catalog) -> Verdict {
    match catalog.verify(&|| ()).await {
        Ok(problems) if problems.is_empty() => Ok(()),
        found => {
            Err(Violation::new(Check::Invariant, format!("an intact archive fails verification: {found:?}")))
        }
    }
}

/// A gap must not take away a time that could be restored before it.
async fn check_new_chains() -> Verdict {
    let periods = async |store| read(store).await.map(|(_, periods)| periods).unwrap_or_default();
    let new_chains = std::mem::take(&mut STORE.state().new_chains);
    for [before, after] in new_chains {
        let (before, after) = (periods(before).await, periods(after).await);
        if !before.iter().all(|(start, end)| after.iter().any(|kept| kept.0 <= *start && *end <= kept.1)) {
            let message = format!("a new chain has shortened the archive's {before:?} to {after:?}");
            return Err(Violation::new(Check::Invariant, message));
        }
    }
    Ok(())
}

async fn read(store: Arc<ObjectStore>) -> Option<Archive> {
    let cluster = store.state().objects.keys().next()?.split('/').next()?.to_owned();
    let catalog = Catalog::read(Folder::new(store, &cluster, DatabaseId::DEFAULT))
        .await
        .expect("this store is healthy");
    let periods = catalog.periods().into_iter().map(|(first, last)| (first.end, last.end)).collect();
    Some((catalog, periods))
}
