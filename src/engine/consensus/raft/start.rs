//! What a new replica starts from, without writing out every field.

use super::{
    configuration::{Configuration, ConfigurationError},
    limits::Limits,
    replica::{Restored, Settings, Timing},
    snapshot::SnapshotMeta,
    types::{BootEpoch, HardState, Index, Position, ReplicaId, Term},
};

/// The position of a new group's initial state.
const GENESIS: Position = Position::new(Index(1), Term(1));

impl SnapshotMeta {
    /// The applied index of a state machine that has applied commands up to `applied`, beside a log that begins here. The
    /// initial state counts as applied although no command stands for it.
    #[doc(hidden)]
    pub fn covering(&self, applied: Index) -> Index {
        if self.position == GENESIS { applied.max(GENESIS.index) } else { applied }
    }
}

impl Settings {
    /// A voter with the default time-outs and bounds. Any seed will do: replicas with equal ones draw different time-outs.
    #[must_use]
    pub fn new(id: ReplicaId, boot: BootEpoch, seed: u64) -> Self {
        Self { id, boot, seed, timing: Timing::default(), limits: Limits::default(), witness: false }
    }

    /// The same with other time-outs.
    #[must_use]
    pub fn with_timing(self, timing: Timing) -> Self {
        Self { timing, ..self }
    }

    /// The same with other bounds.
    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }
}

impl Restored {
    /// What each of the first voters of a group starts from, the same for all of them: as if a snapshot of the empty state
    /// at index 1, term 1 were installed.
    ///
    /// # Errors
    /// Where these are no voters.
    pub fn founder(voters: impl IntoIterator<Item = ReplicaId>) -> Result<Self, ConfigurationError> {
        let position = GENESIS;
        let configuration = Configuration::of_voters(voters)?;
        Ok(Self {
            hard_state: HardState { term: position.term, ..HardState::default() },
            start: SnapshotMeta { position, configuration },
            applied: position.index,
            ..Self::default()
        })
    }
}
