//! Applies single operations to the rows of a partition.
//!
//! Identity rules (`docs/internals/graph-format.md`): the CID of the first block identifies an entity permanently. An update or a deletion
//! appends a version. Creating the same content again returns the live entity unchanged, or revives a deleted one in its next generation.

use bytes::Bytes;
use kotoba_base::{level::FeatureLevel, limits::ENTITY_BYTES_MAX};
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Rows as _;

use crate::{
    Change, Cid, Generation, Kind, Properties,
    apply::Applying,
    model::{
        block::{Block, EdgeBlock, Marks, VersionBlock},
        command::{ExecuteRef, OperationRef},
        operation::{Changes, GraphOperation},
        outcome::{GraphError, Outcome, Receipt, encode_outcome},
    },
    state::{
        guard::{self, Deferred, DeferredEdge},
        rows::{self, Creation},
        session::{Admission, Sessions},
        single::{Extras, IfUnchanged, Report},
        stored::{Next, Stored},
    },
};

/// The result of an accepted operation.
struct Done {
    cid: Cid,
    version: Cid,
    change: Change,
    /// The block, if a constraint defers the write to a transaction.
    guarded: Option<(Bytes, Option<DeferredEdge>)>,
}

impl Done {
    fn new(cid: Cid, version: Cid, change: Change) -> Self {
        Self { cid, version, change, guarded: None }
    }

    /// The result of creating an entity that is already live.
    fn found(entity: &Stored, first: &[u8]) -> Refusable<Self> {
        let is_same = entity.head.version.is_none() || content(first)? == content(&entity.block)?;
        let change = if is_same { Change::Unchanged } else { Change::ChangedSince };
        Ok(Ok(Self::new(entity.identity, entity.version(), change)))
    }
}

/// The kind of entity that an operation expects.
#[derive(Clone, Copy)]
enum Expected {
    Node,
    /// An edge whose target was read in this generation.
    Edge {
        target_generation: Generation,
    },
}

impl Expected {
    fn kind(self) -> Kind {
        match self {
            Self::Node => Kind::Node,
            Self::Edge { .. } => Kind::Edge,
        }
    }
}

type Refusable<T> = Result<Result<T, GraphError>, StoreError>;

/// Like `?` for the inner result of a [`Refusable`].
macro_rules! try_refusable {
    ($refusable:expr) => {
        match $refusable? {
            Ok(value) => value,
            Err(refusal) => return Ok(Err(refusal)),
        }
    };
}

