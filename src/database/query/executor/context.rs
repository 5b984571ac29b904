//! What all stages of a statement share.

use std::{cell::Cell, collections::BTreeSet, future::poll_fn, mem::replace, sync::Arc, task::Poll};

use crate::{
    eval::{Environment, Memo, Overlay},
    executor::{
        BATCH, STEP_WORK,
        delete::PendingDeletes,
        entities::Entities,
        projected::{JoinTables, ReadLog},
        set::Watch,
    },
    graph::{DynGraph, Schema},
    model::{
        context::Context,
        error::Error,
        meter::{MemoryReservation, Meter},
        notification::{NOTIFICATIONS_MAX, Notification},
        temporary::TemporaryFiles,
        value::{Map, Node, NodeId, Relationship, RelationshipId, Value},
    },
    plan::{Annotation, Operator},
    projection::Projection,
    summary::Counters,
};

/// Values in one batch of rows: wide rows go in smaller batches.
const BATCH_VALUES: usize = 64 * BATCH;

/// A graph, and a statement's run over it.
#[derive(Debug)]
pub(crate) struct ExecutionContext<G: ?Sized> {
    pub(crate) run: Run,
    pub(crate) graph: G,
}

/// What the operators run on, whatever the type of the graph.
pub(crate) type DynContext<'graph> = ExecutionContext<dyn DynGraph + 'graph>;

impl<G: DynGraph> ExecutionContext<G> {
    pub(crate) fn as_dyn(&mut self) -> &mut DynContext<'_> {
        self
    }
}

#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) context: Context,
    pub(crate) parameters: Map,
    pub(crate) schema: Schema,
    pub(crate) counters: Counters,
    pub(crate) notifications: Vec<Notification>,
    pub(crate) overlay: Overlay,
    pub(super) overlay_memory: MemoryReservation,
    pub(super) pending: PendingDeletes,
    pub(crate) meter: Meter,
    /// Rows that stages pass on at a time.
    pub(super) batch: usize,
    /// Whether a subquery ran out of memory for a single row, so that smaller batches will not help.
    pub(super) is_out_of_memory: bool,
    pub(super) watch: Watch,
    /// Input rows of `IN TRANSACTIONS` whose batches are committed.
    pub(crate) committed_rows: usize,
    /// How many procedures run this plan, one inside the other.
    pub(crate) depth: usize,
    pub(crate) named_graphs: crate::gds::StatementState,
    /// The meter's work when the statement last yielded.
    yielded: u64,
    memo: Memo,
    /// Rows and graph hits, for each operator of the plan's description.
    pub(crate) profile: Vec<Cell<(u64, u64)>>,
    /// Slots of the widest row.
    pub(super) width: usize,
    pub(crate) temporary_files: Option<Arc<dyn TemporaryFiles>>,
    /// The snapshot that the operators before the first write read.
    pub(super) projection: Option<Arc<Projection>>,
    pub(super) annotations: Arc<[Annotation]>,
    pub(super) only_reads: bool,
    pub(super) entities: Entities,
    pub(super) join_tables: JoinTables,
    pub(super) reads: ReadLog,
}

impl Run {
    /// A run over rows of at most `width` values.
    pub(crate) fn new(context: Context, parameters: Map, width: usize, meter: Meter) -> Result<Self, Error> {
        parameters.values().try_for_each(|value| meter.adopt_parameter(value))?;
        Ok(Self {
            context,
            parameters,
            schema: Schema::default(),
            counters: Counters::default(),
            notifications: Vec::new(),
            overlay: Overlay::default(),
            overlay_memory: MemoryReservation::default(),
            pending: PendingDeletes::default(),
            meter,
            batch: (BATCH_VALUES / width.max(1)).clamp(1, bound!(BATCH, 2)),
            is_out_of_memory: false,
            watch: Watch::default(),
            committed_rows: 0,
            depth: 0,
            named_graphs: crate::gds::StatementState::default(),
            yielded: 0,
            memo: Memo::default(),
            profile: Vec::new(),
            width,
            temporary_files: None,
            projection: None,
            annotations: Arc::default(),
            only_reads: true,
            entities: Entities::default(),
            join_tables: JoinTables::default(),
            reads: ReadLog::default(),
        })
    }

