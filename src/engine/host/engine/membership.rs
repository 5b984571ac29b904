//! Membership changes, adding a voter by way of a learner, and leadership transfers.

use alloc::vec::Vec;
use core::mem;

use kotoba_consensus::{
    multiraft::NodeInput,
    raft::{
        Configuration, ConfigurationChange, GroupId, Input, Instant, Now, ReconfigurationRefusal, Replica,
        ReplicaId, RoleKind,
    },
};
use kotoba_storage::wal::{Entry, EntryKind};

use super::{Effects, Engine, STAGED, Staged, Step, expect_group, requests::Appended};
use crate::{Action, RequestError, StateMachine};

#[derive(Clone, Debug)]
pub(super) struct Changes<T> {
    /// Changes that are in the log. One at or below the applied index waits for the group to leave its joint configuration.
    pub(super) appended: Vec<Appended<T>>,
    promotions: Vec<Promotion<T>>,
    /// The transfer in progress, briefly followed by one that the core is about to refuse.
    transfers: Vec<T>,
    /// A `Step::Promote` is outstanding.
    scheduled: bool,
}

/// A pending `add_voter`.
#[derive(Clone, Debug)]
struct Promotion<T> {
    replica: ReplicaId,
    deadline: Instant,
    /// The replica was seen in the configuration. If it is missing later, it was removed on purpose.
    was_member: bool,
    tag: T,
}

impl<T> Promotion<T> {
    fn outcome(&mut self, now: Now, own: &Replica) -> Option<Result<(), RequestError>> {
        let (members, leads) = (own.configuration(), own.role().role == RoleKind::Leader);
        let is_member = members.is_member(self.replica);
        let was_removed = mem::replace(&mut self.was_member, is_member) && !is_member;
        if members.is_voter(self.replica) && !members.is_joint() && own.status().configuration_committed {
            return Some(Ok(()));
        }
        (!leads || was_removed || self.deadline <= now.monotonic).then_some(Err(RequestError::Unknown))
    }

    fn next_change(&self, own: &Replica) -> Option<ConfigurationChange> {
        if !own.configuration().is_member(self.replica) {
            return Some(ConfigurationChange::AddLearner(self.replica));
        }
        let is_ready = !own.configuration().is_voter(self.replica) && own.has_caught_up(self.replica);
        is_ready.then_some(ConfigurationChange::Promote(self.replica))
    }
}

impl<T> Default for Changes<T> {
    fn default() -> Self {
        Self { appended: Vec::new(), promotions: Vec::new(), transfers: Vec::new(), scheduled: false }
    }
}

impl<T> Changes<T> {
    /// Completes the changes that an applied entry finishes, and fails those whose entry it has overwritten.
    #[inline]
    pub(super) fn applied<M: StateMachine>(
        &mut self,
        entry: &Entry,
        lost: RequestError,
        effects: &mut Effects<M, T>,
    ) {
        if self.appended.is_empty() {
            return;
        }
        let is_replaced = |change: &mut Appended<T>| {
            change.position.index == entry.index && change.position.term != entry.term
        };
        for change in self.appended.extract_if(.., is_replaced) {
            effects.reconfigured(change.tag, Err(lost));
        }
        if entry.kind == EntryKind::Configuration
            && Configuration::decode(&entry.payload)
                .is_ok_and(|members| !members.is_joint() || mutant!(JointConfigReportedDone))
        {
            for change in self.appended.extract_if(.., |change| change.position.index <= entry.index) {
                effects.reconfigured(change.tag, Ok(()));
            }
        }
    }

    pub(super) fn promotion_appended(&mut self, slot: usize) {
        self.promotions[slot].was_member = true;
    }

    /// Fails the requests that have no log entry of their own.
    pub(super) fn abandon<M: StateMachine>(&mut self, effects: &mut Effects<M, T>) {
        for tag in self.promotions.drain(..).map(|promotion| promotion.tag).chain(self.transfers.drain(..)) {
            effects.reconfigured(tag, Err(RequestError::Unknown));
        }
    }
}

