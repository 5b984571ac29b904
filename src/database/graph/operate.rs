//! What single operations do to the rows of a partition.
//!
//! Identity rules (`docs/internals/graph-format.md`): the CID of the first block names an entity for ever; an update
//! appends a version; deletion is a version too; creating the same content again returns the living entity
//! unchanged, or gives a deleted one its next life.

use bytes::Bytes;
use kotoba_base::{level::FeatureLevel, limits::ENTITY_BYTES_MAX};
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Rows as _;

use crate::{
    Change, Cid, Generation, Kind, Properties,
    block::{Block, EdgeBlock, Marks, VersionBlock},
    command::{ExecuteRef, OperationRef},
    guard::{self, Deferred, DeferredEdge},
    machine::Applying,
    operation::{Changes, GraphOperation},
    outcome::{GraphError, Outcome, Receipt, encode_outcome},
    rows::{self, Creation},
    session::{Admission, Sessions},
    single::{Extras, Report},
    stored::{Next, Stored},
};

/// What an operation came to that was not refused.
struct Done {
    cid: Cid,
    version: Cid,
    change: Change,
    /// The block, where it was not written: a transaction has to do that.
    guarded: Option<(Bytes, Option<DeferredEdge>)>,
}

impl Done {
    fn new(cid: Cid, version: Cid, change: Change) -> Self {
        Self { cid, version, change, guarded: None }
    }

    /// The entity of a first block lives already.
    fn found(entity: &Stored, first: &[u8]) -> Refusable<Self> {
        let is_same = entity.head.version.is_none() || content(first)? == content(&entity.block)?;
        let change = if is_same { Change::Unchanged } else { Change::ChangedSince };
        Ok(Ok(Self::new(entity.identity, entity.version(), change)))
    }
}

/// What an operation takes an entity for.
#[derive(Clone, Copy)]
enum Expected {
    Node,
    /// An edge whose target was in this life when it was read.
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
macro_rules! permit {
    ($refusable:expr) => {
        match $refusable? {
            Ok(value) => value,
            Err(refusal) => return Ok(Err(refusal)),
        }
    };
}

impl Applying<'_> {
    /// Carries out an operation, unless its session knows it.
    pub(super) fn operate(
        &mut self,
        sessions: &mut Sessions,
        asked: ExecuteRef<'_>,
        extras: &Extras,
    ) -> Result<(Outcome, Report), StoreError> {
        let (index, print) = (self.index, extras.fingerprint(asked.fingerprint()));
        let ExecuteRef { client_id, request_id, acked_below, mut operation, .. } = asked;
        if !extras.marks.is_empty() {
            let marked = operation.into_owned();
            if extras.check(&marked).is_err() {
                return Ok((Err(GraphError::Malformed), Report::default()));
            }
            operation = OperationRef::Other(marked);
        }
        let request = sessions.request(client_id, request_id, acked_below, print);
        match sessions.admit(&mut self.overlay, &request, index)? {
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
                let operation = guard::Operation { client_id, request_id, print, identity, version, change };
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

    /// Whether no transaction has locked a row.
    fn is_free(&mut self, row: &[u8], cid: Cid) -> Refusable<()> {
        let is_locked = self.holder_of(row)?.is_some() && !mutant!(SingleWriteIgnoresLock);
        Ok(if is_locked { Err(GraphError::Locked { cid }) } else { Ok(()) })
    }

    /// The same for a node's row, whose key is only made where any row is locked.
    fn is_node_free(&mut self, node: Cid) -> Refusable<()> {
        if *self.locked > 0 { self.is_free(&rows::node_key(self.group, node), node) } else { Ok(Ok(())) }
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
        permit!(self.is_node_free(cid));
        let created = Done::new(cid, cid, Change::Created);
        match self.node(cid)? {
            None if self.defined.guard.stops(None, None, block)? => {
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
                    &mut self.sums,
                );
                self.log_change(cid, Kind::Node, when, None);
                self.living.add(cid);
                Ok(Ok(created))
            }
            Some(node) if !node.head.deleted => Done::found(&node, block),
            Some(mut node) => {
                node.restore_key(self.group, block, &mut self.overlay);
                self.append(node, Some(content(block)?))
            }
        }
    }

    /// Checks what this partition knows of a new edge's endpoints. Returns the generation of its source.
    pub(crate) fn check_endpoints(&mut self, edge: &EdgeBlock) -> Refusable<Generation> {
        let generation = permit!(self.check_source(edge));
        Ok(self.check_target(edge)?.map(|()| generation))
    }

    pub(crate) fn check_source(&mut self, edge: &EdgeBlock) -> Refusable<Generation> {
        permit!(self.is_node_free(edge.source));
        self.life_of(edge.source)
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
        edge.source_generation = permit!(self.check_endpoints(&edge));
        let block = edge.encode_with(marks).map_err(|_| StoreError::Damaged("an operation"))?;
        let cid = Cid::of(&block);
        let key = rows::out_key(self.group, edge.source, &edge.label, cid);
        permit!(self.is_free(&key, cid));
        match Stored::edge_at(cid, key, |key| self.overlay.peek(key))? {
            None if self.defined.guard.stops(Some(&edge.label), None, &block)? => {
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
                    &mut self.sums,
                );
                self.log_change(cid, Kind::Edge, when, None);
                Ok(Ok(Done::new(cid, cid, Change::Created)))
            }
            Some(stored) if !stored.head.deleted => Done::found(&stored, &block),
            Some(stored) => self.append(stored, Some(content(&block)?)),
        }
    }

