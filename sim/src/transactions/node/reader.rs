//! Snapshot reads, and the read set that a commit validates.

use std::collections::BTreeMap;

use kotoba_db_cluster::{
    graph::{
        Cid,
        mvcc::{Quota, ReadOp, ReadRequest, ReadResponse, Until},
        read_set::ReadSet,
        transaction::{RowKey, Seen},
    },
    raft::Index,
    storage::graph_store::StoreError,
    txn::{
        Attempt, LeaderWindow, LocalReads, LockAction, LockResolver, PropertySet, Reader, Timestamp,
        WriteScope,
    },
};

use super::{admission, locks, replication::replica_at, session::Session};
use crate::{
    choice::Topic,
    situations::Situation,
    transactions::{
        cluster::{group_of, intact, partition_of},
        executor::Sim,
        faults,
        history::Read,
        world::World,
    },
};

/// A request for the first page, without a limit.
pub(crate) fn request(question: ReadOp, timestamp: Timestamp) -> ReadRequest {
    ReadRequest {
        timestamp,
        admitted: Index::ZERO,
        question,
        after: None,
        until: None,
        limit: u32::MAX,
        ignored: Vec::new(),
    }
}

/// Reads all partitions at one timestamp.
pub(crate) struct Snapshot {
    sim: Sim,
    session: Session,
    window: LeaderWindow,
    /// The transaction that validates its read set here.
    validator: Option<Attempt>,
    admitted: BTreeMap<usize, usize>,
}

impl Snapshot {
    pub(crate) fn new(
        sim: &Sim,
        session: &Session,
        window: LeaderWindow,
        validator: Option<Attempt>,
    ) -> Self {
        Self { sim: sim.clone(), session: session.clone(), window, validator, admitted: BTreeMap::new() }
    }

    pub(crate) fn timestamp(&self) -> Timestamp {
        self.window.through
    }