impl<M: StateMachine, T> Effects<M, T> {
    pub(super) fn reconfigured(&mut self, tag: T, result: Result<(), RequestError>) {
        self.action(Action::Reconfigured { tag, result });
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    /// The input that proposes a membership change.
    pub fn reconfigure(&mut self, id: GroupId, change: ConfigurationChange, tag: T) -> Option<NodeInput> {
        if self.group(id).is_none() {
            self.effects.reconfigured(tag, Err(RequestError::Unavailable));
            return None;
        }
        self.staged = Staged::Change(tag);
        Some(NodeInput::Group { group: id, input: Input::Reconfigure { change, payload: STAGED } })
    }

    /// The input that transfers leadership.
    pub fn transfer(&mut self, id: GroupId, to: Option<ReplicaId>, tag: T) -> Option<NodeInput> {
        if self.group(id).is_none() {
            self.effects.reconfigured(tag, Err(RequestError::Unavailable));
            return None;
        }
        expect_group(&mut self.groups, id).changes.transfers.push(tag);
        Some(NodeInput::Group { group: id, input: Input::TransferLeadership(to) })
    }

    pub(crate) fn refuse_change(&mut self, tag: T, error: RequestError) {
        self.effects.reconfigured(tag, Err(error));
    }

    /// Completes the newest transfer request. A transfer that the core started by itself has no request.
    pub(super) fn transfer_ended(&mut self, id: GroupId, result: Result<(), RequestError>) {
        if let Some(tag) = expect_group(&mut self.groups, id).changes.transfers.pop() {
            self.effects.reconfigured(tag, result);
        }
    }

    /// Adds a learner, and promotes it when it has caught up.
    pub fn add_voter(&mut self, now: Now, id: GroupId, replica: ReplicaId, tag: T) {
        match self.replicas.node().replica(id).map(|own| own.role().role) {
            Some(RoleKind::Leader) => {}
            None | Some(RoleKind::Faulted) => {
                return self.effects.reconfigured(tag, Err(RequestError::Unavailable));
            }
            Some(_) => return self.effects.reconfigured(tag, Err(self.not_leader(id))),
        }
        self.learn_route(id, replica);
        let changes = &mut expect_group(&mut self.groups, id).changes;
        let deadline = now.monotonic + self.config.catch_up_timeout;
        changes.promotions.push(Promotion { replica, deadline, was_member: false, tag });
        if !mem::replace(&mut changes.scheduled, true) {
            self.effects.step(Step::Promote(id));
        }
    }

    /// Completes the promotions that have an outcome, and returns the next membership change that one of the others needs.
    pub(super) fn promote(&mut self, now: Now, id: GroupId) -> Option<Input> {
        let own = self.replicas.node().replica(id)?;
        let changes = &mut expect_group(&mut self.groups, id).changes;
        for mut promotion in mem::take(&mut changes.promotions) {
            match promotion.outcome(now, own) {
                Some(result) => self.effects.reconfigured(promotion.tag, result),
                None => changes.promotions.push(promotion),
            }
        }
        changes.scheduled = !changes.promotions.is_empty();
        if changes.scheduled {
            self.effects.timer(now.monotonic + self.config.timing.heartbeat, Step::Promote(id));
        }
        let mut promotions = changes.promotions.iter().enumerate();
        let (slot, change) = promotions.find_map(|(slot, it)| Some((slot, it.next_change(own)?)))?;
        self.staged = Staged::Promotion(slot);
        Some(Input::Reconfigure { change, payload: STAGED })
    }

    /// Handles a refused step of a promotion. The step is retried, unless it can never succeed.
    pub(super) fn promotion_refused(&mut self, id: GroupId, slot: usize, error: RequestError) {
        if let RequestError::Membership(ReconfigurationRefusal::Invalid(_)) = error {
            let promotion = expect_group(&mut self.groups, id).changes.promotions.remove(slot);
            self.effects.reconfigured(promotion.tag, Err(error));
        }
    }
}