    fn update(&mut self, cid: Cid, expected: Expected, changes: Changes, extras: &Extras) -> Refusable<Done> {
        let entity = permit!(self.living(cid, expected));
        let (mut properties, mut marks) = content(&entity.block)?;
        marks.types.retain(|name, _| !changes.set.contains_key(name) && !changes.unset.contains(name));
        let types = extras.marks.types.iter().filter(|(name, _)| changes.set.contains_key(*name));
        marks.types.extend(types.map(|(name, kind)| (name.clone(), kind.clone())));
        marks.labels.extend(extras.marks.labels.iter().cloned());
        changes.apply_to(&mut properties);
        let next = (properties, marks);
        if extras.if_different && next == content(&entity.block)? {
            return Ok(Ok(Done::new(cid, entity.version(), Change::Unchanged)));
        }
        self.append(entity, Some(next))
    }

    /// The edges of a node need no change: they name a life of it that is over then.
    fn delete(&mut self, cid: Cid, expected: Expected) -> Refusable<Done> {
        let entity = permit!(self.living(cid, expected));
        self.append(entity, None)
    }

    fn node(&mut self, identity: Cid) -> Result<Option<Stored>, StoreError> {
        Stored::node(self.group, identity, |key| self.overlay.peek(key))
    }

    /// The life in which an edge's source is.
    fn life_of(&mut self, node: Cid) -> Refusable<Generation> {
        if self.living.holds(node) {
            return Ok(Ok(Generation::FIRST));
        }
        let Some(Stored { head, .. }) = self.node(node)? else {
            return Ok(Err(GraphError::EndpointMissing { cid: node }));
        };
        if head.deleted {
            return Ok(Err(GraphError::EndpointDeleted { cid: node }));
        }
        if head.generation == Generation::FIRST {
            self.living.add(node);
        }
        Ok(Ok(head.generation))
    }

    fn edge(&mut self, identity: Cid) -> Result<Option<Stored>, StoreError> {
        Stored::edge(self.group, identity, |key| self.overlay.get(key))
    }

    /// An entity that may be changed.
    fn living(&mut self, cid: Cid, expected: Expected) -> Refusable<Stored> {
        let (found, other) = match expected {
            Expected::Node => (self.node(cid)?, Kind::Edge),
            Expected::Edge { .. } => (self.edge(cid)?, Kind::Node),
        };
        let Some(entity) = found else {
            // Its creation may be acknowledged already. An edge is looked for before it is changed, which finishes that.
            if self.level >= FeatureLevel::NEW_NODES {
                permit!(self.is_node_free(cid));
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
        permit!(self.is_free(&entity.key, cid));
        if entity.head.deleted {
            return Ok(Err(GraphError::Deleted { cid }));
        }
        if let Expected::Edge { target_generation } = expected {
            let ends = entity.head.target.ok_or(StoreError::Damaged("an edge"))?;
            let (source, ..) = rows::parse_edge_key(&entity.key)?;
            let source = self.node(source)?.ok_or(StoreError::Damaged("an edge's source"))?.head;
            // An edge lives only while the lives of its ends do.
            if source.living() != Some(ends.source_generation) || target_generation != ends.target_generation
            {
                return Ok(Err(GraphError::Deleted { cid }));
            }
        }
        Ok(Ok(entity))
    }

    /// Appends a version to an entity. One without content deletes it.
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
            && self.defined.guard.stops(edge.map(|((_, label, _), _)| label), Some(&entity.block), &block)?
        {
            let place = edge.map(|((source, label, _), target)| DeferredEdge {
                label: label.to_owned(),
                source: *source.digest(),
                target: *target.digest(),
            });
            return Ok(Ok(Done { guarded: Some((block, place)), ..done }));
        }
        // A node's deletion also hides its edges.
        self.prepare_single_write(entity.head.number == Some(self.clock) || deleted && edge.is_none())?;
        let next =
            Next { version, generation, deleted, when: self.when(self.clock), activation: self.activation };
        self.log_change(identity, entity.head.kind(), next.when, Some(entity.head.index));
        if deleted && !mutant!(DeletedNodeCachedAsLive) {
            self.living.remove(identity);
        }
        entity.append(self.group, next, block, &mut self.overlay, &mut self.sums)?;
        Ok(Ok(done))
    }
}

/// What a later version may keep of a block.
fn content(block: &[u8]) -> Result<(Properties, Marks), StoreError> {
    let (block, marks) = Block::decode_with_marks(block).map_err(|_| StoreError::Damaged("a block"))?;
    Ok((block.into_properties(), Marks { edge_key: None, ..marks }))
}
