//! Background apply: tasks that run the state machine outside of `poll`.

use alloc::{
    string::{String, ToString as _},
    vec::Vec,
};
use core::fmt;

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Position};

use crate::{
    ApplyError, StateMachine,
    storage::{Origin, guarded},
};

/// A state machine with a batch of committed commands, under [`ApplyMode::Background`](crate::ApplyMode::Background). The task may take
/// any time. A group has one task at a time, and its reads wait for that task.
#[must_use = "the group waits for its state machine"]
pub struct ApplyTask<M> {
    pub(crate) origin: Origin,
    pub(crate) group: GroupId,
    pub(crate) machine: M,
    pub(crate) commands: Vec<(Position, Bytes)>,
}

/// The result of an [`ApplyTask`], for `complete_apply`.
#[must_use = "the group waits for its state machine"]
pub struct ApplyCompletion<M: StateMachine> {
    pub(crate) origin: Origin,
    pub(crate) group: GroupId,
    pub(crate) result: Result<(M, Vec<M::Reply>), String>,
}

impl<M: StateMachine> ApplyTask<M> {
    /// Calls [`StateMachine::apply_batch`] on this thread. With the feature `std`, a panic stops only the replica.
    pub fn run(mut self) -> ApplyCompletion<M> {
        let mut replies = Vec::with_capacity(self.commands.len());
        let result = guarded(|| self.machine.apply_batch(&self.commands, &mut replies));
        self.end(result.map(|()| replies))
    }

    /// The group whose commands these are.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The state machine and its commands, so that you can apply them yourself, also in `async` code. Then call [`finish`](Self::finish).
    pub fn parts(&mut self) -> (&mut M, &[(Position, Bytes)]) {
        (&mut self.machine, &self.commands)
    }

    /// Ends the task with one reply for each command, or with an error that stops the replica.
    pub fn finish(self, replies: Result<Vec<M::Reply>, ApplyError>) -> ApplyCompletion<M> {
        self.end(replies.map_err(|error| error.to_string()))
    }

    fn end(self, replies: Result<Vec<M::Reply>, String>) -> ApplyCompletion<M> {
        let Self { origin, group, machine, commands } = self;
        let result = replies.and_then(|replies| match replies.len() {
            count if count == commands.len() => Ok((machine, replies)),
            count => Err(alloc::format!("it gave {count} replies to {} commands", commands.len())),
        });
        ApplyCompletion { origin, group, result }
    }
}

impl<M> fmt::Debug for ApplyTask<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApplyTask({}, {} commands)", self.group, self.commands.len())
    }
}

impl<M: StateMachine> fmt::Debug for ApplyCompletion<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApplyCompletion({})", self.group)
    }
}
