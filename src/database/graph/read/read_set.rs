//! A transaction's read set, and the coordinator's side of its validation. Neither does I/O.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use kotoba_consensus::raft::GroupId;
use kotoba_txn::{ConflictKey, Predicate, Predicates, PropertySet, ReadKeys, Timestamp, WriteScope};

use crate::{
    model::block::Identity,
    read::{
        conflict,
        mvcc::{Filter, ReadOp, ReadResponse},
        validation::ConflictQuery,
    },
};

/// Predicates beyond which a read set is coarsened, if its memory limit has not done so before.
const PREDICATES_MAX: usize = 1 << 23;
/// Coarse predicates beyond which a read set stands for everything in the partitions that it has read.
const COARSE_PREDICATES_MAX: usize = 4096;
/// Predicates that a one-phase commit carries in its log entry, and that validation sends without a probe.
const SMALL_PREDICATES_MAX: usize = 1024;
/// Predicates beyond which a part of a larger read set enters the log in its coarse form.
const ENTRY_PREDICATES_MAX: usize = 256;
/// The most predicates that are broadcast to all partitions in one operation, which is sent once per node.
const COMMON_PREDICATES_MAX: usize = 32;
/// Predicates in one validation request.
const REQUEST_PREDICATES_MAX: usize = 16_384;
/// Requests in one round of validation. The round has one deadline.
const ROUND_REQUESTS_MAX: usize = 256;
/// The approximate number of predicates in one round.
const ROUND_PREDICATES_MAX: usize = 1 << 18;
/// The weight of a continuation page, in predicates: it examines thousands of change rows.
const PAGE_PREDICATES: usize = ROUND_PREDICATES_MAX / 4;

/// The predicates of all reads of a transaction, whether they found anything or not.
#[derive(Clone, Debug, Default)]
pub struct ReadSet {
    /// Predicates whose entities may lie in any partition.
    shared: Predicates,
    /// The partitions that were searched for those.
    searched: BTreeSet<GroupId>,
    local: BTreeMap<GroupId, Predicates>,
    /// The properties that the reads themselves depend on.
    properties: PropertySet,
    len: usize,
    has_edges: bool,
    is_coarse: bool,
}

impl ReadSet {
    /// The approximate memory of one predicate.
    pub const PREDICATE_BYTES: usize = 64;

    /// Adds a read that these partitions serve.
    pub fn add(&mut self, partitions: impl IntoIterator<Item = GroupId>, read_op: &ReadOp) {
        self.has_edges |= !matches!(read_op, ReadOp::Nodes(_) | ReadOp::NodesLike(_));
        match read_op {
            ReadOp::Nodes(_) | ReadOp::Out(_) => {
                for partition in partitions {
                    conflict::predicates(read_op, &mut |predicate| self.insert(Some(partition), predicate));
                }
                return;
            }
            ReadOp::NodesLike(filters) => {
                for (name, _) in filters.iter().flat_map(|filter| &filter.equal) {
                    self.properties.insert(conflict::property(name));
                }
            }
            ReadOp::Names { .. } => self.properties = PropertySet::All,
            _ => {}
        }
        self.searched.extend(partitions);
        conflict::predicates(read_op, &mut |predicate| self.insert(None, predicate));
    }

    /// Adds a search for the edges that pass a filter, whose label is their type.
    pub fn add_edge_seek(&mut self, partitions: impl IntoIterator<Item = GroupId>, filter: &Filter) {
        self.has_edges = true;
        self.searched.extend(partitions);
        filter.equal.iter().for_each(|(name, _)| self.properties.insert(conflict::property(name)));
        self.insert(None, conflict::passing(conflict::EDGE, filter));
    }

    /// Adds a node that was read by identity, in its partition.
    pub fn add_node(&mut self, partition: GroupId, node: &Identity) {
        self.insert(Some(partition), vec![conflict::NODE, conflict::identity(node)]);
    }

    /// Adds the edges of some types, or of all, from one node to another. `partition` is the source's.
    pub fn add_edges_between(
        &mut self,
        partition: GroupId,
        [source, target]: [&Identity; 2],
        types: &[Arc<str>],
    ) {
        self.has_edges = true;
        let ends = [conflict::source(source), conflict::target(target)];
        conflict::edge_predicates(types, &ends, &mut |predicate| self.insert(Some(partition), predicate));
    }

    /// Adds all reads of another set.
    pub fn extend(&mut self, other: &Self) {
        self.has_edges |= other.has_edges;
        self.searched.extend(&other.searched);
        self.properties.extend(&other.properties);
        let local = other.local.iter().map(|(partition, predicates)| (Some(*partition), predicates));
        for (partition, predicates) in local.chain([(None, &other.shared)]) {
            predicates.iter().for_each(|predicate| self.insert(partition, predicate.to_vec()));
        }
    }

