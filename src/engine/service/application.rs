//! [`Application`]: a state machine with typed commands, timers, events and versions.
//!
//! Its methods have the names of [`StateMachine`]'s, so `service::*` does not import it.

use alloc::{string::String, vec::Vec};
use core::ops::RangeInclusive;

use bytes::Bytes;
use kotoba_host::{ApplyError, Index, Position, Snapshot, SnapshotError, SnapshotReader, StateMachine};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Commit, Context, TimerId,
    serialized::{decode, encode},
    state::hash::unordered_hash,
};

/// What a service replicates. Every [`ServiceMachine`] is one, with [`Raw`] commands and without timers, events or versions.
///
/// It must be deterministic: equal commands in equal order give equal states, replies, timers and events on every replica.
pub trait Application {
    /// A write request: any type with serde's traits, or [`Raw`].
    type Command: Decode;
    /// A read request. It needs serde's traits only if a [`Client`](crate::Client) sends it.
    type Query: Clone;
    /// The result of a command or a query.
    type Reply: Serialize + DeserializeOwned;
    /// What [`Context::emit`] sends to subscribers.
    type Event: Serialize + DeserializeOwned;
    /// A point-in-time view of the state.
    type Snapshot: Snapshot;

    /// The versions that this program can run, from 1. A group moves to a higher one once all its members have it.
    const VERSIONS: RangeInclusive<u32> = 1..=1;

    /// Applies a committed command. Answer an invalid one with a reply, because a panic would repeat on every replica.
    fn apply(&mut self, cx: &mut Context<'_, Self::Event>, command: Self::Command) -> Self::Reply;

    /// Answers a query from the current state.
    fn query(&self, query: &Self::Query) -> Self::Reply;

    /// See [`StateMachine::snapshot`].
    fn snapshot(&self) -> Self::Snapshot;

    /// See [`StateMachine::restore`]. A [`commit`](Self::commit) follows.
    ///
    /// # Errors
    /// If the snapshot cannot be read. The replica then stops.
    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError>;

    /// Handles a timer of [`Context::set_timer`].
    fn on_timer(&mut self, cx: &mut Context<'_, Self::Event>, id: TimerId) {
        let _ = (cx, id);
    }

    /// Converts the state when the group has moved to [`Context::version`], perhaps over several versions.
    fn on_upgrade(&mut self, cx: &mut Context<'_, Self::Event>) {
        let _ = cx;
    }

    /// The first version that has this command. Until the group runs that version, every member refuses the command.
    fn version_of(command: &Self::Command) -> u32 {
        let _ = command;
        1
    }

    /// A hash of the state, which replicas compare about once a second. Maintain it incrementally unless the state is small.
    fn digest(&self) -> u64 {
        0
    }

    /// The hash by which replicas compare a reply. The default ignores the order within maps, sets and lists.
    fn hash_reply(reply: &Self::Reply) -> u64 {
        unordered_hash(reply)
    }

    /// Ends a batch of entries. A machine with its own storage may now store, in one atomic write, its changes so far,
    /// [`Commit::index`] and [`Commit::engine_rows`]. It need not do so after every batch.
    ///
    /// # Errors
    /// If the machine's storage has failed, now or during the batch. The replica then stops, and the batch's replies are not sent.
    fn commit(&mut self, commit: Commit<'_>) -> Result<(), ApplyError> {
        let _ = commit;
        Ok(())
    }

    /// `None` for a state in memory. Otherwise the last [`Commit::index`] that would survive a power failure, or zero. When the machine
    /// is opened, its state must be exactly the one at that index.
    fn durable_index(&self) -> Option<Index> {
        None
    }

    /// The keys and values of all stored [`Commit::engine_rows`].
    ///
    /// # Errors
    /// If the machine's storage fails.
    fn engine_rows(&self) -> Result<Vec<EngineRow>, ApplyError> {
        Ok(Vec::new())
    }

    /// [`StateMachine::apply_batch`], if the machine is a plain one. It then has no use for a context.
    #[doc(hidden)]
    const PLAIN: Option<ApplyBatch<Self, Self::Reply>> = None;

    /// See [`StateMachine::conflicts`].
    #[doc(hidden)]
    fn conflicts(command: &Bytes, query: &Self::Query) -> bool {
        let _ = (command, query);
        true
    }
}

/// A key and a value of [`Commit::engine_rows`].
pub type EngineRow = (Vec<u8>, Vec<u8>);

type ApplyBatch<M, R> = fn(&mut M, &[(Position, Bytes)], &mut Vec<R>) -> Result<(), ApplyError>;

/// Any [`StateMachine`] whose queries can be retried, and whose replies can be sent and stored.
///
/// Replies are encoded with postcard, which cannot decode `serde_json::Value`, untagged enums, or flattened or skipped fields.
pub trait ServiceMachine: StateMachine<Query: Clone, Reply: Serialize + DeserializeOwned> {}

impl<M: StateMachine<Query: Clone, Reply: Serialize + DeserializeOwned>> ServiceMachine for M {}

impl<M: ServiceMachine> Application for M {
    type Command = Raw;
    type Query = <M as StateMachine>::Query;
    type Reply = <M as StateMachine>::Reply;
    type Event = ();
    type Snapshot = <M as StateMachine>::Snapshot;

    const PLAIN: Option<ApplyBatch<Self, Self::Reply>> = Some(M::apply_batch);

    fn apply(&mut self, cx: &mut Context<'_, ()>, Raw(command): Raw) -> Self::Reply {
        StateMachine::apply(self, cx.position(), &command)
    }

    fn query(&self, query: &Self::Query) -> Self::Reply {
        StateMachine::query(self, query)
    }

    fn snapshot(&self) -> Self::Snapshot {
        StateMachine::snapshot(self)
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        StateMachine::restore(self, snapshot)
    }

    fn durable_index(&self) -> Option<Index> {
        StateMachine::durable_index(self)
    }

    fn conflicts(command: &Bytes, query: &Self::Query) -> bool {
        <M as StateMachine>::conflicts(command, query)
    }
}

/// A command in an encoding of your own. It may share a large buffer, so copy the parts that you keep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Raw(pub Bytes);

/// The type of an application's commands.
pub trait Decode: Sized {
    /// Decodes a command.
    ///
    /// # Errors
    /// If the bytes hold no such command, which is then refused.
    fn decode(bytes: Bytes) -> Result<Self, String>;
}

impl Decode for Raw {
    fn decode(bytes: Bytes) -> Result<Self, String> {
        Ok(Self(bytes))
    }
}

impl<C: DeserializeOwned> Decode for C {
    fn decode(bytes: Bytes) -> Result<Self, String> {
        decode(&bytes)
    }
}

/// A value that can be proposed as a command of type `C`: the command itself, or any bytes for [`Raw`].
pub trait Encode<C> {
    /// Encodes the command.
    ///
    /// # Errors
    /// If postcard cannot encode it.
    fn encode_command(self) -> Result<Bytes, String>;
}

impl<B: AsRef<[u8]>> Encode<Raw> for B {
    fn encode_command(self) -> Result<Bytes, String> {
        Ok(Bytes::copy_from_slice(self.as_ref()))
    }
}

impl<C: Serialize> Encode<C> for C {
    fn encode_command(self) -> Result<Bytes, String> {
        encode(&self).map(Bytes::from)
    }
}
