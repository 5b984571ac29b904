//! The application's state machine, compared at each command with the replica that applied it first.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use kotoba_db_cluster::service::{Bytes, Index, Position, SnapshotError, SnapshotReader, StateMachine};

use super::ServiceWorkload;

/// Each command begins with its id, which its retries share.
pub(super) type CommandId = u64;
/// A machine's own storage.
pub(super) type Store<M> = Rc<RefCell<(M, Index)>>;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Execution {
    pub(super) command: CommandId,
    pub(super) reply: String,
    /// The index of the command before it.
    previous: Index,
    digest: u64,
}

/// A group's history.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) executions: BTreeMap<Index, Execution>,
    pub(super) indexes: BTreeMap<CommandId, Index>,
    /// The highest index that a client was told.
    pub(super) acknowledged: Index,
}

impl Ledger {
    /// The index of the last command up to `index`.
    pub(super) fn last_command(&self, index: Index) -> Index {
        self.executions.range(..=index).next_back().map_or(Index::ZERO, |(at, _)| *at)
    }
}

pub(super) struct Audited<W: ServiceWorkload> {
    inner: W::Machine,
    last_command: Index,
    ledger: Rc<RefCell<Ledger>>,
    store: Option<Store<W::Machine>>,
}

impl<W: ServiceWorkload> Audited<W> {
    pub(super) fn open(ledger: Rc<RefCell<Ledger>>, store: Option<Store<W::Machine>>) -> Self {
        let (inner, durable) = store.as_ref().map(|store| store.borrow().clone()).unwrap_or_default();
        let last_command = ledger.borrow().last_command(durable);
        Self { inner, last_command, ledger, store }
    }

    fn flush(&self, index: Index) {
        self.store.iter().for_each(|store| *store.borrow_mut() = (self.inner.clone(), index));
    }
}

impl<W: ServiceWorkload> StateMachine for Audited<W> {
    /// `None` only asks how far the state is.
    type Query = Option<<W::Machine as StateMachine>::Query>;
    /// With the index of the state's last command.
    type Reply = (Index, Option<<W::Machine as StateMachine>::Reply>);
    type Snapshot = <W::Machine as StateMachine>::Snapshot;

    fn apply(&mut self, position: Position, bytes: &Bytes) -> Self::Reply {
        let (id, rest) = bytes.split_first_chunk().expect("only proposed commands are applied");
        let (command, index) = (CommandId::from_le_bytes(*id), position.index);
        // A probe is not for the application.
        let reply = rest.get(1..).map(|rest| self.inner.apply(position, &bytes.slice_ref(rest)));
        assert_eq!(W::invariant(&self.inner), Ok(()), "the invariant holds");
        let execution = Execution {
            command,
            reply: format!("{reply:?}"),
            previous: self.last_command,
            digest: W::digest(&self.inner),
        };
        let mut ledger = self.ledger.borrow_mut();
        assert_eq!(
            *ledger.indexes.entry(command).or_insert(index),
            index,
            "command {command} is applied once"
        );
        if ledger.last_command(Index(u64::MAX)) == self.last_command {
            ledger.executions.insert(index, execution);
        } else {
            assert_eq!(ledger.executions.get(&index), Some(&execution), "replicas agree at {index}");
        }
        self.last_command = index;
        if command.is_multiple_of(3) {
            self.flush(index);
        }
        (index, reply)
    }

    fn query(&self, query: &Self::Query) -> Self::Reply {
        (self.last_command, query.as_ref().map(|query| self.inner.query(query)))
    }

    fn snapshot(&self) -> Self::Snapshot {
        self.inner.snapshot()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let (index, ledger) = (snapshot.position().index, self.ledger.borrow());
        self.inner.restore(snapshot)?;
        self.last_command = ledger.last_command(index);
        let expected = ledger
            .executions
            .get(&self.last_command)
            .map_or_else(|| W::digest(&Default::default()), |last| last.digest);
        assert_eq!(W::digest(&self.inner), expected, "a snapshot is the state at its position");
        self.flush(index);
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        self.store.as_ref().map(|store| store.borrow().1)
    }
}
