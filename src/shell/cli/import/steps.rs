//! The writes of an import. They are pipelined, or in a dry run only compared with the cluster.

use std::{
    collections::BTreeMap,
    mem::take,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{
    Client, Job, Pipeline, PipelineOptions, ReadFrom, Refusals,
    v1::{self, operation::Kind},
};
use kotoba_graph::{Block, Change, Cid, EdgeBlock, Generation, NodeBlock};
use kotoba_placement::partition_of;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::convert::properties_from_wire,
};

use super::{
    IN_FLIGHT, Tally,
    batches::Batcher,
    load::{Content, Ends, Files, Place, Record},
    spill_map::{SpillMap, key_hash},
    spools::Named,
};
use crate::{files::at, progress::Progress, properties::to_wire};

/// One write.
pub(super) struct Step {
    pub(super) place: Place,
    /// The node, or the edge's source.
    node: Cid,
    content: Content,
    action: Action,
}

enum Action {
    Create { key: String },
    Update,
    Connect { label: String, target: Cid, generations: (Option<u64>, Option<u64>) },
    UpdateEdge { edge: Cid },
}

pub(super) type Steps<'s> = &'s mut (dyn Iterator<Item = Result<Step, ClusterError>> + Send);

impl Step {
    /// `None` for an implied node that is declared or already exists.
    pub(super) fn of_node(
        record: Record<String>,
        is_implied: bool,
        named: &SpillMap<Named>,
    ) -> Result<Option<Self>, ClusterError> {
        let known = named.get(key_hash(record.name.as_bytes()))?.unwrap_or_default();
        let is_needed = !is_implied || (known.is_implied && known.in_cluster.is_none());
        let Some(node) = known.cid().filter(|_| is_needed) else { return Ok(None) };
        let content = Content { properties: record.properties()?, marks: record.marks };
        let action = match known.in_cluster {
            Some(_) => Action::Update,
            // A node that is called by its own CID has no key.
            None if record.name.parse() == Ok(node) => Action::Create { key: String::new() },
            None => Action::Create { key: record.name },
        };
        Ok(Some(Self { place: record.place, node, content, action }))
    }

    /// `None` if an end is missing. `existing` is the edge that has its key.
    pub(super) fn of_edge(
        record: &Record<Ends>,
        existing: Option<Cid>,
        [from, to]: [Named; 2],
    ) -> Result<Option<Self>, ClusterError> {
        let Some((node, target)) = from.cid().zip(to.cid()) else { return Ok(None) };
        let generations = [from, to].map(|end| end.in_cluster.map(|(_, generation)| generation)).into();
        let mut content = Content { properties: record.properties()?, marks: record.marks.clone() };
        let action = match existing {
            Some(edge) => {
                content.marks.edge_key = None;
                Action::UpdateEdge { edge }
            }
            None => Action::Connect { label: record.name.label.clone(), target, generations },
        };
        Ok(Some(Self { place: record.place, node, content, action }))
    }

    /// Moves the properties into the first block of the entity that it creates, if it creates one. Keeping them for a whole
    /// batch would cause cache misses. A new endpoint is taken to be in its first generation.
    pub(super) fn take_first_block(&mut self) -> Result<Option<Bytes>, ClusterError> {
        let Content { properties, marks } = &mut self.content;
        Ok(Some(match &self.action {
            Action::Create { key } => {
                let key = Some(key.clone()).filter(|key| !key.is_empty());
                NodeBlock { key, properties: take(properties) }.encode_with(marks)?
            }
            Action::Connect { label, target, generations: (from, to) } => {
                let [source_generation, target_generation] =
                    [from, to].map(|generation| generation.map_or(Generation::FIRST, Generation));
                let edge = EdgeBlock {
                    label: label.clone(),
                    source: self.node,
                    target: *target,
                    source_generation,
                    target_generation,
                    properties: take(properties),
                };
                edge.encode_with(marks)?
            }
            Action::Update | Action::UpdateEdge { .. } => return Ok(None),
        }))
    }

    /// Undoes [`Self::take_first_block`], for a write that becomes a single operation.
    pub(super) fn with_properties_of(mut self, first_block: &[u8]) -> Result<Self, ClusterError> {
        let block = Block::decode(first_block)
            .map_err(|error| ClusterError::new(ErrorCode::Internal, format!("a first block: {error}")))?;
        self.content.properties = block.into_properties();
        Ok(self)
    }

    fn into_job(self, id: u64, Cluster { partitions, .. }: &Cluster) -> Job {
        let (cid, properties) = (self.node.to_string(), to_wire(self.content.properties));
        let is_update = matches!(self.action, Action::Update | Action::UpdateEdge { .. });
        let kind = match self.action {
            Action::Create { key } => Kind::CreateNode(v1::CreateNode { properties, key }),
            Action::Update => Kind::UpdateNode(v1::UpdateNode { cid, properties, unset: Vec::new() }),
            Action::UpdateEdge { edge } => {
                Kind::UpdateEdge(v1::UpdateEdge { cid: edge.to_string(), properties, unset: Vec::new() })
            }
            Action::Connect { label, target, .. } => Kind::CreateEdge(v1::CreateEdge {
                source_cid: cid,
                target_cid: target.to_string(),
                properties,
                label,
            }),
        };
        let partition = partition_of(&self.node.to_bytes(), *partitions);
        let job =
            Job::new(id, v1::Operation { kind: Some(kind) }, Some(partition)).marked(self.content.marks);
        if is_update { job.if_different() } else { job }
    }

