//! The simulator's [`StateMachine`] as a state machine of the host layer.

use bytes::Bytes;
use kotoba_db_cluster::{
    host::{self, SnapshotError, SnapshotReader, SnapshotWriter},
    raft::{GroupId, Index, Position},
};

use crate::machine::StateMachine;

/// The state of one replica.
#[derive(Clone, Debug)]
pub(crate) struct Adapter<M> {
    pub(crate) group: GroupId,
    /// `None` until a joining replica has restored a snapshot.
    pub(crate) state: Option<M>,
    /// The last command or snapshot that it was given.
    pub(crate) applied: Index,
    /// The index of the copy that survives a crash; `None` for a state in memory.
    pub(crate) durable: Option<Index>,
    /// Whether a restored state is durable at once.
    pub(crate) flushes_restores: bool,
    /// Length of the filler before the next snapshot, which makes small states span many chunks.
    pub(crate) padding: u64,
    /// The next snapshot cannot be written.
    pub(crate) fails: bool,
}

/// The filler is a run of the first byte, ended by the second.
const FILLER: [u8; 2] = [0xFE, 0xFF];

fn looks_padded(data: &[u8]) -> bool {
    data.first().is_some_and(|byte| FILLER.contains(byte))
}

impl<M: StateMachine> host::StateMachine for Adapter<M> {
    /// `None` only asks whether a read would be served.
    type Query = Option<M::Operation>;
    type Reply = Option<M::Answer>;
    type Snapshot = Self;

    fn apply(&mut self, position: Position, command: &Bytes) -> Self::Reply {
        let mut replies = Vec::new();
        self.apply_batch(&[(position, command.clone())], &mut replies).expect("it has no storage that fails");
        replies.pop().flatten()
    }

    fn apply_batch(
        &mut self,
        commands: &[(Position, Bytes)],
        replies: &mut Vec<Self::Reply>,
    ) -> Result<(), host::ApplyError> {
        // Client sessions would hide an entry that is applied twice.
        for (position, _) in commands {
            assert!(position.index > self.applied, "{position} is applied to the state at {}", self.applied);
            self.applied = position.index;
        }
        *replies = self.state.as_mut().expect("entries are applied to a state").apply_batch(commands);
        Ok(())
    }

    fn query(&self, query: &Self::Query) -> Self::Reply {
        Some(self.state.as_ref().expect("reads are served from a state").read(query.as_ref()?))
    }

    fn snapshot(&self) -> Self {
        self.clone()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let (position, mut data) = (snapshot.position(), Bytes::from(snapshot.rest()?));
        if looks_padded(&data) {
            let run = 64 * data.as_chunks().0.iter().take_while(|block| **block == [FILLER[0]; 64]).count();
            let end = run + data[run..].iter().take_while(|byte| **byte == FILLER[0]).count();
            data = Bytes::copy_from_slice(data[end..].strip_prefix(&FILLER[1..]).ok_or("damaged filler")?);
        }
        let state = match &self.state {
            Some(before) => before.replaced(self.group, position, &data),
            None => M::restore(self.group, position, &data),
        }?;
        state.audit()?;
        (self.state, self.applied) = (Some(state), position.index);
        if self.flushes_restores {
            self.durable = Some(position.index);
        }
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        self.durable
    }

    fn conflicts(command: &Bytes, query: &Self::Query) -> bool {
        query.as_ref().is_none_or(|read| M::touches(command, read))
    }
}

impl<M: StateMachine> host::Snapshot for Adapter<M> {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        if self.fails {
            return Err("an injected failure".into());
        }
        let data = self.state.expect("snapshots are taken of a state").snapshot(out.position());
        if self.padding > 0 || looks_padded(&data) {
            out.put(&vec![FILLER[0]; usize::try_from(self.padding.saturating_sub(1))?])?;
            out.put(&FILLER[1..])?;
        }
        Ok(out.put(&data)?)
    }
}
