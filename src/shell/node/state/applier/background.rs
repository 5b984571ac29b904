//! Runs long work on the store outside the applier's thread.

use kotoba_runtime::thread::{self, Outbox};
use kotoba_store::graph_store::GraphStore;

use super::{Applier, Job};

/// Sends a result to the applier when it is dropped, which a panic also does.
struct ResultGuard<V> {
    applier: Outbox<Job<V>>,
    result: Option<Job<V>>,
}

impl<V> Drop for ResultGuard<V> {
    fn drop(&mut self) {
        _ = self.result.take().map(|result| self.applier.send(result));
    }
}

impl<S: GraphStore> Applier<S> {
    /// The applier receives the result of `work`, or `failed` if its thread panics or cannot be started.
    pub(super) fn in_background<F: Future<Output = Job<S::View>> + Send + 'static>(
        &self,
        name: &'static str,
        applier: Outbox<Job<S::View>>,
        failed: Job<S::View>,
        work: impl FnOnce(S) -> F,
    ) {
        let (mut guard, work) = (ResultGuard { applier, result: Some(failed) }, work(self.store.clone()));
        _ = thread::spawn(name, async move {
            // The work has dropped the store by then, so a node that stops can close it once the applier has ended.
            guard.result = Some(work.await);
            drop(guard);
        });
    }
}
