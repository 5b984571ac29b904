//! The lock table on the meta group's leader, and the hot keys that other nodes learn from it with each timestamp.

use std::{
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_consensus::raft::GroupId;
use kotoba_isolation::footprint::ConflictRate;
use kotoba_node::routing::{Route, Router};
use kotoba_runtime::MutexExt as _;
use kotoba_txn::{Attempt, Footprint, HotKeys, LockStatus, LockTable};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::{
    commit::proposal::RESPONSE_TIMEOUT,
    locks::resolver::{IntentResolver, lock_timeout},
    read::{remote::RemoteRequest, transport::ReadService},
};

/// The metadata of a timestamp's response. The released message can get no new field.
const HOT_KEYS: &str = "kotoba-hot-keys-bin";
/// The longest time for which a request waits at the table, before it is repeated and so renewed.
const POLL_MAX: Duration = Duration::from_millis(100);

/// A request to the lock table.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LockRequest {
    Report { footprint: Footprint, elapsed: Duration, has_several_statements: bool },
    Acquire { owner: Attempt, footprint: Footprint, is_retry: bool },
    Renew(Attempt),
    Release(Attempt),
}

/// Separate from [`LockService`], because the timestamp client needs it too: hot keys travel with timestamps.
#[derive(Debug)]
pub(crate) struct LockState {
    /// In use while this node leads the meta group.
    table: Mutex<LockTable>,
    epoch: Instant,
    /// As of the latest timestamp that this node got. `None` if there are none, which is usual.
    hot: Mutex<Option<Arc<HotKeys>>>,
}

impl Default for LockState {
    fn default() -> Self {
        Self { table: Mutex::default(), epoch: Instant::now(), hot: Mutex::default() }
    }
}

/// Sends requests to the lock table, and serves them.
#[derive(Debug)]
pub(crate) struct LockService {
    router: Arc<Router>,
    reads: Arc<ReadService>,
    intents: Arc<IntentResolver>,
    state: Arc<LockState>,
    released: Notify,
    pub(super) residual_conflicts: ConflictRate,
}

/// Adds the hot keys to a timestamp's gRPC response.
pub(crate) fn write_hot_keys(hot: &HotKeys, metadata: &mut MetadataMap) {
    if !hot.0.is_empty() {
        let bytes = postcard::to_vec(hot).expect("plain data always encodes");
        metadata.insert_bin(HOT_KEYS, MetadataValue::from_bytes(&bytes));
    }
}

pub(crate) fn read_hot_keys(metadata: &MetadataMap) -> HotKeys {
    let bytes = metadata.get_bin(HOT_KEYS).and_then(|value| value.to_bytes().ok());
    bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default()
}

impl LockState {
    /// Takes the hot keys from the local table, after this node has issued a timestamp to itself.
    pub(crate) fn learn_own(&self) {
        let hot = self.table().hot_keys(self.epoch.elapsed());
        self.learn(hot);
    }

    pub(crate) fn hot_keys(&self) -> Option<Arc<HotKeys>> {
        self.hot.locked().clone()
    }

    /// Takes the hot keys that came with a timestamp.
    pub(crate) fn learn(&self, hot: HotKeys) {
        *self.hot.locked() = (!hot.0.is_empty()).then(|| Arc::new(hot));
    }

    fn table(&self) -> MutexGuard<'_, LockTable> {
        self.table.locked()
    }
}

impl LockService {
    pub(crate) fn new(
        router: Arc<Router>,
        reads: Arc<ReadService>,
        intents: Arc<IntentResolver>,
        state: Arc<LockState>,
    ) -> Self {
        Self {
            router,
            reads,
            intents,
            state,
            released: Notify::new(),
            residual_conflicts: ConflictRate::default(),
        }
    }

    pub(super) fn hot_keys(&self) -> Option<Arc<HotKeys>> {
        self.state.hot_keys()
    }

    /// `None`: the request has no status, or the meta group's leader is away.
    pub(super) async fn send(&self, request: LockRequest) -> Option<LockStatus> {
        match self.router.route(GroupId::META, 0) {
            Route::Here => self.serve(request).await,
            Route::Peer(peer) => {
                self.reads.send_remote(peer, &RemoteRequest::Lock(request), RESPONSE_TIMEOUT).await?
            }
            Route::Nobody => None,
        }
    }

    pub(crate) async fn serve(&self, request: LockRequest) -> Option<LockStatus> {
        let (locks, now) = (&self.state, self.state.epoch.elapsed());
        match request {
            LockRequest::Report { footprint, elapsed, has_several_statements } => {
                locks.table().report(now, &footprint, elapsed, has_several_statements);
            }
            LockRequest::Renew(owner) => locks.table().renew(now, owner),
            LockRequest::Release(owner) => {
                locks.table().release(owner);
                self.released.notify_waiters();
            }
            LockRequest::Acquire { owner, footprint, is_retry } => {
                let has_expired = locks.table().expire(now, |owner| self.intents.lock_timeout(owner));
                locks.table().request(now, owner, footprint, is_retry);
                if has_expired {
                    self.released.notify_waiters();
                }
                let granted = timeout(POLL_MAX.min(lock_timeout() / 4), self.lock_granted(owner)).await;
                return Some(granted.unwrap_or(LockStatus::Waiting));
            }
        }
        None
    }

    async fn lock_granted(&self, owner: Attempt) -> LockStatus {
        loop {
            let released = pin!(self.released.notified());
            let status = self.state.table().status(owner);
            if status != LockStatus::Waiting {
                return status;
            }
            released.await;
        }
    }
}
