//! Serves the production reader's requests from the simulated replicas.

use std::time::Duration;

use kotoba_db_cluster::{
    graph::mvcc::{Quota, ReadOp, ReadRequest, ReadResponse},
    placement::PartitionId,
    raft::{GroupMap, Index},
    storage::graph_store::StoreError,
    txn::{Attempt, Decision, Holder, LeaderWindow, Record, Timestamp},
};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_isolation::{
    read_set::validation::ValidationReader,
    reader::{AdmittedRead, Answer, Blocks, PartitionRead, ReadOptions, Replicas, Transport, View, read},
    recovery,
};

use super::{admission, locks, replication::replica_at, session::Session, supervisor::Unlimited};
use crate::{
    choice::Topic,
    situations::Situation,
    transactions::{
        cluster::{group_of, intact},
        executor::Sim,
        faults,
        history::Read,
        world::World,
    },
};

/// A request for the first page, without a limit.
pub(crate) fn request(read_op: ReadOp, timestamp: Timestamp) -> ReadRequest {
    ReadRequest {
        timestamp,
        admitted: Index::ZERO,
        read_op,
        after: None,
        until: None,
        limit: u32::MAX,
        ignored: Vec::new(),
    }
}

pub(crate) fn partition_read(partition: usize, request: &ReadRequest) -> PartitionRead {
    let ReadRequest { read_op, after, until, limit, .. } = request.clone();
    PartitionRead { after, until, limit, ..PartitionRead::new(PartitionId(partition as u32), read_op) }
}

/// Reads all partitions at one timestamp.
pub(crate) struct Snapshot {
    sim: Sim,
    session: Session,
    window: LeaderWindow,
    /// The transaction that validates its read set here.
    validator: Option<Attempt>,
    pub(crate) admitted: GroupMap<Index>,
}

impl Snapshot {
    pub(crate) fn new(
        sim: &Sim,
        session: &Session,
        window: LeaderWindow,
        validator: Option<Attempt>,
    ) -> Self {
        Self { sim: sim.clone(), session: session.clone(), window, validator, admitted: GroupMap::default() }
    }

    pub(crate) fn timestamp(&self) -> Timestamp {
        self.window.through
    }

    /// Admits the reader to a partition, and asks whether it may have changed since an earlier snapshot.
    pub(crate) async fn has_changed(&mut self, partition: usize, since: Timestamp) -> bool {
        let index = admission::admit(&self.sim, partition, self.window).await;
        self.admitted.insert(group_of(partition), Index(index as u64));
        let is_unchanged = self.sim.with(|world| {
            intact(replica_at(world, partition, index).store.is_unchanged(group_of(partition), since))
        });
        faults::delay(&self.sim).await;
        !is_unchanged
    }

    pub(super) fn page_limit(&self) -> u32 {
        self.sim.with(|world| world.choices.one_of(Topic::ReadMode, 5, &[u32::MAX, u32::MAX, 1, 2, 3]))
    }

    /// Reads all pages of one partition.
    pub(crate) async fn read_to_end(&mut self, partition: usize, read_op: ReadOp) -> Read {
        let mut read = Read::new(partition, read_op.clone());
        let mut request = ReadRequest { limit: self.page_limit(), ..request(read_op, self.timestamp()) };
        while !read.is_complete {
            let page = self.page(partition, &request).await;
            request.after.clone_from(&page.resume);
            read.push(page);
        }
        read
    }

    /// Reads one page. A reader that meets the horizon tells its session, and never returns.
    pub(crate) async fn page(&mut self, partition: usize, request: &ReadRequest) -> ReadResponse {
        let Ok(mut pages) = self.read_all(&[partition_read(partition, request)], Blocks::Wanted).await else {
            self.session.has_expired_read.set(true);
            return std::future::pending().await;
        };
        pages.remove(0)
    }

    /// An error: a validator met an older transaction, or any reader the horizon.
    pub(crate) async fn read_all(
        &mut self,
        requests: &[PartitionRead],
        blocks: Blocks,
    ) -> Result<Vec<ReadResponse>, ClusterError> {
        let transport =
            Network { sim: &self.sim, session: &self.session, window: self.window, began: self.sim.now() };
        let view = View {
            supervisor: &Unlimited::default(),
            timestamp: self.window.through,
            committing: self.validator,
            admitted: &mut self.admitted,
        };
        read(&transport, requests, view, blocks).await
    }
}

