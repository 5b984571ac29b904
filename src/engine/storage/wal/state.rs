//! The durable state of one group. The writer updates it after each write, and recovery replays the same changes.

use kotoba_consensus::raft::{HardState, Index, Position, SnapshotMeta, Term};

use super::{Damage, EntryIndex, Place, codec::Chain};

/// The durable state of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupState {
    pub(super) hard_state: HardState,
    /// The log's start. The entries up to this position are compacted.
    pub(super) start: SnapshotMeta,
    /// The entries after the start.
    pub(super) index: EntryIndex,
    /// The chain number of the group's last record.
    pub(super) chain: Chain,
    /// Damage that other replicas cannot repair. The group accepts only its removal.
    pub(super) damage: Option<Damage>,
    /// Whether the group accepts writes while its corrupt payloads are refetched.
    pub(super) repairing: bool,
}

impl GroupState {
    /// A new, empty group.
    pub(super) fn new(chain: Chain) -> Self {
        Self {
            hard_state: HardState::default(),
            start: SnapshotMeta::default(),
            index: EntryIndex::new(Position::ZERO),
            chain,
            damage: None,
            repairing: false,
        }
    }

    /// Whether the group accepts only its removal.
    pub(super) fn refuses_writes(&self) -> bool {
        self.damage.is_some() || !self.repairing && !self.index.damaged().is_empty()
    }

    /// Moves the log's start to `meta`, for a snapshot or a purge.
    pub(super) fn begin_at(&mut self, meta: SnapshotMeta) {
        if meta.position.index >= self.start.position.index {
            self.index.purge(meta.position);
            let previous = core::mem::replace(&mut self.start, meta);
            if mutant!(CompactionKeepsOldConfig) {
                self.start.configuration = previous.configuration;
            }
        }
    }

    /// Deletes the entries from `from` on.
    pub(super) fn truncate(&mut self, from: Index) {
        self.index.truncate(from);
    }

    /// Appends an entry.
    pub(super) fn push(&mut self, term: Term, place: Place) {
        self.index.push(term, place);
    }
}
