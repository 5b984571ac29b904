//! A state machine that counts its commands, and compares them with those of every other replica.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    rc::Rc,
};

use bytes::Bytes;
use kotoba_db_cluster::host::{Index, Position, SnapshotError, SnapshotReader, StateMachine};

/// A command begins with the tag of its request.
pub(super) type Tag = u64;

/// A group's commands, as the first replica applied each.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) commands: Vec<(Index, Tag)>,
    /// The size of each.
    pub(super) bytes: Vec<u64>,
    pub(super) tags: BTreeSet<Tag>,
    /// The highest count that a client was told.
    pub(super) acknowledged: usize,
}

/// A state machine's own storage: its durable count, and that state's index.
pub(super) type Store = Rc<Cell<(usize, Index)>>;

pub(super) struct Journal {
    pub(super) count: usize,
    ledger: Rc<RefCell<Ledger>>,
    store: Option<Store>,
}

impl Journal {
    /// Its store lags by up to this many commands.
    const FLUSH_EVERY: usize = 3;
    /// Enough for several chunks.
    const SNAPSHOT_COPIES: usize = 40;

    pub(super) fn open(ledger: &Rc<RefCell<Ledger>>, store: Option<&Store>) -> Self {
        Self {
            count: store.map_or(0, |store| store.get().0),
            ledger: Rc::clone(ledger),
            store: store.cloned(),
        }
    }

    fn flush(&self, index: Index) {
        self.store.iter().for_each(|store| store.set((self.count, index)));
    }
}

impl StateMachine for Journal {
    type Query = ();
    type Reply = usize;
    type Snapshot = Vec<u8>;

    fn apply(&mut self, position: Position, command: &Bytes) -> usize {
        let tag = Tag::from_le_bytes(*command.first_chunk().expect("only proposed commands are applied"));
        let mut ledger = self.ledger.borrow_mut();
        if self.count == ledger.commands.len() {
            assert!(ledger.tags.insert(tag), "request {tag} is applied twice");
            ledger.commands.push((position.index, tag));
            ledger.bytes.push(command.len() as u64);
        }
        assert_eq!(ledger.commands[self.count], (position.index, tag), "replicas apply the same commands");
        self.count += 1;
        if self.count.is_multiple_of(Self::FLUSH_EVERY) {
            self.flush(position.index);
        }
        self.count
    }

    fn query(&self, (): &()) -> usize {
        self.count
    }

    fn snapshot(&self) -> Vec<u8> {
        (self.count as u64).to_le_bytes().repeat(Self::SNAPSHOT_COPIES)
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let index = snapshot.position().index;
        self.count = self.ledger.borrow().commands.partition_point(|(applied, _)| *applied <= index);
        assert_eq!(snapshot.rest()?, self.snapshot(), "a snapshot is the state at its position");
        self.flush(index);
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        self.store.as_ref().map(|store| store.get().1)
    }
}
