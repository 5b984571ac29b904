//! Starts the node's worker threads, and routes their reports to the driver loop.

use std::sync::Arc;

use kotoba_graph::SharedLiveNodes;
use kotoba_rpc::{error::ClusterError, types::LogTuning};
use kotoba_storage::wal::WalHooks;
use kotoba_store::graph_store::GraphStore;
use tokio::sync::mpsc;

use super::Event;
use crate::{
    data_dir::disk_space::{DiskSpaceGuard, DiskSpaceMonitor},
    handle::{Shared, metrics::Metrics},
    state::{
        applier::{Applier, ApplyEvent, Job},
        map_file::MapFile,
        snapshots::SnapshotEvent,
        views::KeptViews,
        worker::{Worker, no_thread},
    },
};

pub(crate) fn snapshot_report(
    events: &mpsc::UnboundedSender<Event>,
) -> impl Fn(SnapshotEvent) + Send + 'static {
    let events = events.clone();
    move |event| {
        // The driver may have stopped.
        let _ = events.send(Event::Snapshot(event));
    }
}

/// Starts the applier thread.
///
/// # Errors
/// If the thread cannot be spawned.
pub(crate) fn start_applier<S: GraphStore>(
    store: &S,
    living: SharedLiveNodes,
    map_file: MapFile,
    views: &Arc<KeptViews<S::View>>,
    shared: &Arc<Shared>,
    disk_space: &Arc<DiskSpaceMonitor>,
    events: &mpsc::UnboundedSender<Event>,
) -> Result<Worker<Job<S::View>>, ClusterError> {
    let panic_events = events;
    let (full_events, filling) = (events.clone(), store.clone());
    let on_full = move |full| {
        let _ = full_events.send(Event::Apply(ApplyEvent::Full(full)));
    };
    let guard = DiskSpaceGuard::new(Arc::clone(disk_space), move || filling.is_full(), on_full);
    let events = events.clone();
    let report = move |event: ApplyEvent| {
        // The driver may have stopped.
        let _ = events.send(Event::Apply(event));
    };
    let applier = Applier::new(
        store.clone(),
        living,
        map_file,
        Arc::clone(views),
        Arc::clone(shared),
        guard,
        Box::new(report),
    );
    Worker::start_loop("applier", |jobs| applier.serve(jobs), panic_reporter(panic_events)).map_err(no_thread)
}

/// Tells the driver that a thread panicked.
pub(crate) fn panic_reporter(
    events: &mpsc::UnboundedSender<Event>,
) -> impl FnOnce(&'static str) + Send + 'static {
    let events = events.clone();
    move |thread| {
        // The driver may have stopped.
        let _ = events.send(Event::ThreadDied(thread));
    }
}

pub(crate) fn wal_hooks(
    events: &mpsc::UnboundedSender<Event>,
    metrics: &Metrics,
    tuning: &LogTuning,
) -> WalHooks<u64> {
    let (events, syncs) = (events.clone(), metrics.syncs.clone());
    let hooks = WalHooks::new(move |event| {
        // The driver may have stopped.
        let _ = events.send(Event::Wal(event));
    });
    WalHooks {
        full_poll_interval: tuning.disk_full_poll_interval,
        on_sync: Box::new(move |took| syncs.observe(took.as_secs_f64())),
        ..hooks
    }
}