impl Applying<'_> {
    /// Executes an operation, unless its session has an outcome for it.
    pub(crate) fn operate(
        &mut self,
        sessions: &mut Sessions,
        execute: ExecuteRef<'_>,
        extras: &Extras,
    ) -> Result<(Outcome, Report), StoreError> {
        let (index, fingerprint) = (self.index, extras.fingerprint(execute.fingerprint()));
        let ExecuteRef { client_id, request_id, acked_below, mut operation, .. } = execute;
        if !extras.marks.is_empty() {
            let marked = operation.into_owned();
            if extras.check(&marked).is_err() {
                return Ok((Err(GraphError::Malformed), Report::default()));
            }
            operation = OperationRef::Other(marked);
        }
        let request = sessions.request(client_id, request_id, acked_below, fingerprint);
        match sessions.admit(&mut self.overlay, &request, index, self.level)? {
            Admission::Answer(Ok(outcome)) => {
                return Report::decode(&outcome).ok_or(StoreError::Damaged("an outcome"));
            }
            Admission::Answer(Err(refusal)) => return Ok((Err(refusal), Report::default())),
            Admission::New => {}
        }
        if extras.after > self.clock && !mutant!(WriteIgnoresClientTimestamp) {
            self.set_clock(extras.after)?;
        }
        self.prepare_single_write(false)?;
        let done = match operation {
            OperationRef::Node(block) => self.create_node(block),
            OperationRef::Other(operation) => self.operation(operation, extras),
        };
        let mut report = Report { number: self.clock, ..Report::default() };
        let outcome = match done? {
            Ok(Done { cid, version, change, guarded: None }) => {
                report.change = Some(change);
                Ok(Receipt { cid, version, index })
            }
            Ok(_) if extras.breaks_constraint => Err(GraphError::Constraint),
            Ok(Done { cid, version, change, guarded: Some((block, edge)) }) => {
                let (client_id, request_id) = (client_id.to_owned(), request_id.0);
                let (identity, version) = (*cid.digest(), *version.digest());
                let operation =
                    guard::Operation { client_id, request_id, fingerprint, identity, version, change };
                let deferred = Deferred { operation, block: block.into() };
                report.deferred = deferred.encode(edge.as_ref());
                return Ok((Err(GraphError::Guarded { cid }), report));
            }
            Err(locked @ GraphError::Locked { .. }) => return Ok((Err(locked), report)),
            Err(refusal) => Err(refusal),
        };
        let encode = |out: &mut Vec<u8>| match self.level >= FeatureLevel::CATALOGUE {
            true => report.encode(&outcome, out),
            false => encode_outcome(&outcome, out),
        };
        sessions.remember(&mut self.overlay, &request, index, encode);
        Ok((outcome, report))
    }

    /// Refuses a row that a transaction has locked.
    fn check_unlocked(&mut self, row: &[u8], cid: Cid) -> Refusable<()> {
        let is_locked = self.holder_of(row)?.is_some() && !mutant!(SingleWriteIgnoresLock);
        Ok(if is_locked { Err(GraphError::Locked { cid }) } else { Ok(()) })
    }

    /// Like `check_unlocked`, but builds the node's key only if any row is locked.
    fn check_node_unlocked(&mut self, node: Cid) -> Refusable<()> {
        if *self.locked > 0 {
            self.check_unlocked(&rows::node_key(self.group, node), node)
        } else {
            Ok(Ok(()))
        }
    }

    fn operation(&mut self, operation: GraphOperation, extras: &Extras) -> Refusable<Done> {
        match operation {
            GraphOperation::CreateNode { block } => self.create_node(&extras.mark(&block)),
            GraphOperation::UpdateNode { cid, changes } => self.update(cid, Expected::Node, changes, extras),
            GraphOperation::UpdateEdge { cid, changes, target_generation } => {
                self.update(cid, Expected::Edge { target_generation }, changes, extras)
            }
            GraphOperation::DeleteNode { cid } => self.delete(cid, Expected::Node),
            GraphOperation::DeleteEdge { cid, target_generation } => {
                self.delete(cid, Expected::Edge { target_generation })
            }
            GraphOperation::CreateEdge { source, target, label, properties, target_generation } => {
                let edge = EdgeBlock {
                    label,
                    source,
                    target,
                    source_generation: Generation::FIRST,
                    target_generation,
                    properties,
                };
                self.create_edge(edge, &extras.marks)
            }
        }
    }

    fn create_node(&mut self, block: &[u8]) -> Refusable<Done> {
        let cid = Cid::of(block);
        try_refusable!(self.check_node_unlocked(cid));
        let created = Done::new(cid, cid, Change::Created);
        match self.node(cid)? {
            None if self.defined.guard.requires_check(None, None, block)? => {
                Ok(Ok(Done { guarded: Some((Bytes::copy_from_slice(block), None)), ..created }))
            }
            None => {
                let (when, id) = (self.when(self.clock), self.assign_id());
                Stored::write_node(
                    self.group,
                    cid,
                    block,
                    Creation { when, id },
                    &mut self.overlay,
                    &mut self.digest,
                );
                self.log_change(cid, Kind::Node, when, None);
                self.live_nodes.add(cid);
                Ok(Ok(created))
            }
            Some(node) if !node.head.deleted => Done::found(&node, block),
            Some(mut node) => {
                if node.restore_key(self.group, block, &mut self.overlay) {
                    self.on_key_restored()?;
                }
                self.append(node, Some(content(block)?))
            }
        }
    }

    /// Checks what this partition knows of a new edge's endpoints. Returns the generation of its source.
    pub(crate) fn check_endpoints(&mut self, edge: &EdgeBlock) -> Refusable<Generation> {
        let generation = try_refusable!(self.check_source(edge));
        Ok(self.check_target(edge)?.map(|()| generation))
    }

    pub(crate) fn check_source(&mut self, edge: &EdgeBlock) -> Refusable<Generation> {
        try_refusable!(self.check_node_unlocked(edge.source));
        self.source_generation(edge.source)
    }

    pub(crate) fn check_target(&mut self, edge: &EdgeBlock) -> Refusable<()> {
        if edge.target_generation == Generation::NONE {
            return Ok(Err(GraphError::EndpointMissing { cid: edge.target }));
        }
        if self.horizon.is_fenced(self.author.known) {
            return Ok(Err(GraphError::Locked { cid: edge.target }));
        }
        // A one-phase commit may have deleted the target at a timestamp that the client already knew when it checked.
        if self.activation.is_some()
            && !mutant!(EdgeToDeletedTargetAccepted)
            && let Some(row) = self.overlay.peek(&rows::cid_key(self.group, rows::ENDED, edge.target))?
            && rows::parse_ended_row(&row)? != edge.target_generation
        {
            return Ok(Err(GraphError::EndpointDeleted { cid: edge.target }));
        }
        Ok(Ok(()))
    }

    fn create_edge(&mut self, mut edge: EdgeBlock, marks: &Marks) -> Refusable<Done> {
        edge.source_generation = try_refusable!(self.check_endpoints(&edge));
        let block = edge.encode_with(marks).map_err(|_| StoreError::Damaged("an operation"))?;
        let cid = Cid::of(&block);
        let key = rows::out_key(self.group, edge.source, &edge.label, cid);
        try_refusable!(self.check_unlocked(&key, cid));
        match Stored::edge_at(cid, key, |key| self.overlay.peek(key))? {
            None if self.defined.guard.requires_check(Some(&edge.label), None, &block)? => {
                let place = DeferredEdge {
                    label: edge.label,
                    source: *edge.source.digest(),
                    target: *edge.target.digest(),
                };
                Ok(Ok(Done { guarded: Some((block, Some(place))), ..Done::new(cid, cid, Change::Created) }))
            }
            None => {
                let (when, id) = (self.when(self.clock), self.assign_id());
                Stored::begin_edge(
                    self.group,
                    (cid, block),
                    &edge,
                    Creation { when, id },
                    self.activation,
                    &mut self.overlay,
                    &mut self.digest,
                );
                self.log_change(cid, Kind::Edge, when, None);
                Ok(Ok(Done::new(cid, cid, Change::Created)))
            }
            Some(stored) if !stored.head.deleted => Done::found(&stored, &block),
            Some(stored) => self.append(stored, Some(content(&block)?)),
        }
    }

    fn update(&mut self, cid: Cid, expected: Expected, changes: Changes, extras: &Extras) -> Refusable<Done> {
        let entity = try_refusable!(self.live_entity(cid, expected));
        let (mut properties, mut marks) = content(&entity.block)?;
        marks.types.retain(|name, _| !changes.set.contains_key(name) && !changes.unset.contains(name));
        let types = extras.marks.types.iter().filter(|(name, _)| changes.set.contains_key(*name));
        marks.types.extend(types.map(|(name, kind)| (name.clone(), kind.clone())));
        marks.labels.extend(extras.marks.labels.iter().cloned());
        changes.apply_to(&mut properties);
        let next = (properties, marks);
        let is_skipped = match extras.if_unchanged {
            IfUnchanged::Write => false,
            IfUnchanged::Skip if self.level < FeatureLevel::UNCHANGED_UPDATES => {
                next == content(&entity.block)?
            }
            IfUnchanged::Skip | IfUnchanged::SkipBySetting => {
                // `0.0` equals `-0.0`, so only the encodings show that the update changes nothing.
                let encode = |properties| crate::NodeBlock { key: None, properties }.encode().ok();
                let current = content(&entity.block)?;
                next == current && encode(next.0.clone()) == encode(current.0)
            }
        };
        if is_skipped {
            return Ok(Ok(Done::new(cid, entity.version(), Change::Unchanged)));
        }
        self.append(entity, Some(next))
    }

    /// A node's edges need no change: they refer to the generation that ends here.
    fn delete(&mut self, cid: Cid, expected: Expected) -> Refusable<Done> {
        let entity = try_refusable!(self.live_entity(cid, expected));
        self.append(entity, None)
    }

    fn node(&mut self, identity: Cid) -> Result<Option<Stored>, StoreError> {
        Stored::node(self.group, identity, |key| self.overlay.peek(key))
    }

    /// The current generation of an edge's source.
    fn source_generation(&mut self, node: Cid) -> Refusable<Generation> {
        if self.live_nodes.holds(node) {
            return Ok(Ok(Generation::FIRST));
        }
        let Some(Stored { head, .. }) = self.node(node)? else {
            return Ok(Err(GraphError::EndpointMissing { cid: node }));
        };
        if head.deleted {
            return Ok(Err(GraphError::EndpointDeleted { cid: node }));
        }
        if head.generation == Generation::FIRST {
            self.live_nodes.add(node);
        }
        Ok(Ok(head.generation))
    }

    fn edge(&mut self, identity: Cid) -> Result<Option<Stored>, StoreError> {
        Stored::edge(self.group, identity, |key| self.overlay.get(key))
    }

    /// Reads a live, unlocked entity.
    fn live_entity(&mut self, cid: Cid, expected: Expected) -> Refusable<Stored> {
        let (found, other) = match expected {
            Expected::Node => (self.node(cid)?, Kind::Edge),
            Expected::Edge { .. } => (self.edge(cid)?, Kind::Node),
        };
        let Some(entity) = found else {
            // A creation that is still locked may be acknowledged already. Edges are looked up before a change, which resolves the lock.
            if self.level >= FeatureLevel::NEW_NODES {
                try_refusable!(self.check_node_unlocked(cid));
            }
            let is_other = match other {
                Kind::Node => self.node(cid)?.is_some(),
                Kind::Edge => self.edge(cid)?.is_some(),
            };
            return Ok(Err(if is_other {
                GraphError::WrongKind { cid, expected: expected.kind() }
            } else {
                GraphError::NotFound { cid }
            }));
        };
        try_refusable!(self.check_unlocked(&entity.key, cid));
        if entity.head.deleted {
            return Ok(Err(GraphError::Deleted { cid }));
        }
        if let Expected::Edge { target_generation } = expected {
            let ends = entity.head.target.ok_or(StoreError::Damaged("an edge"))?;
            let (source, ..) = rows::parse_edge_key(&entity.key)?;
            let source = self.node(source)?.ok_or(StoreError::Damaged("an edge's source"))?.head;
            // An edge is live only while its endpoints are in the generations that it refers to.
            if source.living() != Some(ends.source_generation) || target_generation != ends.target_generation
            {
                return Ok(Err(GraphError::Deleted { cid }));
            }
        }
        Ok(Ok(entity))
    }

    /// Appends a version to an entity, or a tombstone if there is no content.
    fn append(&mut self, mut entity: Stored, content: Option<(Properties, Marks)>) -> Refusable<Done> {
        let (identity, previous, deleted) = (entity.identity, entity.version(), content.is_none());
        let (change, generation) = match (entity.head.deleted, deleted) {
            (true, _) => (Change::Created, entity.head.generation.next()),
            (false, true) => (Change::Deleted, entity.head.generation),
            (false, false) => (Change::Changed, entity.head.generation),
        };
        let (properties, marks) = content.unwrap_or_default();
        let block = VersionBlock { identity, previous, generation, deleted, properties };
        let block = block.encode_with(&marks).map_err(|_| StoreError::Damaged("an entity's properties"))?;
        if block.len() > ENTITY_BYTES_MAX {
            return Ok(Err(GraphError::TooLarge { cid: identity }));
        }
        let version = Cid::of(&block);
        let done = Done::new(identity, version, change);
        let edge = match entity.head.target {
            Some(far) => Some((rows::parse_edge_key(&entity.key)?, far.node)),
            None => None,
        };
        if (edge.is_some() || !marks.labels.is_empty())
            && self.defined.guard.requires_check(
                edge.map(|((_, label, _), _)| label),
                Some(&entity.block),
                &block,
            )?
        {
            let place = edge.map(|((source, label, _), target)| DeferredEdge {
                label: label.to_owned(),
                source: *source.digest(),
                target: *target.digest(),
            });
            return Ok(Ok(Done { guarded: Some((block, place)), ..done }));
        }
        // A node's deletion also hides its edges.
        self.prepare_single_write(entity.head.timestamp == Some(self.clock) || deleted && edge.is_none())?;
        let next =
            Next { version, generation, deleted, when: self.when(self.clock), activation: self.activation };
        self.log_change(identity, entity.head.kind(), next.when, Some(entity.head.index));
        if deleted && !mutant!(DeletedNodeCachedAsLive) {
            self.live_nodes.remove(identity);
        }
        entity.append(self.group, next, block, &mut self.overlay, &mut self.digest)?;
        Ok(Ok(done))
    }
}

/// The properties and marks that a later version may inherit.
fn content(block: &[u8]) -> Result<(Properties, Marks), StoreError> {
    let (block, marks) = Block::decode_with_marks(block).map_err(|_| StoreError::Damaged("a block"))?;
    Ok((block.into_properties(), Marks { edge_key: None, ..marks }))
}
