//! Waits until the nodes have removed erased data from their memory and files.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use kotoba_consensus::raft::PeerId;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;
use tokio::time::{Instant, sleep};

use crate::{
    calls::{self, Call, Reply},
    history::History,
    supervision::activity::{Abort, Activity},
};

/// How often the members are polled, and how long an unresponsive one is waited for.
const POLL: Duration = Duration::from_millis(100);
const UNRESPONSIVE_MAX: Duration = Duration::from_secs(5);

/// Transactions that may still read erased data, each with its version of the projection.
#[derive(Debug)]
pub struct ProjectionReaders(Vec<(Weak<Activity>, u64)>);

impl ProjectionReaders {
    /// Whether all have released their versions. With `aborts`, the others are aborted.
    pub fn have_ended(&self, aborts: bool) -> bool {
        let mut left = self.0.iter().filter_map(|(activity, version)| {
            activity.upgrade().filter(|activity| {
                !activity.is_erasing.load(Ordering::Relaxed) && !activity.revoke_projection(*version)
            })
        });
        if aborts {
            left.by_ref().for_each(|activity| _ = activity.terminate(Abort::Erased));
        }
        left.next().is_none()
    }
}

impl History<'_> {
    /// Waits until all members have removed erased data from their files. Returns those that have not.
    pub(crate) async fn await_scrubbed(self, wait: Duration) -> Result<Vec<String>, ClusterError> {
        let (erased, began, meta) =
            (self.manager.retention()?.erased, Instant::now(), self.manager.router.handle.meta());
        let waiting = meta.active().map(|(peer, member)| async move {
            let mut heard = began;
            loop {
                match self.scrubbed_at(peer).await {
                    Some(scrubbed) if scrubbed >= erased => return None,
                    Some(_) => heard = Instant::now(),
                    None => {}
                }
                if began.elapsed() >= wait || heard.elapsed() >= UNRESPONSIVE_MAX {
                    return Some(member.node.0.clone());
                }
                sleep(POLL).await;
            }
        });
        Ok(join_all(Vec::from_iter(waiting)).await.into_iter().flatten().collect())
    }

    /// The transactions that hold a projection now.
    pub fn projection_readers(self) -> ProjectionReaders {
        let reader = |(_, activity): (u64, Arc<Activity>)| {
            activity.projections().into_iter().map(move |(_, version)| (Arc::downgrade(&activity), version))
        };
        ProjectionReaders(self.manager.activities().flat_map(reader).collect())
    }

    /// The last erasure that this node has removed from its files.
    pub fn scrubbed(self) -> Timestamp {
        Timestamp(self.manager.router.handle.database.scrubbed.load(Ordering::Acquire))
    }

    async fn scrubbed_at(self, peer: PeerId) -> Option<Timestamp> {
        if peer == self.manager.router.peer() {
            return Some(self.scrubbed());
        }
        match calls::send(&self.manager.router, peer, || Call::Scrubbed, UNRESPONSIVE_MAX).await {
            Ok(Some(Reply::Scrubbed(timestamp))) => Some(timestamp),
            _ => None,
        }
    }
}
