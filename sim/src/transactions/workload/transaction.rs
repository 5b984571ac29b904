//! An open transaction: its snapshot, read set and write set.

use std::collections::BTreeMap;

use kotoba_base::InsertAll as _;
use kotoba_db_cluster::{
    graph::{
        Cid, Generation, conflict,
        guard::{CommitHeader, Deferred},
        mvcc::{Found, ReadOp, ReadRequest},
        transaction::{RowKey, Write},
    },
    raft::GroupId,
    txn::{AppendCounts, Attempt, PropertySet, Timestamp},
};
use kotoba_isolation::{
    commit::{CommitContext, CommitPlan},
    read_set::Reads,
};
use kotoba_query::Pool;

use super::client::Client;
use crate::transactions::{
    cluster::group_of,
    data::{Catalogue, Content, Name, version_block},
    history::{Kind, Mutation, OperationId, Read},
    node::{
        commit::Commit,
        reader::{self, Snapshot},
        timestamps,
    },
};

/// How a transaction ended for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Committed,
    RolledBack,
    Conflict,
    Unknown,
}

/// An entity as a transaction sees it.
#[derive(Clone)]
pub(super) struct State {
    version: Cid,
    pub(super) generation: Generation,
    /// `None` if it is deleted.
    pub(super) content: Option<Content>,
}

pub(super) struct Transaction<'c> {
    pub(super) client: &'c Client,
    pub(super) id: OperationId,
    pub(super) catalogue: Catalogue,
    pub(super) snapshot: Snapshot,
    append_counts: AppendCounts,
    reads: Reads,
    properties: PropertySet,
    /// The entities that reads have returned, or proved absent.
    pub(super) known: BTreeMap<Cid, Option<State>>,
    /// The new contents. `None` deletes.
    pub(super) writes: BTreeMap<Cid, Option<Content>>,
}

impl<'c> Transaction<'c> {
    pub(super) async fn begin(client: &'c Client, kind: Kind) -> Self {
        let sim = &client.sim;
        let (id, append_counts) = (client.begin(kind), sim.with(|world| world.append_counts));
        let snapshot = Snapshot::new(sim, &client.session, timestamps::allocate(sim).await, None);
        let catalogue = sim.with(|world| world.catalogue.clone());
        client.record(id, |operation| operation.snapshot = Some(snapshot.timestamp()));
        Self {
            client,
            id,
            catalogue,
            snapshot,
            append_counts,
            reads: Reads::new(&Pool::new(usize::MAX), usize::MAX),
            properties: PropertySet::All,
            known: BTreeMap::new(),
            writes: BTreeMap::new(),
        }
    }

    /// Declares that the client looks at no other properties of what it reads. Its updates keep the others, like `SET`.
    pub(super) fn only_looks_at(&mut self, names: Vec<Name>) {
        self.properties = PropertySet::Named(names.iter().map(|name| conflict::property(name)).insert_all());
        self.client.record(self.id, |operation| operation.properties = Some(names));
    }

    /// Reads up to `pages` pages of the snapshot. Returns the entities found.
    pub(super) async fn read(&mut self, partition: usize, read_op: &ReadOp, pages: usize) -> Vec<Cid> {
        let mut read = Read::new(partition, read_op.clone());
        let mut request = ReadRequest {
            limit: self.client.page_limit(),
            ..reader::request(read_op.clone(), self.snapshot.timestamp())
        };
        for _ in 0..pages {
            let page = self.snapshot.page(partition, &request).await;
            self.reads.add(vec![(reader::partition_read(partition, &request), &page)]);
            request.after.clone_from(&page.resume);
            read.push(page);
            if read.is_complete {
                break;
            }
        }
        let found = read.found.iter().map(|found| self.remember(found)).collect();
        self.client.record(self.id, |operation| operation.reads.push(read));
        found
    }

    /// Reads all pages from all partitions.
    pub(super) async fn read_all(&mut self, read_op: &ReadOp) -> Vec<Cid> {
        let mut found = Vec::new();
        for partition in self.client.partitions() {
            found.extend(self.read(partition, read_op, usize::MAX).await);
        }
        found
    }

    /// An entity's content, including this transaction's writes. `None` unless it lives.
    pub(super) async fn get(&mut self, entity: Cid) -> Option<Content> {
        if !self.known.contains_key(&entity) {
            let by_identity =
                if self.client.origin(entity).ends.is_some() { ReadOp::Edges } else { ReadOp::Nodes };
            self.read(self.client.partition_of(entity), &by_identity(vec![*entity.digest()]), 1).await;
            self.known.entry(entity).or_default();
        }
        self.writes.get(&entity).cloned().unwrap_or_else(|| self.before(entity).cloned())
    }

