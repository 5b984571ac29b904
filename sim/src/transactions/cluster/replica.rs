//! One replica of a partition: the production state machine on a watched store.

use std::io::Cursor;

use kotoba_db_cluster::{
    FeatureLevel,
    graph::{
        self, Effect, GraphMachine,
        cache::{CachedTable, CachingStore},
        mvcc::{Quota, ReadOp, ReadRequest, ReadResponse, Until, read_snapshot},
        single::Report,
        snapshot,
        transaction::{Answer, ReadScope, transaction_leftovers},
    },
    raft::{GroupId, Index, Position, Term},
    txn::{Record, Timestamp},
};
use kotoba_store::graph_store::{GraphStore as _, MemoryView, StoreError, TablesStep};

use super::{
    Disk,
    store::{Store, around_next_commit, intact},
};
use crate::check::Verdict;

/// What the proposer of an entry is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    None,
    Transaction(Answer),
    Single(graph::Outcome, Report),
}

pub(crate) struct Replica {
    pub(crate) group: GroupId,
    pub(crate) machine: GraphMachine,
    pub(crate) store: CachingStore<Store>,
    /// The store under the watch, which survives a restart.
    durable: Store,
    /// Declared last, so that the store is closed before its files are removed.
    disk: Option<Disk>,
}

impl Replica {
    pub(crate) fn new(group: GroupId, level: FeatureLevel, mut disk: Option<Disk>) -> Self {
        let (durable, start) =
            (disk.as_mut().map(Disk::open).unwrap_or_default(), Position::new(Index::ZERO, Term(0)));
        let store = CachingStore::new(durable.clone());
        let machine = intact(GraphMachine::create_at_level(&store, group, start, level));
        intact(durable.persist());
        Self { group, machine, store, durable, disk }
    }

    /// A replica that a copy will fill.
    pub(crate) fn target(group: GroupId, first_index: Index) -> Self {
        let durable = Store::default();
        let store = CachingStore::new(durable.clone());
        intact(graph::copy::create_target(&store, group, Position::new(first_index, Term(0))));
        Self { group, machine: intact(GraphMachine::open(&store, group)), store, durable, disk: None }
    }

    pub(crate) fn with_rows(group: GroupId, rows: MemoryView) -> Self {
        let durable = Store::Memory(rows.into());
        let store = CachingStore::new(durable.clone());
        Self { group, machine: intact(GraphMachine::open(&store, group)), store, durable, disk: None }
    }

    pub(crate) fn memory_view(&self) -> MemoryView {
        let Store::Memory(store) = &self.durable else { panic!("the replica has no disk") };
        store.view()
    }

    pub(crate) fn applied(&self) -> usize {
        self.machine.applied().index.0 as usize
    }

    pub(crate) fn apply(&mut self, batch: &[(Index, Term, &[u8])]) -> Vec<Response> {
        let effects = intact(self.machine.apply_batch(&self.store, batch));
        let mut answers = self.machine.take_transaction_results().into_iter().peekable();
        let mut reports = self.machine.take_reports();
        let response = |(index, effect)| match effect {
            Effect::Operation(outcome) => {
                Response::Single(outcome, reports.next().expect("each operation has a report"))
            }
            Effect::Nothing | Effect::Verify(_) => answers
                .next_if(|(at, _)| *at == index)
                .map_or(Response::None, |(_, answer)| Response::Transaction(answer)),
        };
        effects.into_iter().map(response).collect()
    }

    pub(crate) fn step_store(&mut self, step: TablesStep) {
        let applied = self.applied();
        if let (Some(disk), Store::Tables(tables)) = (&mut self.disk, &self.durable) {
            disk.step(tables, step, applied);
        }
    }

    /// Loses all state in memory. Returns the index that the store had reported as durable.
    pub(super) fn crash(&mut self) -> usize {
        if let Some(disk) = &mut self.disk {
            (self.store, self.durable) = (CachingStore::new(Store::default()), Store::default());
            self.durable = disk.open();
        }
        self.store = CachingStore::new(self.durable.clone());
        self.machine = intact(GraphMachine::open(&self.store, self.group));
        self.disk.as_ref().map_or(0, |disk| disk.durable)
    }

