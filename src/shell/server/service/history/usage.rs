//! The storage that history uses in this node's replicas. It is measured by a scan on demand, so it adds no cost to writes.

use std::{sync::Arc, time::Duration};

use kotoba_graph::history::{Usage, UsageScan};
use kotoba_node::routing::Router;
use kotoba_runtime::tasks;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

/// How long a caller waits for a new measurement before it gets the previous one.
const WAIT: Duration = Duration::from_millis(200);
/// A measurement is cached for this multiple of its scan's duration.
const KEPT_FACTOR: u32 = 20;

#[derive(Debug, Default)]
pub(crate) struct UsageMeter(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    usage: Option<Usage>,
    is_scanning: bool,
    kept_until: Option<Instant>,
}

impl UsageMeter {
    /// The sum over some databases. `None` until the first scan has ended.
    pub(crate) async fn get(self: &Arc<Self>, routers: impl FnOnce() -> Vec<Arc<Router>>) -> Option<Usage> {
        let begins = self.0.send_if_modified(|state| {
            let begins = !state.is_scanning && state.kept_until.is_none_or(|until| until <= Instant::now());
            state.is_scanning |= begins;
            begins
        });
        if begins {
            let (meter, routers, began) = (Arc::clone(self), routers(), Instant::now());
            kotoba_runtime::spawn(async move {
                let usage = scan(&routers).await;
                let kept_until = Some(Instant::now() + began.elapsed() * KEPT_FACTOR);
                meter.0.send_modify(|state| {
                    *state = State { usage: usage.or(state.usage), is_scanning: false, kept_until }
                });
            });
            drop(timeout(WAIT, self.0.subscribe().wait_for(|state| !state.is_scanning)).await);
        }
        self.0.borrow().usage
    }
}

/// `None`: a replica could not be read, or the node has stopped.
async fn scan(routers: &[Arc<Router>]) -> Option<Usage> {
    let (mut total, began, mut replicas) = (Usage::default(), Instant::now(), Vec::new());
    for router in routers {
        let here = router.partitions().filter(|partition| router.routing.is_here(partition.group()));
        replicas.extend(here.map(|partition| (router, partition)));
    }
    for (router, partition) in replicas {
        let mut scan = UsageScan::new(router.handle.layout.group(partition.group()));
        let usage = loop {
            let (reads, step) = (Arc::clone(&router.reads), Instant::now());
            let usage;
            (usage, scan) =
                tasks::blocking(move || (reads.measure_history(partition, &mut scan), scan)).await.ok()?;
            // A long scan takes a fifth of a CPU at most.
            if began.elapsed() > WAIT {
                sleep(4 * step.elapsed()).await;
            }
            let usage = usage.inspect_err(|error| {
                tracing::debug!("the history of partition {} was not measured: {error}", partition.0);
            });
            if let Some(usage) = usage.ok().filter(|_| !router.handle.commands.is_closed())? {
                break usage;
            }
        };
        total = Usage { versions: total.versions + usage.versions, bytes: total.bytes + usage.bytes };
    }
    Some(total)
}