    /// The change that the write would make.
    async fn dry_run(self, Cluster { client, partitions, .. }: &Cluster) -> Result<Change, ClusterError> {
        let from = ReadFrom {
            partition: Some(partition_of(&self.node.to_bytes(), *partitions)),
            ..ReadFrom::default()
        };
        let Content { properties, marks } = self.content;
        match self.action {
            Action::Create { .. } | Action::Connect { generations: (None, _) | (_, None), .. } => {
                Ok(Change::Created)
            }
            Action::Update | Action::UpdateEdge { .. } => {
                let entity = if let Action::UpdateEdge { edge } = self.action { edge } else { self.node };
                let Some(node) = client.entity(&entity.to_string(), from.clone()).await? else {
                    return Ok(Change::Created);
                };
                let block = client.block(&node.version, from).await?;
                let marked = block
                    .and_then(|block| Block::decode_with_marks(&block).ok())
                    .map(|(_, marks)| marks)
                    .unwrap_or_default();
                let has = properties_from_wire(node.properties)?;
                let is_same = |(name, value)| {
                    has.get(name) == Some(value) && marked.types.get(name) == marks.types.get(name)
                };
                let is_same = marks.labels.is_subset(&marked.labels) && properties.iter().all(is_same);
                Ok(if is_same { Change::Unchanged } else { Change::Changed })
            }
            Action::Connect {
                label,
                target,
                generations: (Some(source_generation), Some(target_generation)),
            } => {
                let [source_generation, target_generation] =
                    [source_generation, target_generation].map(Generation);
                let edge = EdgeBlock {
                    label,
                    source: self.node,
                    target,
                    source_generation,
                    target_generation,
                    properties,
                };
                let edge = client.entity(&Cid::of(&edge.encode_with(&marks)?).to_string(), from).await?;
                Ok(if edge.is_some_and(|edge| !edge.deleted) { Change::Unchanged } else { Change::Created })
            }
        }
    }
}

/// The target of the writes.
pub(super) struct Cluster {
    pub(super) client: Client,
    pub(super) partitions: u32,
    pub(super) takes_batches: bool,
}

/// The outcomes of the writes so far.
#[derive(Default)]
struct Outcomes {
    tally: Tally,
    /// The unanswered writes, each with the change to assume if the cluster reports none.
    in_flight: BTreeMap<u64, (Place, Change)>,
    failure: Option<(Place, ClusterError)>,
}

fn locked(outcomes: &Mutex<Outcomes>) -> MutexGuard<'_, Outcomes> {
    outcomes.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Cluster {
    pub(super) async fn dry_run(
        &self,
        steps: Steps<'_>,
        progress: Progress,
        tally: &mut Tally,
    ) -> Result<(), ClusterError> {
        let mut changes =
            stream::iter(steps).map(|step| async { step?.dry_run(self).await }).buffer_unordered(IN_FLIGHT);
        while let Some(change) = changes.try_next().await? {
            progress.increment();
            tally.count(change);
        }
        Ok(())
    }

    /// Stops at the first write that fails.
    pub(super) async fn send(
        &self,
        steps: Steps<'_>,
        progress: Progress,
        files: &Files,
        tally: &mut Tally,
    ) -> Result<(), ClusterError> {
        let (mut batcher, progress) = (Batcher::new(self, steps, files)?, Arc::new(progress));
        let completed = Arc::clone(&progress);
        let outcomes = Arc::new(Mutex::new(Outcomes::default()));
        let (shared, options) = (
            Arc::clone(&outcomes),
            PipelineOptions { refusals: Refusals::Stop, ..PipelineOptions::default() },
        );
        let mut pipeline =
            Pipeline::start_telling(&self.client.session(None)?, options, move |completion, change| {
                let mut outcomes = locked(&shared);
                let Some((place, expected)) = outcomes.in_flight.remove(&completion.request_id) else {
                    return;
                };
                completed.increment();
                match completion.outcome {
                    Ok(_) => outcomes.tally.count(change.unwrap_or(expected)),
                    Err(error) => _ = outcomes.failure.get_or_insert((place, error)),
                }
            });
        let mut batched = Ok(());
        for id in 1.. {
            let step =
                match batcher.next_single(&progress, tally, || locked(&outcomes).failure.is_some()).await {
                    Ok(Some(step)) => step,
                    end => {
                        batched = end.map(drop);
                        break;
                    }
                };
            let (place, expected) = match step.action {
                Action::Update | Action::UpdateEdge { .. } => (step.place, Change::Changed),
                Action::Create { .. } | Action::Connect { .. } => (step.place, Change::Created),
            };
            locked(&outcomes).in_flight.insert(id, (place, expected));
            if let Err(error) = pipeline.submit(step.into_job(id, self)).await {
                locked(&outcomes).failure.get_or_insert((place, error));
            }
            if locked(&outcomes).failure.is_some() {
                break;
            }
        }
        pipeline.finish().await?;
        let outcomes = take(&mut *locked(&outcomes));
        tally.add(&outcomes.tally);
        outcomes.failure.map_or(batched, |(place, error)| Err(at(files.name(place))(error)))
    }
}
