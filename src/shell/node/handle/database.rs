//! A node's view of one database: its timestamps, registers and fences, and whether it is in use.

use std::sync::{
    Arc, Mutex, MutexGuard, RwLock,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use kotoba_consensus::raft::Index;
use kotoba_placement::{
    Register, Registers, TimeAnchors,
    database::{ControlState, DatabaseId},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{MutexExt as _, RwLockExt as _};
use kotoba_txn::{AppendCounts, Timestamp};
use tokio::sync::watch;

use super::timestamp_age::TimestampAge;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// In use. The default database always is.
    Active,
    /// Its periodic tasks wait without a timer.
    Idle,
    /// Idle, and clients are refused: the database is dropped, or an incomplete copy.
    Closed,
    Purged,
}

#[derive(Debug)]
pub struct DatabaseState {
    pub id: DatabaseId,
    pub name: Arc<str>,
    /// The upper bound of the reserved timestamps. It only rises.
    pub reserved: AtomicU64,
    pub(crate) known: AtomicU64,
    pub timestamp_age: TimestampAge,
    anchors: RwLock<Arc<TimeAnchors>>,
    /// The timestamp of the last erasure that this node has removed from its files.
    pub scrubbed: AtomicU64,
    /// The latest known registers of the control group. Their version only rises.
    pub registers: watch::Sender<Arc<Registers>>,
    /// The highest fence that has blocked a write on this node.
    pub blocking_fence: watch::Sender<Index>,
    /// A committed index of the control group, which the local replica may not know yet.
    pub(crate) barrier: AtomicU64,
    /// Rises before one of its logs on this node grows, and when a replica fails.
    pub append_epoch: AtomicU64,
    append_counts: Mutex<AppendCounts>,
    pub(super) is_over_quota: AtomicBool,
    phase: watch::Sender<Phase>,
    /// Mirrors `phase`, and is cheaper to read.
    is_active: AtomicBool,
    /// Since the last [`Self::hibernate_if_unused`].
    was_used: AtomicBool,
}

impl DatabaseState {
    pub(crate) fn new(id: DatabaseId, name: &str) -> Arc<Self> {
        Arc::new(Self {
            id,
            name: name.into(),
            reserved: 0.into(),
            known: 0.into(),
            timestamp_age: TimestampAge::default(),
            anchors: RwLock::default(),
            scrubbed: 0.into(),
            registers: watch::Sender::default(),
            blocking_fence: watch::Sender::default(),
            barrier: 0.into(),
            append_epoch: 0.into(),
            append_counts: Mutex::default(),
            is_over_quota: false.into(),
            phase: watch::Sender::new(if id.is_default() { Phase::Active } else { Phase::Idle }),
            is_active: id.is_default().into(),
            was_used: id.is_default().into(),
        })
    }

    pub(crate) fn advance_append_epoch(&self) {
        self.append_epoch.fetch_add(1, Ordering::Release);
    }

    /// What the driver has appended to its partitions.
    pub fn append_counts(&self) -> MutexGuard<'_, AppendCounts> {
        self.append_counts.locked()
    }

    /// The highest timestamp that this node knows to have been issued.
    pub fn known(&self) -> Timestamp {
        Timestamp(self.known.load(Ordering::Acquire))
    }

    /// Notes a timestamp from the oracle or a partition. A client's timestamp must not be trusted for this.
    pub fn learn_timestamp(&self, timestamp: Timestamp) {
        if timestamp > self.known() {
            self.known.fetch_max(timestamp.0, Ordering::AcqRel);
        }
    }

    pub fn registers(&self) -> Arc<Registers> {
        Arc::clone(&self.registers.borrow())
    }

    pub fn anchors(&self) -> Arc<TimeAnchors> {
        Arc::clone(&self.anchors.read_locked())
    }

    /// Caches committed registers, unless newer ones are known.
    pub fn learn_registers(&self, registers: &Registers) {
        self.registers.send_if_modified(|known| {
            let is_later = registers.version() > known.version();
            if is_later {
                if registers.get(Register::Catalogue) != known.get(Register::Catalogue) && known.version() > 0
                {
                    self.touch();
                }
                *known = Arc::new(registers.clone());
            }
            is_later
        });
    }

    /// Caches a committed state of the control group, unless a newer one is known.
    pub fn learn_control(&self, control: &ControlState) {
        self.reserved.fetch_max(control.reserved, Ordering::AcqRel);
        self.learn_registers(&control.registers);
        let latest = |anchors: &TimeAnchors| anchors.as_slice().last().map(|anchor| anchor.timestamp);
        let mut anchors = self.anchors.write_locked();
        if latest(&control.anchors) > latest(&anchors) {
            *anchors = Arc::new(control.anchors.clone());
        }
    }

    /// The latest known state of the control group.
    pub fn control(&self) -> ControlState {
        let (registers, anchors) =
            (Arc::unwrap_or_clone(self.registers()), Arc::unwrap_or_clone(self.anchors()));
        ControlState { reserved: self.reserved.load(Ordering::Acquire), registers, anchors }
    }

    pub fn is_over_quota(&self) -> bool {
        self.is_over_quota.load(Ordering::Relaxed)
    }

    /// Refuses a write that does more than delete, while the database exceeds its quota.
    pub fn check_quota(&self, only_deletes: impl FnOnce() -> bool) -> Result<(), ClusterError> {
        if !self.is_over_quota() || only_deletes() {
            return Ok(());
        }
        Err(ClusterError::new(ErrorCode::QuotaExceeded, format!("database {} exceeds its quota", self.name)))
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Whether clients may use it.
    pub fn is_open(&self) -> bool {
        self.id.is_default() || matches!(self.phase(), Phase::Active | Phase::Idle)
    }

    /// Marks the database as used, which keeps its periodic tasks running.
    pub fn touch(&self) {
        if !self.was_used.load(Ordering::Relaxed) {
            self.was_used.store(true, Ordering::Relaxed);
            self.change_phase(|phase| (phase == Phase::Idle).then_some(Phase::Active));
        }
    }

    pub fn hibernate_if_unused(&self) {
        let is_unused = || !self.id.is_default() && !self.was_used.swap(false, Ordering::Relaxed);
        self.change_phase(|phase| (phase == Phase::Active && is_unused()).then_some(Phase::Idle));
    }

    pub(super) fn change_phase(&self, next: impl FnOnce(Phase) -> Option<Phase>) {
        self.phase.send_if_modified(|phase| {
            let next = next(*phase).unwrap_or(*phase);
            self.is_active.store(next == Phase::Active, Ordering::Relaxed);
            std::mem::replace(phase, next) != next
        });
    }

    pub async fn until(&self, is_awaited: impl Fn(Phase) -> bool) {
        if !is_awaited(self.phase()) {
            // Boxed, because every idle task holds this future.
            drop(Box::pin(self.phase.subscribe().wait_for(|phase| is_awaited(*phase))).await);
        }
    }

    /// Periodic tasks wait here after each pause.
    pub async fn active(&self) {
        self.until(|phase| phase == Phase::Active).await;
    }

    /// Waits until clients may no longer use it.
    pub async fn closed(&self) {
        self.until(|phase| matches!(phase, Phase::Closed | Phase::Purged)).await;
    }
}