    /// Adds what the results of a read depend on: an edge vanishes with its source.
    pub fn add_results(&mut self, partition: GroupId, page: &ReadResponse) {
        let mut last = None;
        for edge in page
            .found
            .iter()
            .filter_map(|found| found.edge.as_ref())
            .filter(|_| !mutant!(EdgeReadOmitsSource))
        {
            if last.replace(edge.source) != Some(edge.source) {
                self.insert(Some(partition), conflict::deletion_of(&edge.source));
            }
        }
    }

    fn insert(&mut self, partition: Option<GroupId>, mut predicate: Predicate) {
        if self.is_coarse {
            predicate.retain(|key| !key.is_narrow() && self.len < bound!(COARSE_PREDICATES_MAX, 2));
        }
        let predicates =
            partition.map_or(&mut self.shared, |partition| self.local.entry(partition).or_default());
        self.len += usize::from(predicates.insert(predicate));
        if self.len > bound!(PREDICATES_MAX, 6) {
            self.coarsen();
        }
    }

    /// Frees memory by widening all predicates to labels and types, now and from now on.
    pub fn coarsen(&mut self) {
        if std::mem::replace(&mut self.is_coarse, true) {
            return;
        }
        self.local.values_mut().chain([&mut self.shared]).for_each(|set| *set = set.coarsened());
        self.len = self.local.values().chain([&self.shared]).map(Predicates::len).sum();
    }

    /// The number of predicates.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether nothing was read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The partitions that were read, some of them twice.
    pub fn partitions(&self) -> impl Iterator<Item = GroupId> {
        self.searched.iter().chain(self.local.keys()).copied()
    }

    /// All predicates.
    pub fn predicates(&self) -> impl Iterator<Item = &[ConflictKey]> {
        self.local.values().chain([&self.shared]).flat_map(Predicates::iter)
    }

    /// Which kinds of entities the reads depend on.
    #[must_use]
    pub fn reach(&self) -> WriteScope {
        if self.has_edges { WriteScope::All } else { WriteScope::Nodes }
    }

    /// The keys for a one-phase commit, if there are few and no other partition was read. `properties` are those that the
    /// transaction has looked at in its results.
    #[must_use]
    pub fn within(&self, partition: GroupId, properties: &PropertySet) -> Option<ReadKeys> {
        let is_within =
            self.partitions().all(|read| read == partition || mutant!(OnePhaseIgnoresRemoteReads));
        (is_within && self.len <= bound!(SMALL_PREDICATES_MAX, 3)).then(|| self.keys(properties))
    }

    /// Adds the keys that cover the reads in one partition, coarsened if they are too many for a log entry.
    pub fn add_keys_of(&self, partition: GroupId, keys: &mut ReadKeys) {
        keys.properties = self.with(&keys.properties);
        for set in
            self.local.get(&partition).into_iter().chain(self.searched.get(&partition).map(|_| &self.shared))
        {
            let coarse = (set.len() > bound!(ENTRY_PREDICATES_MAX, 2)).then(|| set.coarsened());
            coarse
                .as_ref()
                .unwrap_or(set)
                .iter()
                .for_each(|predicate| _ = keys.predicates.insert(predicate.to_vec()));
        }
    }

    /// All predicates, whichever partitions they are for.
    #[must_use]
    pub fn keys(&self, properties: &PropertySet) -> ReadKeys {
        ReadKeys { predicates: self.predicates().collect(), properties: self.with(properties) }
    }

    /// Whether each partition may as well check all predicates: they are few, and none matches in a partition that it was not read from.
    #[must_use]
    pub fn can_broadcast(&self) -> bool {
        !self.is_coarse
            && self.len <= bound!(COMMON_PREDICATES_MAX)
            && (self.shared.is_empty()
                || self.local.keys().all(|partition| self.searched.contains(partition)))
    }

