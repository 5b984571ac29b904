//! Founds the partitions of a branch from the local replicas of its source.
//!
//! That replays the history of every entity that has changed since the branch point, so it runs on a thread of its own. The driver sends no
//! other job for a group until it is founded.

use std::time::Duration;

use kotoba_consensus::raft::GroupId;
use kotoba_graph::copy::{CloneRequest, Cloned, clone_partitions};
use kotoba_runtime::thread::{self, Outbox};
use kotoba_store::graph_store::GraphStore;

use super::{Applier, ApplyEvent, Job};

/// The pin usually follows the directory's change within milliseconds, and the driver retries only twice a second.
const POLL: Duration = Duration::from_millis(10);
const POLLS: u32 = 50;

impl<S: GraphStore> Applier<S> {
    pub(super) fn begin_clones(&mut self, requests: Vec<CloneRequest>, applier: Outbox<Job<S::View>>) {
        let refused = Vec::from_iter(requests.iter().map(|request| (request.target, Cloned::Refused)));
        self.cloning += 1;
        self.in_background("cloner", applier, Job::Cloned(refused.clone()), |store| async move {
            for _ in 0..POLLS {
                if requests.iter().all(|request| request.has_source(&store) != Ok(false)) {
                    break;
                }
                thread::sleep(POLL).await;
            }
            Job::Cloned(match clone_partitions(&store, &requests) {
                Ok(results) => requests.iter().map(|request| request.target).zip(results).collect(),
                Err(error) => {
                    tracing::warn!(
                        "a branch cannot share the tables of its source, and is copied instead: {error}"
                    );
                    refused
                }
            })
        });
    }

    /// A refused replica starts empty, and must not find the cloned rows under its own log after a crash.
    pub(super) async fn on_cloned(&mut self, results: Vec<(GroupId, Cloned)>) {
        self.cloning -= 1;
        let mut refused = results.iter().filter(|(_, cloned)| *cloned == Cloned::Refused);
        let mut stored = refused.try_for_each(|(group, _)| self.store.drop_group(*group));
        if stored.is_ok() && results.iter().any(|(_, cloned)| *cloned != Cloned::NotYet) {
            stored = self.persist().await;
        }
        for (group, cloned) in results {
            match &stored {
                Ok(()) => self.report(ApplyEvent::Cloned(group, cloned)),
                Err(error) => self.fail(group, Vec::new(), &error.clone().into()),
            }
        }
    }
}