impl ValidationReader for Snapshot {
    async fn read(&mut self, requests: &[PartitionRead]) -> Result<Vec<ReadResponse>, ClusterError> {
        self.read_all(requests, Blocks::Unread).await
    }
}

/// The reader's transport to the partitions. Its durations count a step as a second.
struct Network<'a> {
    sim: &'a Sim,
    session: &'a Session,
    window: LeaderWindow,
    began: u64,
}

impl Network<'_> {
    async fn serve_one(
        &self,
        AdmittedRead { ask, admitted, ignored }: AdmittedRead,
        options: ReadOptions,
    ) -> Answer {
        let (sim, partition, timestamp) = (self.sim, ask.partition.0 as usize, options.timestamp);
        faults::delay(sim).await;
        let admitted = match (admitted, options.window) {
            (Index::ZERO, Some(window)) => Index(admission::admit(sim, partition, window).await as u64),
            (Index::ZERO, None) => Index(admission::admit_confirmed(sim, partition, timestamp).await as u64),
            _ => admitted,
        };
        let PartitionRead { read_op, after, until, limit, .. } = ask;
        let request =
            ReadRequest { timestamp, admitted, read_op: (*read_op).clone(), after, until, limit, ignored };
        let page = sim.with(|world| read_replica(world, partition, &request, options.wants_blocks));
        let mut page =
            page.ok_or_else(|| ClusterError::new(ErrorCode::Expired, "the snapshot is below the horizon"))?;
        // The changes seem to have been scanned before the intent was resolved.
        if mutant!(ValidationUsesTwoViews)
            && options.replicas == Replicas::Leader
            && matches!(request.read_op, ReadOp::Conflicts(_))
        {
            page.found.clear();
        }
        if !page.met.is_empty() {
            sim.with(|world| world.situations.count(Situation::LockedRowRead));
            if options.replicas == Replicas::Any {
                faults::isolate_reader(sim, partition, page.met[0].attempt).await;
            }
        }
        Ok((admitted, page))
    }
}

impl Transport for Network<'_> {
    fn elapsed(&self) -> Duration {
        Duration::from_secs(self.sim.now() - self.began)
    }

    /// A request waits for a leader, and has no transient failure.
    fn timeout(&self) -> Duration {
        Duration::ZERO
    }

    fn window(&self) -> Option<LeaderWindow> {
        Some(self.window)
    }

    fn has_expired(&self, holder: Attempt, waited: Duration) -> bool {
        self.sim.with(|world| world.has_expired(holder, world.time - waited.as_secs()))
    }

    async fn serve(&self, reads: Vec<AdmittedRead>, options: ReadOptions, _failures: u32) -> Vec<Answer> {
        let mut answers = Vec::new();
        for read in reads {
            answers.push(self.serve_one(read, options).await);
        }
        answers
    }

    async fn record(&self, holder: Holder) -> Result<Option<Record>, ClusterError> {
        Ok(locks::record(self.sim, holder).await)
    }

    async fn finish(
        &self,
        partition: PartitionId,
        holder: Attempt,
        decision: Decision,
    ) -> Result<(), ClusterError> {
        locks::resolve(self.sim, self.session, partition.0 as usize, holder, decision).await;
        Ok(())
    }

    async fn abort(&self, partition: PartitionId, holder: Holder) -> Result<(), ClusterError> {
        recovery::abort(&locks::Proposer { sim: self.sim, session: self.session }, partition, holder).await
    }

    async fn pause(&self) {
        self.sim.sleep(30).await;
    }
}

fn read_replica(
    world: &mut World,
    partition: usize,
    request: &ReadRequest,
    wants_blocks: bool,
) -> Option<ReadResponse> {
    let full = Quota::UNLIMITED.page_bytes;
    let page_bytes = world.choices.one_of(Topic::ReadMode, 3, &[full, full, 500, 100]);
    let is_verified = !world.choices.chance(Topic::ReadMode, 4, 600);
    let horizon = world.retention.horizon();
    let replica = replica_at(world, partition, request.admitted.0 as usize);
    let page = replica.read(request, Quota { page_bytes, wants_blocks, ..Quota::UNLIMITED });
    let page = match page {
        Err(StoreError::Expired { wanted, .. }) if wanted < horizon.0 => return None,
        page => intact(page),
    };
    if is_verified {
        let verdict = replica.verify(request, &page);
        world.require(verdict);
        world.partitions[partition].last_read = Some(request.clone());
    }
    world.trace.event(world.nanos(), partition as u32, &(page.digest(), &page.met));
    Some(page)
}
