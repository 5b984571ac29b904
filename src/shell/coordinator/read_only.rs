//! Begins read-only transactions, at a snapshot that needs no timestamp if there is one: fenced, shared or closed.

use std::{
    sync::{Arc, atomic::Ordering::Acquire},
    time::Duration,
};

use kotoba_isolation::{ReadSnapshot, shared_snapshot::SharedLookup};
use kotoba_query::Failure;
use kotoba_rpc::{
    error::{ClusterError, TOO_STALE},
    types::{QueryOptions, ReadLevel},
};
use kotoba_runtime::MutexExt as _;
use kotoba_txn::Timestamp;
use tokio::time::timeout;

use crate::{
    closed::WeakSnapshot, manager::TransactionManager, projection::FenceCheck,
    statement::options::BeginOptions, supervision::activity::Activity, transaction::Transaction,
};

/// How long a weak reader waits for a timestamp of its own.
const TIMESTAMP_WAIT: Duration = Duration::from_secs(1);

impl TransactionManager {
    /// Begins at the projection's timestamp, if nothing was written since. `after` is from a bookmark.
    pub(crate) async fn begin_fenced(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        after: Option<Timestamp>,
    ) -> Option<Transaction> {
        Some(match self.projection.read_fenced(after, &self.next).await? {
            FenceCheck::Lifted(timestamp) => self.reader(activity, ReadSnapshot::at(timestamp)),
            FenceCheck::Holds(projection) => {
                let mut reader = self.reader(activity, ReadSnapshot::at(projection.through));
                reader.core.offer_projection(&projection, false);
                reader
            }
        })
    }

    /// Begins at the shared snapshot of a single node, or else at a fresh timestamp.
    pub(crate) async fn begin_reading(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        after: Option<Timestamp>,
    ) -> Result<Transaction, ClusterError> {
        let shared = || self.shared_snapshot.locked();
        let epoch_to_share = {
            let mut shared = shared();
            let epoch = self.router.handle.database.append_epoch.load(Acquire);
            match shared.lookup(epoch, after) {
                SharedLookup::Hit(snapshot) => return Ok(self.reader(activity, snapshot)),
                SharedLookup::Miss => None,
                SharedLookup::RepeatedMiss => Some(epoch),
            }
        };
        let mut reader = Box::pin(self.begin_again(activity, None)).await?;
        reader.core.only_reads();
        let timestamp = reader.core.timestamp();
        if let Some(epoch) = epoch_to_share
            && self.router.is_alone()
            && let Some(admitted) = Box::pin(self.reads.admit_alone(timestamp)).await
        {
            reader = self.reader(activity, shared().share(epoch, timestamp, admitted));
        }
        Ok(reader)
    }

    /// Begins a session or eventual transaction.
    pub(crate) async fn begin_weak(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        begin: BeginOptions,
    ) -> Result<Transaction, Failure> {
        let options = begin.query_options();
        if !self.closing.has_closed_timestamps() {
            return Box::pin(self.begin_strong(activity, begin, None)).await;
        }
        let Some(WeakSnapshot { snapshot, projection, age }) = self.closing.weak_snapshot(&options).await
        else {
            // A large commit holds the safe timestamp back, but does not block a strong reader.
            let wait = if self.closing.is_isolated() { Duration::ZERO } else { TIMESTAMP_WAIT };
            let strong = timeout(wait, Box::pin(self.begin_strong(activity, begin, None))).await;
            return strong.unwrap_or_else(|_| Err(too_stale(&options)));
        };
        let mut reader = Transaction { staleness: age, ..self.reader(activity, snapshot) };
        projection.inspect(|projection| reader.core.offer_projection(projection, false));
        Ok(reader)
    }

    /// Whether the node would answer a weak read now.
    pub async fn serves(&self, options: &QueryOptions) -> bool {
        self.closing.serves(options).await
    }
}

fn too_stale(options: &QueryOptions) -> Failure {
    let lacking = match (options.max_staleness, options.level) {
        (Some(bound), ReadLevel::Session) => {
            format!(" that includes the bookmarks and is at most {} ms old", bound.as_millis())
        }
        (Some(bound), _) => format!(" that is at most {} ms old", bound.as_millis()),
        (None, ReadLevel::Session) => " that includes the bookmarks".to_owned(),
        (None, _) => String::new(),
    };
    let message = format!(
        "This node has no snapshot{lacking}, and reaches no majority to get one: try again, ask another node, or accept an older answer."
    );
    Failure { code: TOO_STALE, message }
}