    pub(super) fn fill_caches(&self) {
        // Half of the replicas go on with a row cache.
        for table in CachedTable::ALL.into_iter().filter(|_| self.applied() % 2 == 1) {
            intact(self.store.cache(self.group, table, usize::MAX));
        }
    }

    /// The closed timestamp that follows from the stored rows alone.
    pub(super) fn closed_after_restart(&self) -> Timestamp {
        intact(CachingStore::new(self.durable.clone()).closed(self.group, Timestamp(u64::MAX)))
    }

    /// Replaces the state with a snapshot of another replica.
    pub(super) fn install(&mut self, source: &Self) {
        let chunks: Vec<_> =
            intact(snapshot::export(source.durable.clone(), self.group)).map(intact).collect();
        intact(snapshot::import(&self.store, self.group, &mut Cursor::new(chunks.concat())));
        intact(self.durable.persist());
        self.machine = intact(GraphMachine::open(&self.store, self.group));
    }

    /// Serves one page, as a node does.
    pub(crate) fn read(&self, request: &ReadRequest, quota: Quota<'_>) -> Result<ReadResponse, StoreError> {
        serve(&self.store, self.group, request, quota)
    }

    /// Checks a page against a read of the same range without hints or limits, which is what validation relies on.
    pub(crate) fn verify(&self, request: &ReadRequest, page: &ReadResponse) -> Verdict {
        let until =
            request.until.clone().unwrap_or_else(|| page.resume.clone().map_or(Until::End, Until::Place));
        let plain = intact(read_snapshot(
            &self.durable,
            self.group,
            &ReadRequest { until: Some(until), ..request.clone() },
        ));
        ensure!(
            plain.met == page.met && plain.digest() == page.digest(),
            Invariant,
            "two reads of one range in {} differ: {request:?} returned {page:?}, and {plain:?} without hints",
            self.group
        );
        Ok(())
    }

    /// Reads as another thread would while the next batch is being committed. The watch must not change any result.
    pub(crate) fn race_next_batch(&self, request: ReadRequest) {
        let (store, group, request) =
            (self.store.clone(), self.group, ReadRequest { until: Some(Until::End), ..request });
        around_next_commit(move || {
            // Any edge with a name may stand for it.
            let result = |page: Result<ReadResponse, StoreError>| {
                let mut page = unless_expired(page)?;
                page.found.retain(|_| !matches!(request.read_op, ReadOp::Names { .. }));
                Some(page)
            };
            let (page, left) = (
                result(read_snapshot(&store, group, &request)),
                intact(transaction_leftovers(&store, group)),
            );
            assert_eq!(
                result(serve(&store, group, &request, Quota::UNLIMITED)),
                page,
                "a read during a commit"
            );
            let is_committed = |attempt| {
                left.0.iter().any(|(of, record)| *of == attempt && matches!(record, Record::Committed { .. }))
            };
            let holders =
                left.1.iter().filter(|holder| holder.primary != group || is_committed(holder.attempt));
            assert!(
                intact(store.holders(group, ReadScope::Everything)).iter().eq(holders),
                "the locks during a commit"
            );
            assert_eq!(intact(store.left(group)), left, "the records during a commit");
        });
    }
}

fn serve(
    store: &CachingStore<Store>,
    group: GroupId,
    request: &ReadRequest,
    quota: Quota<'_>,
) -> Result<ReadResponse, StoreError> {
    if store.finds_nothing(group, &request.read_op, request.timestamp) {
        return Ok(ReadResponse::default());
    }
    store.read_snapshot(group, &request.borrowed(), quota)
}

fn unless_expired(page: Result<ReadResponse, StoreError>) -> Option<ReadResponse> {
    (!matches!(page, Err(StoreError::Expired { .. }))).then(|| intact(page))
}
