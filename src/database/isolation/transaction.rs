//! A transaction's statements and savepoints, and the rules by which its snapshot may move.

use std::sync::Arc;

use kotoba_base::level::FeatureLevel;
use kotoba_error::ClusterError;
use kotoba_placement::PartitionId;
use kotoba_query::{Benefit, Failure, Projection, Statement};
use kotoba_txn::{Attempt, PropertySet, Timestamp};

use crate::{
    Environment, Locality, ProjectionWait, ReadSnapshot, Supervisor,
    access::{
        cache::ReadCache,
        numeric_ids::{OwnIdIndex, RecentIds},
    },
    memory::{Purpose, Reservation},
    projection::{ProjectionPin, ProjectionSnapshot},
    read_set::{ReadSavepoint, Reads, validation::Validator},
    reader::View,
    write_set::WriteSet,
};

/// What is fixed when a transaction begins.
#[derive(Clone, Copy, Debug)]
pub struct TransactionOptions {
    pub attempt: Attempt,
    pub level: FeatureLevel,
    /// The memory of its write set. Its read set and its fork of the projection may each take as much.
    pub bytes_max: usize,
    /// The largest projection that a statement keeps while it commits batches, which may replace every page of that.
    pub batch_input_bytes_max: usize,
    /// Its client gets the numeric id of each entity.
    pub sends_ids: bool,
}

/// Whether a transaction writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    /// The transaction never writes, so its reads are not recorded.
    ReadOnly,
    /// None of its statements so far can write.
    Reading,
    Writing,
}

/// An open transaction. Dropping it rolls it back.
#[derive(Debug)]
pub struct Transaction {
    pub(crate) environment: Arc<dyn Environment>,
    pub(crate) supervisor: Arc<dyn Supervisor>,
    pub(crate) options: TransactionOptions,
    snapshot: ReadSnapshot,
    pub(crate) reads: Reads,
    pub(crate) write_set: WriteSet,
    pub(crate) cache: ReadCache,
    pub(crate) recent_ids: RecentIds,
    pub(crate) id_indexes: [OwnIdIndex; 2],
    /// How often the size of its pages was halved because one did not fit in memory.
    pub(crate) page_shift: u32,
    access: Access,
    /// The server can repeat it, and its client sees nothing before the commit.
    is_autocommit: bool,
    /// It repeats the statements of an explicit transaction, each of which must fail where it would have.
    pub(crate) replays_statements: bool,
    statements: u32,
    /// A statement has observed the start timestamp itself, which no validation can vouch for at another one.
    has_observed_timestamp: bool,
}

impl Transaction {
    pub fn new(
        environment: Arc<dyn Environment>,
        supervisor: Arc<dyn Supervisor>,
        snapshot: ReadSnapshot,
        options: TransactionOptions,
    ) -> Self {
        Self {
            reads: Reads::new(supervisor.pool(), bound!(options.bytes_max, 3 << 10)),
            write_set: WriteSet::new(supervisor.pool().clone(), options.bytes_max),
            environment,
            supervisor,
            options,
            snapshot,
            cache: ReadCache::default(),
            recent_ids: RecentIds::default(),
            id_indexes: Default::default(),
            page_shift: 0,
            access: Access::Reading,
            is_autocommit: false,
            replays_statements: false,
            statements: 0,
            has_observed_timestamp: false,
        }
    }

    pub fn attempt(&self) -> Attempt {
        self.options.attempt
    }

    pub fn snapshot(&self) -> &ReadSnapshot {
        &self.snapshot
    }

    /// The start timestamp.
    pub fn timestamp(&self) -> Timestamp {
        self.snapshot.timestamp()
    }

    /// The start timestamp is about to reach the client, so the snapshot stays.
    pub fn observe_timestamp(&mut self) {
        self.has_observed_timestamp = true;
    }

