//! A node's view of one layout of a database. Its partitions never change, so a request that holds it sees one partitioning.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering},
};

use kotoba_consensus::raft::{GroupId, Term};
use kotoba_placement::{
    MetaState,
    database::{DatabaseStatus, Directory, LayoutId},
};
use kotoba_runtime::MutexExt as _;
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use super::database::DatabaseState;

/// New leaders of partitions, each of which needs a timestamp. The group ids are local.
pub type TimestampRequests = mpsc::UnboundedReceiver<(GroupId, Term)>;

/// Seals provide safety. The stage only spares clients from being refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Loading,
    /// Being sealed or opened, since this time.
    Paused(Instant),
    Serving,
    /// It serves only the transactions that began in it.
    Retired,
    /// A deleted home layout still represents its database's control group.
    Deleted,
}

#[derive(Debug)]
pub struct LayoutState {
    pub id: LayoutId,
    pub database: Arc<DatabaseState>,
    pub partitions: u32,
    pub(crate) timestamps_wanted: mpsc::UnboundedSender<(GroupId, Term)>,
    untaken: Mutex<Option<TimestampRequests>>,
    /// The cluster's state with this layout's map.
    view: Mutex<Option<Arc<MetaState>>>,
    stage: watch::Sender<Stage>,
    /// Mirrors `stage`, and is cheaper to read.
    is_serving: AtomicBool,
}

impl LayoutState {
    pub(super) fn new(id: LayoutId, database: Arc<DatabaseState>, partitions: u32) -> Arc<Self> {
        let (timestamps_wanted, receiver) = mpsc::unbounded_channel();
        let stage = watch::Sender::new(if id.is_genesis() { Stage::Serving } else { Stage::Loading });
        let (untaken, view) = (Mutex::new(Some(receiver)), Mutex::default());
        Arc::new(Self {
            id,
            database,
            partitions,
            timestamps_wanted,
            untaken,
            view,
            stage,
            is_serving: id.is_genesis().into(),
        })
    }

    /// Maps a local group id to its global id.
    pub fn group(&self, local: GroupId) -> GroupId {
        if local == GroupId::META { self.database.id.control() } else { self.id.group(local) }
    }

    pub fn is_home(&self) -> bool {
        self.id == self.database.id.home()
    }

    /// Only the first call gets them: a layout has one coordinator on a node.
    pub fn take_timestamp_requests(&self) -> Option<TimestampRequests> {
        self.untaken.locked().take()
    }

    pub(super) fn view_of(&self, meta: &MetaState) -> Arc<MetaState> {
        let mut view = self.view.locked();
        view.take_if(|view| view.map.epoch < meta.map.epoch);
        Arc::clone(view.get_or_insert_with(|| {
            let (members, announced, zones) =
                (meta.members.clone(), meta.announced.clone(), meta.zones.clone());
            Arc::new(MetaState {
                map: meta.map.of_layout(self.database.id, self.id, self.partitions),
                members,
                announced,
                zones,
                ..*meta
            })
        }))
    }

    pub fn stage(&self) -> Stage {
        *self.stage.borrow()
    }

    pub fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Relaxed)
    }

    /// Whether another layout has replaced it, or its database is purged.
    pub fn is_replaced(&self) -> bool {
        !self.is_serving() && self.stage() >= Stage::Retired
    }

    pub async fn until(&self, is_awaited: impl Fn(Stage) -> bool) {
        if !is_awaited(self.stage()) {
            // Boxed, because every idle task holds this future.
            drop(Box::pin(self.stage.subscribe().wait_for(|stage| is_awaited(*stage))).await);
        }
    }

    pub(super) fn follow(&self, directory: &Directory) {
        let paused = Some(self.stage()).filter(|stage| matches!(stage, Stage::Paused(_)));
        let next = match directory.get(self.database.id).filter(|_| !directory.is_deleted(self.id)) {
            None => Stage::Deleted,
            Some(database) if database.is_incomplete() || directory.copy_to(self.id).is_some() => {
                Stage::Loading
            }
            Some(database) if database.layout != self.id => Stage::Retired,
            Some(database) => match database.status {
                DatabaseStatus::Switching | DatabaseStatus::Starting if database.epoch.0 > 0 => {
                    paused.unwrap_or_else(|| Stage::Paused(Instant::now()))
                }
                _ => Stage::Serving,
            },
        };
        self.is_serving.store(next == Stage::Serving, Ordering::Relaxed);
        self.stage.send_if_modified(|stage| std::mem::replace(stage, next) != next);
    }
}
