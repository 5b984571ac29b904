//! Constructors for the settings and the initial state of a new replica.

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
    /// The applied index of a state machine that has applied commands up to `applied`, for a log that starts here. The initial
    /// state counts as applied although it has no command.
    #[doc(hidden)]
    pub fn covering(&self, applied: Index) -> Index {
        if self.position == GENESIS { applied.max(GENESIS.index) } else { applied }
    }
}

impl Settings {
    /// A voter with the default timeouts and limits. Any seed will do: replicas with equal seeds still draw different timeouts.
    #[must_use]
    pub fn new(id: ReplicaId, boot: BootEpoch, seed: u64) -> Self {
        Self { id, boot, seed, timing: Timing::default(), limits: Limits::default(), witness: false }
    }

    /// Replaces the timeouts.
    #[must_use]
    pub fn with_timing(self, timing: Timing) -> Self {
        Self { timing, ..self }
    }

    /// Replaces the limits.
    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }
}

impl Restored {
    /// The bootstrap state, identical for all initial voters of a group: as if a snapshot of the empty state machine were installed
    /// at index 1, term 1.
    ///
    /// # Errors
    /// If the voters are not a valid configuration.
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
