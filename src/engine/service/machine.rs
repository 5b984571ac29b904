//! Request deduplication: wraps an application's state machine with the client session table.

use alloc::{format, sync::Arc, vec::Vec};

use bytes::Bytes;
use kotoba_host::{
    ApplyError, Index, Position, Snapshot, SnapshotError, SnapshotReader, SnapshotWriter, StateMachine,
    engine::guarded,
};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    ServiceError,
    serialized::encode,
    sessions::{RequestId, SessionTable, Stamp, TableSnapshot},
};

/// A reply must fit into a packet.
const REPLY_BYTES_MAX: usize = 32 << 20;

/// Any [`StateMachine`] whose queries can be retried, and whose replies can be sent and stored.
///
/// Replies are encoded with postcard, which cannot decode `serde_json::Value`, untagged enums, or flattened or skipped fields.
pub trait ServiceMachine: StateMachine<Query: Clone, Reply: Serialize + DeserializeOwned> {}

impl<M: StateMachine<Query: Clone, Reply: Serialize + DeserializeOwned>> ServiceMachine for M {}

/// A state machine with its client sessions, as the tasks of a [`Service`](crate::Service) carry it.
///
/// Sessions are durable only in snapshots, so a state machine with its own storage is checkpointed and restored like any other.
#[derive(Debug)]
pub struct Deduplicated<M> {
    pub(crate) inner: M,
    table: SessionTable,
    /// The durable index of `inner` when it was opened, up to which replay skips commands. Zero once a snapshot is restored.
    stored: Index,
}

/// The reply of a [`Deduplicated`] machine.
#[derive(Debug)]
pub struct Answer<R>(pub(crate) AnswerKind<R>);

#[derive(Debug)]
pub(crate) enum AnswerKind<R> {
    Query(Result<R, ServiceError>),
    /// The index of the first execution, and its encoded reply.
    Command(Index, Result<Arc<[u8]>, ServiceError>),
}

/// The snapshot of a [`Deduplicated`] machine.
#[derive(Debug)]
pub struct View<S>(TableSnapshot, Index, S);

impl<M: ServiceMachine> Deduplicated<M> {
    pub(crate) fn new(inner: M) -> Self {
        Self { stored: inner.durable_index().unwrap_or_default(), inner, table: SessionTable::default() }
    }
}

fn parse(entry: &Bytes) -> Option<(Stamp, RequestId<'_>, Bytes)> {
    let ((stamp, id), command) = postcard::take_from_bytes(entry).ok()?;
    Some((stamp, id, entry.slice_ref(command)))
}

fn encode_reply(reply: &impl Serialize) -> Result<Arc<[u8]>, ServiceError> {
    match encode(reply).map_err(ServiceError::BadReply)? {
        bytes if bytes.len() <= REPLY_BYTES_MAX => Ok(bytes.into()),
        bytes => Err(ServiceError::BadReply(format!(
            "it has {} bytes, and the limit is {REPLY_BYTES_MAX}",
            bytes.len()
        ))),
    }
}

impl<M: ServiceMachine> StateMachine for Deduplicated<M> {
    type Query = M::Query;
    type Reply = Answer<M::Reply>;
    type Snapshot = View<M::Snapshot>;

    fn apply(&mut self, position: Position, entry: &Bytes) -> Self::Reply {
        let mut answers = Vec::new();
        self.apply_batch(&[(position, entry.clone())], &mut answers)
            .expect("only apply_batch can report an error");
        answers.remove(0)
    }

    /// Deduplication does not depend on replies, so the result is the same however the log is split into batches.
    fn apply_batch(
        &mut self,
        entries: &[(Position, Bytes)],
        answers: &mut Vec<Self::Reply>,
    ) -> Result<(), ApplyError> {
        let (mut ids, mut commands, mut known) = (Vec::new(), Vec::new(), Vec::with_capacity(entries.len()));
        for (position, entry) in entries {
            let (stamp, id, command) =
                parse(entry).ok_or_else(|| format!("entry {} has an unknown format", position.index.0))?;
            known.push(match self.table.admit(*position, stamp, id, &command) {
                Ok(Some(first)) => (first.index, first.reply),
                Ok(None) => {
                    if position.index > self.stored {
                        ids.push(id);
                        commands.push((*position, command));
                    }
                    (position.index, Err(ServiceError::Expired))
                }
                Err(error) => (position.index, Err(error)),
            });
        }
        let mut replies = Vec::with_capacity(commands.len());
        self.inner.apply_batch(&commands, &mut replies)?;
        if replies.len() != commands.len() {
            return Err("apply_batch must push one reply for each command".into());
        }
        let replies: Vec<_> = replies.iter().map(encode_reply).collect();
        for ((id, (position, _)), reply) in ids.into_iter().zip(&commands).zip(&replies) {
            self.table.set_reply(id, position.index, reply);
        }
        answers.extend(known.into_iter().map(|(index, earlier)| {
            let executed = commands.binary_search_by_key(&index, |(position, _)| position.index);
            Answer(AnswerKind::Command(index, executed.map_or(earlier, |at| replies[at].clone())))
        }));
        Ok(())
    }

    /// A query changes nothing, so its panic fails only that read.
    fn query(&self, query: &M::Query) -> Self::Reply {
        Answer(AnswerKind::Query(guarded(|| Ok(self.inner.query(query))).map_err(ServiceError::Refused)))
    }

    fn snapshot(&self) -> Self::Snapshot {
        View(self.table.snapshot(), self.stored, self.inner.snapshot())
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        (self.table, self.stored) = (SessionTable::read(snapshot)?, Index::ZERO);
        self.inner.restore(snapshot)
    }

    fn conflicts(entry: &Bytes, query: &M::Query) -> bool {
        parse(entry).is_none_or(|(.., command)| M::conflicts(&command, query))
    }
}

impl<S: Snapshot> Snapshot for View<S> {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        let Self(table, stored, inner) = self;
        if stored > out.position().index {
            return Err("the log is not replayed up to the machine's own storage yet".into());
        }
        table.write(out)?;
        inner.write(out)
    }
}