    /// Begins to validate the reads of a transaction that started at `since`.
    #[must_use]
    pub fn validation(&self, since: Timestamp, properties: &PropertySet) -> Validation<'_> {
        let mut validation = Validation {
            reads: self,
            since,
            properties: self.with(properties),
            queue: VecDeque::new(),
            shared: None,
        };
        if self.can_broadcast() {
            let query = validation.query(self.predicates().collect(), false);
            let others = self.local.keys().filter(|partition| !self.searched.contains(partition));
            validation.queue.extend(
                self.searched.iter().chain(others).map(|partition| query.at(*partition, Scope::Exact)),
            );
            return validation;
        }
        if self.len <= bound!(SMALL_PREDICATES_MAX, 3) {
            self.searched.iter().for_each(|partition| validation.check_shared(*partition));
            self.local.keys().for_each(|partition| validation.check_local(*partition));
            return validation;
        }
        let probe = validation.query(self.shared.coarsened(), true);
        validation
            .queue
            .extend(self.searched.iter().map(|partition| probe.at(*partition, Scope::SharedProbe)));
        for (partition, local) in &self.local {
            let probe = validation.query(local.coarsened(), true);
            validation.queue.push_back(probe.at(*partition, Scope::LocalProbe));
        }
        validation
    }

    fn with(&self, properties: &PropertySet) -> PropertySet {
        let mut all = if mutant!(SearchPropertiesNotRecorded) {
            PropertySet::default()
        } else {
            self.properties.clone()
        };
        all.extend(properties);
        all
    }
}

/// The requests that validate a read set at a later timestamp.
///
/// A large read set is first *probed* in its coarse form. Only partitions with a matching write then get the exact predicates.
#[derive(Debug)]
pub struct Validation<'a> {
    reads: &'a ReadSet,
    since: Timestamp,
    properties: PropertySet,
    queue: VecDeque<Check>,
    /// The shared predicates, split for requests.
    shared: Option<Vec<Query>>,
}

/// One request of a [`Validation`]. The caller serves it like any read, resolving any locks.
#[derive(Clone, Debug)]
pub struct Check {
    /// The partition to read.
    pub partition: GroupId,
    /// The read operation.
    pub read_op: Arc<ReadOp>,
    /// Where the previous page ended.
    pub after: Option<Vec<u8>>,
    scope: Scope,
    predicates: usize,
}

#[derive(Clone, Copy, Debug)]
enum Scope {
    Exact,
    SharedProbe,
    LocalProbe,
}

/// A read operation, and the number of its predicates.
#[derive(Clone, Debug)]
struct Query(Arc<ReadOp>, usize);

impl Query {
    fn at(&self, partition: GroupId, scope: Scope) -> Check {
        Check { partition, read_op: Arc::clone(&self.0), after: None, scope, predicates: self.1 }
    }
}

impl Validation<'_> {
    /// The requests to send together next. Once all are answered, an empty round means that the reads are valid.
    pub fn next_round(&mut self) -> Vec<Check> {
        let mut predicates = 0;
        let fits = |check: &&Check| {
            let weight = check.predicates + check.after.as_ref().map_or(0, |_| PAGE_PREDICATES);
            predicates += weight;
            predicates - weight < ROUND_PREDICATES_MAX
        };
        let count = self.queue.iter().take(bound!(ROUND_REQUESTS_MAX)).take_while(fits).count();
        self.queue.drain(..count).collect()
    }

    /// Leaves out all other partitions.
    pub fn restrict_to(&mut self, partitions: &[GroupId]) {
        self.queue.retain(|check| partitions.contains(&check.partition));
    }

    /// Leaves out a partition.
    #[must_use]
    pub fn without(mut self, partition: Option<GroupId>) -> Self {
        self.queue.retain(|check| Some(check.partition) != partition);
        self
    }

    /// Takes a response. Returns false if the transaction has a conflict.
    #[must_use]
    pub fn on_response(&mut self, check: Check, response: ReadResponse) -> bool {
        match check.scope {
            _ if response.found.is_empty() => {
                self.queue.extend(response.resume.map(|after| Check { after: Some(after), ..check }));
            }
            Scope::SharedProbe => self.check_shared(check.partition),
            Scope::LocalProbe => self.check_local(check.partition),
            Scope::Exact => return false,
        }
        true
    }

    fn check_shared(&mut self, partition: GroupId) {
        let queries = self.shared.take().unwrap_or_else(|| self.split(&self.reads.shared));
        self.queue.extend(queries.iter().map(|query| query.at(partition, Scope::Exact)));
        self.shared = Some(queries);
    }

    fn check_local(&mut self, partition: GroupId) {
        let queries = self.split(&self.reads.local[&partition]);
        self.queue.extend(queries.iter().map(|query| query.at(partition, Scope::Exact)));
    }

    fn split(&self, predicates: &Predicates) -> Vec<Query> {
        let all: Vec<_> = predicates.iter().collect();
        let chunks = all.chunks(bound!(REQUEST_PREDICATES_MAX));
        chunks.map(|chunk| self.query(chunk.iter().copied().collect(), false)).collect()
    }

    fn query(&self, predicates: Predicates, is_probe: bool) -> Query {
        let (count, properties) = (predicates.len(), self.properties.clone());
        let query = ConflictQuery { since: self.since, reads: ReadKeys { predicates, properties }, is_probe };
        Query(Arc::new(ReadOp::Conflicts(query)), count)
    }
}