    pub(crate) fn env(&self) -> Environment<'_> {
        Environment {
            context: &self.context,
            parameters: &self.parameters,
            overlay: &self.overlay,
            meter: &self.meter,
            memo: &self.memo,
        }
    }

    /// The projection, if no write of the statement can outdate it.
    pub(crate) fn current_projection(&self) -> Option<Arc<Projection>> {
        self.projection.clone().filter(|_| self.only_reads)
    }

    pub(crate) fn notify(&mut self, notification: Notification) {
        if self.notifications.len() < NOTIFICATIONS_MAX && !self.notifications.contains(&notification) {
            self.notifications.push(notification);
        }
    }

    pub(super) fn count_rows(&self, operator: usize, rows: u64) {
        self.profile
            .get(operator)
            .inspect(|counts| counts.update(|(own, hits)| (own.saturating_add(rows), hits)));
    }

    /// Counts graph hits for `PROFILE`.
    pub(super) fn count_hits(&self, operator: usize, hits: usize) {
        self.profile.get(operator).inspect(|counts| counts.update(|(rows, own)| (rows, own + hits as u64)));
    }
}

impl DynContext<'_> {
    /// Lets a plan read a projection.
    pub(crate) fn use_projection(
        &mut self,
        projection: Arc<Projection>,
        annotations: Arc<[Annotation]>,
        plan: &[Operator],
    ) {
        let run = &mut self.run;
        (run.projection, run.annotations, run.only_reads) =
            (Some(projection), annotations, !plan.iter().any(Operator::writes));
        // Each batch reads its entities again anyway.
        run.entities.are_read_from_graph =
            !run.only_reads && !plan.iter().any(|operator| matches!(operator, Operator::Batches(_)));
        if self.graph.records_reads() {
            run.reads = if run.only_reads { ReadLog::of_reader() } else { ReadLog::of_writer() };
            run.reads.is_precise = self.graph.precise().is_some();
        }
    }

    /// Tells the graph what has been read from the projection.
    pub(super) fn report_reads(&mut self) {
        self.run.reads.take().into_iter().for_each(|read| self.graph.record_read(read));
        for read in self.run.reads.take_precise() {
            self.graph.precise().expect("the graph has asked for precise reads").record_precise(read);
        }
    }

    /// Counts work, and yields to the runtime after each time slice: a statement can run for minutes without waiting.
    pub(crate) async fn checkpoint(&mut self, units: usize) -> Result<(), Error> {
        self.run.meter.tick(units)?;
        let mut is_due = self.run.meter.is_slice_over(self.run.yielded);
        if is_due {
            self.run.yielded = self.run.meter.work();
        }
        poll_fn(|context| {
            if !replace(&mut is_due, false) {
                return Poll::Ready(Ok(()));
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }

    /// Writes changed entities to the graph.
    pub(super) async fn flush(&mut self, changed: EntityIds) -> Result<(), Error> {
        for id in changed.nodes {
            self.checkpoint(STEP_WORK).await?;
            let node = Node::clone(&self.run.overlay.nodes[&id]);
            self.graph.set_node(node).await?;
        }
        for id in changed.relationships {
            self.checkpoint(STEP_WORK).await?;
            let relationship = Relationship::clone(&self.run.overlay.relationships[&id]);
            self.graph.set_relationship(relationship).await?;
        }
        Ok(())
    }
}

/// A set of nodes and relationships.
#[derive(Debug, Default)]
pub(super) struct EntityIds {
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) relationships: BTreeSet<RelationshipId>,
}

impl EntityIds {
    /// Bytes of an id in such a set and in the overlay.
    pub(super) const ID_BYTES: usize = 4 * size_of::<NodeId>();

    pub(super) fn len(&self) -> usize {
        self.nodes.len() + self.relationships.len()
    }

    /// Adds a node, a relationship, or the parts of a path. Returns false for other values.
    pub(super) fn add(&mut self, value: &Value) -> bool {
        match value {
            Value::Node(node) => _ = self.nodes.insert(node.id),
            Value::Relationship(relationship) => _ = self.relationships.insert(relationship.id),
            Value::Path(path) => {
                self.nodes.extend(path.nodes.iter().map(|node| node.id));
                self.relationships.extend(path.relationships.iter().map(|relationship| relationship.id));
            }
            _ => return false,
        }
        true
    }
}