    /// The snapshot, for reads that the caller records or that cannot conflict.
    pub fn view(&mut self) -> View<'_> {
        self.snapshot.view(&*self.supervisor)
    }

    pub fn write_set(&self) -> &WriteSet {
        &self.write_set
    }

    pub fn write_set_mut(&mut self) -> &mut WriteSet {
        &mut self.write_set
    }

    pub fn page_memory(&self) -> Reservation {
        self.reserve(Purpose::Page)
    }

    pub(crate) fn reserve(&self, purpose: Purpose) -> Reservation {
        Reservation::of(Arc::clone(&self.supervisor), purpose)
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.environment.partition_count()).map(PartitionId)
    }

    /// Marks the transaction as read-only.
    pub fn only_reads(&mut self) {
        self.access = Access::ReadOnly;
    }

    pub fn is_read_only(&self) -> bool {
        self.access == Access::ReadOnly
    }

    pub fn expect_writes(&mut self) {
        if self.access == Access::Reading {
            self.access = Access::Writing;
        }
    }

    pub fn may_write(&self) -> bool {
        self.access == Access::Writing || !self.write_set.is_empty()
    }

    pub fn set_autocommit(&mut self, is_autocommit: bool) {
        self.is_autocommit = is_autocommit;
    }

    pub fn is_autocommit(&self) -> bool {
        self.is_autocommit
    }

    /// Whether a statement's errors count apart from the commit's.
    pub fn has_separate_statements(&self) -> bool {
        !self.is_autocommit || self.replays_statements
    }

    /// How many statements have begun.
    pub fn statements(&self) -> u32 {
        self.statements
    }

    /// Like [`Self::attach_projection`], for the next statement.
    pub async fn begin_statement(&mut self, statement: &Statement) -> Result<Option<bool>, Failure> {
        self.statements += 1;
        self.attach_projection(statement).await
    }

    /// Gets the projection with the transaction's writes, if that is worth the wait. Returns whether the statement has it, if it wants it.
    pub async fn attach_projection(&mut self, statement: &Statement) -> Result<Option<bool>, Failure> {
        let benefit = statement.benefit();
        if benefit < Benefit::Small || !self.can_use_projection() {
            return Ok(None);
        }
        let wait = if self.snapshot.locality() == Locality::Closed {
            ProjectionWait::Closed
        } else {
            ProjectionWait::Statement
        };
        let projection = match self.snapshot.projection() {
            None => {
                let is_cheap = benefit == Benefit::Large
                    && statement
                        .only_scanned_label()
                        .is_some_and(|label| self.environment.prefers_store_scan(label));
                let wait = wait(if is_cheap { Benefit::Small } else { benefit });
                self.environment.await_projection(self.timestamp(), wait).await
            }
            own => own,
        };
        let bytes_max =
            if statement.commits_in_batches() { self.options.batch_input_bytes_max } else { usize::MAX };
        if let Some(projection) = projection.filter(|projection| projection.bytes <= bytes_max) {
            // An explicit transaction keeps the snapshot of its beginning wherever the store is quick enough.
            self.offer_projection(&projection, self.is_autocommit || benefit == Benefit::Large);
        }
        if let Some(pin) = self.snapshot.pin().filter(|_| !self.write_set.is_empty()) {
            pin.update_fork(&mut self.write_set, &*self.supervisor, self.options.bytes_max)?;
        }
        Ok(Some(self.current_projection().is_some()))
    }

    /// The statement holds no projection any more.
    pub fn end_statement(&self) {
        self.snapshot.pin().inspect(|pin| pin.release(self.may_write()));
    }

    /// Where the projection's builder can leave the snapshot, should it pass the start timestamp before a statement asks.
    pub fn expect_projection(&mut self) -> Option<&Arc<ProjectionPin>> {
        (self.can_use_projection() && self.snapshot.projection().is_none())
            .then(|| self.snapshot.ensure_pin(&*self.supervisor))
    }

    /// Takes a projection if it equals the snapshot. With `may_move`, a transaction that has observed nothing takes a later one.
    pub fn offer_projection(&mut self, projection: &Arc<ProjectionSnapshot>, may_move: bool) {
        // An earlier statement can have observed what leaves no trace here, such as a search without hits.
        let has_observed = (self.statements > 1 || self.has_observed_timestamp)
            && !mutant!(SnapshotMovesAfterStatement)
            || !self.reads.is_empty()
            || self.snapshot.may_have_been_read();
        if projection.from > self.timestamp()
            && may_move
            && (!has_observed || mutant!(SnapshotMovesAfterRead))
        {
            self.move_to(self.snapshot.later(projection.through));
        }
        self.snapshot.adopt(projection, &*self.supervisor);
    }

    pub(crate) fn can_use_projection(&self) -> bool {
        !self.snapshot.is_historical()
    }

    /// The projection that equals what the transaction sees.
    pub(crate) fn current_projection(&self) -> Option<Arc<Projection>> {
        self.snapshot.pin()?.acquire(&self.write_set)
    }

    /// The transaction's projection or else the node's latest, for what does not depend on time.
    pub fn any_projection(&self) -> Option<Arc<Projection>> {
        let snapshot = self.snapshot.projection().or_else(|| self.environment.latest_projection())?;
        Some(Arc::clone(&snapshot.projection))
    }

    /// Lets [`Self::undo_statement`] return here. `None`: the transaction could not move afterwards, or has read too much.
    pub fn savepoint(&mut self) -> Option<ReadSavepoint> {
        let reads =
            (!self.is_read_only() && !self.has_observed_timestamp).then(|| self.reads.savepoint())??;
        self.write_set.set_savepoint();
        Some(reads)
    }

    /// Forgets a statement of which the client has seen nothing. The write set keeps a savepoint.
    pub fn undo_statement(&mut self, reads: ReadSavepoint) {
        if !mutant!(StatementRestartKeepsWrites) {
            self.write_set.roll_back_to_savepoint();
        }
        self.write_set.set_savepoint();
        self.reads.roll_back_to(reads);
        (self.cache, self.has_observed_timestamp) = Default::default();
    }

    /// Moves to a fresh snapshot. Returns false, and stays, if the read set has changed since the start timestamp.
    pub async fn refresh(&mut self, snapshot: ReadSnapshot) -> Result<bool, ClusterError> {
        self.widen_unique_reads(snapshot.constraints().map(|constraints| constraints.version));
        // All properties count: earlier writes are whole versions, which will follow those of the new snapshot.
        self.record_nodes(Vec::from_iter(self.write_set.nodes.keys().copied()));
        let properties = &if mutant!(RefreshSkipsUnreadProperties) {
            self.supervisor.properties().get()
        } else {
            PropertySet::All
        };
        let mut reader = Validator::new(&*self.environment, &*self.supervisor, snapshot.timestamp(), None);
        if !mutant!(RefreshSkipsValidation)
            && !self.reads.validate(self.timestamp(), properties, None, &mut reader, || ()).await?
        {
            return Ok(false);
        }
        self.move_to(snapshot);
        Ok(true)
    }

    fn move_to(&mut self, snapshot: ReadSnapshot) {
        self.environment.on_moved(self.attempt(), snapshot.timestamp());
        (self.snapshot, self.cache) = (snapshot, ReadCache::default());
        self.write_set.forget_bases();
    }
}
