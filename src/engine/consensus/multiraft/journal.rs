//! The steps of replicas as records of [`kotoba_base::journal`], for a simulator that checks them against a specification.

use alloc::vec::Vec;

use super::Stimulus;
use crate::raft::{
    BootEpoch, Configuration, GroupId, HardState, Index, Input, LeaseSettings, Now, Output, Position,
    Replica, ReplicaId, RoleReport,
};

/// Why a replica took a step.
#[derive(Clone, Debug)]
pub enum Cause {
    /// [`Replica::recover`].
    Start {
        /// Its lease settings.
        lease: Option<LeaseSettings>,
        /// Whether its log or hard state is beyond repair.
        is_damaged: bool,
    },
    /// [`Replica::handle`], or what equals it.
    Input(Input),
    /// [`Replica::set_floor`].
    Floor(Position),
}

/// One step of a replica, and its state afterwards.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "named like the methods of `Replica`")]
pub struct Step {
    pub group: GroupId,
    pub id: ReplicaId,
    pub boot: BootEpoch,
    pub now: Now,
    pub cause: Cause,
    pub outputs: Vec<Output>,
    pub hard_state: HardState,
    pub role: RoleReport,
    pub last: Position,
    pub commit: Index,
    pub holds_lease: bool,
    /// Recorded at a start, and after a step that writes.
    pub configuration: Option<Configuration>,
    pub followers: Vec<(ReplicaId, Index)>,
}

/// Records that a replica has just been recovered.
pub fn record_start(group: GroupId, now: Now, replica: &Replica) {
    record(group, now, replica, || Cause::Start {
        lease: replica.timing().lease,
        is_damaged: replica.unpublished().1,
    });
}

pub(super) fn record_step(group: GroupId, now: Now, stimulus: Stimulus<'_>, replica: &Replica) {
    record(group, now, replica, || match stimulus {
        Stimulus::Input(input) => Cause::Input(input.clone()),
        Stimulus::Written(token) => Cause::Input(Input::Persisted { token, result: Ok(()) }),
        Stimulus::Floor(floor) => Cause::Floor(floor),
        Stimulus::Heartbeat => Cause::Input(Input::Tick),
    });
}

fn record(group: GroupId, now: Now, replica: &Replica, cause: impl FnOnce() -> Cause) {
    kotoba_base::journal::record(|| {
        let (cause, (hard_state, _, outputs)) = (cause(), replica.unpublished());
        let writes = outputs.iter().any(|output| matches!(output, Output::Write(_)));
        Step {
            group,
            id: replica.id(),
            boot: replica.boot(),
            configuration: (writes || matches!(cause, Cause::Start { .. }))
                .then(|| replica.configuration().clone()),
            now,
            cause,
            outputs: outputs.to_vec(),
            hard_state,
            role: replica.role(),
            last: replica.last(),
            commit: replica.commit(),
            holds_lease: replica.holds_lease(now),
            followers: replica.followers().collect(),
        }
    });
}