    /// Admits the reader to a partition, and asks whether it may have changed since an earlier snapshot.
    pub(crate) async fn has_changed(&mut self, partition: usize, since: Timestamp) -> bool {
        let index = admission::admit(&self.sim, partition, self.window).await;
        self.admitted.insert(partition, index);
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
    pub(crate) async fn read_to_end(&mut self, partition: usize, question: ReadOp) -> Read {
        let mut read = Read::new(partition, question.clone());
        let mut request = ReadRequest { limit: self.page_limit(), ..request(question, self.timestamp()) };
        while !read.is_complete {
            let page = self.page(partition, &request).await.expect("only validation gives up");
            request.after.clone_from(&page.resume);
            read.push(page);
        }
        read
    }

    /// Reads one page, resolving the locks in its way. `None`: a validator met an older transaction, or the horizon. Any other
    /// reader that meets the horizon tells its session, and never returns.
    pub(crate) async fn page(&mut self, partition: usize, request: &ReadRequest) -> Option<ReadResponse> {
        let (sim, session, timestamp) = (&self.sim, &self.session, self.timestamp());
        faults::delay(sim).await;
        let mut index = match self.admitted.get(&partition) {
            Some(index) => *index,
            None => admission::admit(sim, partition, self.window).await,
        };
        let mut request =
            ReadRequest { timestamp, ignored: Vec::from_iter(self.validator), ..request.clone() };
        let mut resolutions = BTreeMap::new();
        loop {
            request.admitted = Index(index as u64);
            let Some(mut page) = sim.with(|world| self.serve(world, partition, &request)) else {
                if self.validator.is_none() {
                    session.has_expired_read.set(true);
                    std::future::pending::<()>().await;
                }
                return None;
            };
            // The changes seem to have been scanned before the intent was resolved.
            if mutant!(M337) && !resolutions.is_empty() && matches!(request.question, ReadOp::Conflicts(_)) {
                page.found.clear();
            }
            if page.met.is_empty() {
                self.admitted.insert(partition, index);
                return Some(page);
            }
            sim.with(|world| world.situations.count(Situation::LockedRowRead));
            for holder in page.met {
                let record = locks::record(sim, holder).await;
                let (resolver, since) =
                    resolutions.entry(holder.attempt).or_insert((LockResolver::default(), sim.now()));
                if resolver.is_renewed(record.as_ref()) {
                    *since = sim.now();
                }
                let query = Reader::Query {
                    is_impatient: sim.with(|world| world.has_expired(holder.attempt, *since)),
                };
                match resolver.judge(
                    holder,
                    record.as_ref(),
                    self.validator.map_or(query, Reader::Committing),
                ) {
                    LockAction::Committed(at) if at < timestamp => {
                        locks::resolve(sim, session, partition, holder.attempt, Some(at)).await;
                    }
                    LockAction::Ignore | LockAction::Committed(_) => request.ignored.push(holder.attempt),
                    LockAction::LookAgain => {
                        index = index.max(admission::admit_confirmed(sim, partition, timestamp).await);
                    }
                    LockAction::Wait => sim.sleep(30).await,
                    LockAction::Remove => locks::abort(sim, session, partition, holder).await,
                    LockAction::GiveUp => return None,
                }
            }
        }
    }

    fn serve(&self, world: &mut World, partition: usize, request: &ReadRequest) -> Option<ReadResponse> {
        let full = Quota::UNLIMITED.page_bytes;
        let page_bytes = world.choices.one_of(Topic::ReadMode, 3, &[full, full, 500, 100]);
        let is_verified = !world.choices.chance(Topic::ReadMode, 4, 600);
        let horizon = world.retention.horizon();
        let replica = replica_at(world, partition, request.admitted.0 as usize);
        let page = replica
            .read(request, Quota { page_bytes, wants_blocks: self.validator.is_none(), ..Quota::UNLIMITED });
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
}

/// What a transaction has read.
pub(crate) struct Reads {
    keys: ReadSet,
    pub(crate) properties: PropertySet,
    /// Present below the feature level of change rows.
    repeated: Option<RepeatedReads>,
}

impl Reads {
    pub(crate) fn new(world: &World) -> Self {
        let repeated = (!world.has_change_rows).then(RepeatedReads::default);
        Self { keys: ReadSet::default(), properties: PropertySet::All, repeated }
    }

    pub(crate) fn insert(&mut self, partition: usize, request: &ReadRequest, page: &ReadResponse) {
        self.keys.add([group_of(partition)], &request.question);
        self.keys.add_results(group_of(partition), page);
        if let Some(repeated) = &mut self.repeated {
            repeated.insert(partition, request, page);
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = usize> {
        self.keys.partitions().map(partition_of)
    }

    /// The reads for a one-phase commit.
    pub(super) fn within(&self, partition: usize) -> Option<LocalReads<Seen>> {
        match &self.repeated {
            Some(repeated) => repeated.within(partition).map(LocalReads::Versions),
            None => self.keys.within(group_of(partition), &self.properties).map(LocalReads::Keys),
        }
    }

    pub(super) fn reach(&self) -> WriteScope {
        self.keys.reach()
    }

    /// Whether the reads at `start` hold in a later snapshot.
    pub(super) async fn validate(&self, start: Timestamp, mut snapshot: Snapshot) -> bool {
        if let Some(repeated) = &self.repeated {
            return repeated.validate(snapshot).await;
        }
        let mut validation = self.keys.validation(start, &self.properties);
        loop {
            let checks = validation.next_round();
            if checks.is_empty() {
                return true;
            }
            for check in checks {
                let request =
                    ReadRequest { after: check.after.clone(), ..request((*check.question).clone(), start) };
                let response = snapshot.page(partition_of(check.partition), &request).await;
                if !response.is_some_and(|response| validation.on_response(check, response)) {
                    return false;
                }
            }
        }
    }
}

/// The pages that a commit reads again.
#[derive(Default)]
struct RepeatedReads {
    /// Each page's partition, range and digest.
    pages: Vec<(usize, ReadRequest, [u8; 16])>,
    /// The nodes that were read by identity.
    nodes: Vec<Seen>,
}

impl RepeatedReads {
    fn insert(&mut self, partition: usize, request: &ReadRequest, page: &ReadResponse) {
        if let ReadOp::Nodes(nodes) = &request.question {
            self.nodes.extend(nodes.iter().map(|node| Seen {
                place: RowKey::node(Cid::from_digest(*node)),
                version: page.found.iter().find(|found| found.identity == *node).map(|found| found.version),
            }));
        }
        let until = Some(page.resume.clone().map_or(Until::End, Until::Place));
        self.pages.push((partition, ReadRequest { until, ..request.clone() }, page.digest()));
    }

    fn partitions(&self) -> impl Iterator<Item = usize> {
        self.pages.iter().map(|(partition, ..)| *partition)
    }

    /// The reads for a one-phase commit, if all are of nodes by identity in this partition.
    fn within(&self, partition: usize) -> Option<Vec<Seen>> {
        let by_identity = self.questions().all(|question| matches!(question, ReadOp::Nodes(_)));
        (by_identity && self.partitions().all(|read| read == partition)).then(|| self.nodes.clone())
    }

    /// Whether every page is unchanged in a later snapshot.
    async fn validate(&self, mut snapshot: Snapshot) -> bool {
        for (partition, request, digest) in &self.pages {
            if snapshot.page(*partition, request).await.is_none_or(|page| page.digest() != *digest) {
                return false;
            }
        }
        true
    }

    fn questions(&self) -> impl Iterator<Item = &ReadOp> {
        self.pages.iter().map(|(_, request, _)| &request.question)
    }
}