    /// The content that was read from the snapshot.
    pub(super) fn before(&self, entity: Cid) -> Option<&Content> {
        self.known.get(&entity)?.as_ref()?.content.as_ref()
    }

    /// The generation of a known entity's next version.
    pub(super) fn generation(&self, entity: Cid) -> Generation {
        match &self.known[&entity] {
            None => Generation::FIRST,
            Some(State { generation, content: None, .. }) => generation.next(),
            Some(State { generation, .. }) => *generation,
        }
    }

    /// Ends without writing. A query succeeds at its snapshot.
    pub(super) fn close(self) -> End {
        self.client.record(self.id, |operation| operation.kind = Kind::Query);
        self.client.reply(self.id, Some(self.snapshot.timestamp()));
        End::RolledBack
    }

    pub(super) async fn commit(self) -> End {
        let mut writes = BTreeMap::<_, Vec<_>>::new();
        for (&identity, content) in &self.writes {
            let (write, mutation) = self.encode(identity, content.as_ref());
            writes.entry(group_of(mutation.partition)).or_default().push(write);
            self.client.record(self.id, |operation| operation.mutations.push(mutation));
        }
        let terms = CommitHeader { version: self.catalogue.version, operations: Vec::new() };
        self.submit(writes, terms).await
    }

    /// Commits the versions that a partition computed for single writes, and records their outcomes.
    pub(super) async fn commit_deferred(self, partition: usize, batch: Vec<(OperationId, Deferred)>) -> End {
        let (mut writes, mut operations) = (Vec::new(), Vec::new());
        for (single, Deferred { operation, block }) in batch {
            self.client.record(self.id, |carrier| carrier.carries.push(single));
            writes.push(Write {
                place: RowKey::node(Cid::from_digest(operation.identity)),
                block,
                then: None,
            });
            operations.push(operation);
        }
        let terms = CommitHeader { version: self.catalogue.version, operations };
        self.submit([(group_of(partition), writes)].into(), terms).await
    }

    async fn submit(self, writes: BTreeMap<GroupId, Vec<Write>>, terms: CommitHeader) -> End {
        let Some(&primary) = writes.keys().nth(self.client.below(writes.len())) else { return self.close() };
        let Self { client, id, catalogue, snapshot, append_counts, reads, properties, .. } = self;
        client.record(id, |operation| operation.checked = catalogue.constraints);
        let (start, session) = (snapshot.timestamp(), client.session.clone());
        // A retried transaction keeps the age of its first attempt.
        let age = Timestamp(start.0.saturating_sub(client.one_of(&[0, 0, 0, 5])));
        let attempt = Attempt { age, coordinator: client.id.into(), number: id as u64 };
        let context = CommitContext {
            attempt,
            start,
            append_counts: Some(append_counts),
            header: terms,
            reads: reads.into(),
            properties,
        };
        let plan = CommitPlan::new(
            context,
            kotoba_isolation::reader::partition_of(primary).expect("it has writes"),
            writes,
        );
        let Some(decision) = Commit { id, session }.run(&client.sim, plan).await else { return End::Unknown };
        client.reply(id, decision);
        decision.map_or(End::Conflict, |_| End::Committed)
    }

    fn encode(&self, identity: Cid, content: Option<&Content>) -> (Write, Mutation) {
        let origin = self.client.origin(identity);
        let next = |previous| version_block(identity, self.generation(identity), previous, content).to_vec();
        let (block, then) = match &self.known[&identity] {
            Some(state) => (next(state.version), None),
            None => (origin.block().to_vec(), (content != Some(&origin.content)).then(|| next(identity))),
        };
        let place = match &origin.ends {
            Some(ends) => RowKey::edge(ends.source, &ends.label, identity),
            None => RowKey::node(identity),
        };
        let (version, partition) =
            (Cid::of(then.as_ref().unwrap_or(&block)), self.client.partition_of(identity));
        (
            Write { place, block, then },
            Mutation {
                partition,
                identity,
                origin,
                content: content.cloned(),
                version,
                is_first: self.known[&identity].is_none(),
            },
        )
    }

    fn remember(&mut self, found: &Found) -> Cid {
        let identity = Cid::from_digest(found.identity);
        self.known.entry(identity).or_insert_with(|| {
            Some(State {
                version: Cid::from_digest(found.version),
                generation: Generation(found.generation),
                content: (!found.deleted).then(|| Content::decode(&found.block)),
            })
        });
        identity
    }
}
