//! Translates between entities and their [numeric ids](kotoba_graph::numeric_id).
//!
//! An entity's id never changes, so any source will do and none enters the read set: the write set, a projection of any time, the
//! blocks that were just read, or else the partitions.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_base::hashed::HashMap;
use kotoba_error::ClusterError;
use kotoba_graph::{
    mvcc::{Found, IdQuery, Identity, ReadOp, ReadResponse},
    numeric_id,
};
use kotoba_placement::PartitionId;
use kotoba_query::{
    EntityKind, EntityRef, IdIndex, IdMatch, IndexKey, NodeFilter, NodeId, Read, RelationshipId, Value,
    derived_id,
};

use crate::{
    Environment, Transaction,
    memory::Reservation,
    projection::ProjectionSnapshot,
    reader::{Blocks, NAMED_MAX, PartitionRead, View},
};

/// Ids that a transaction remembers. Larger reads amortize a lookup of their own.
const RECENT_IDS_MAX: usize = 256;

/// The ids of the entities that a transaction has read last. They spare a small result a round trip.
#[derive(Debug, Default)]
pub(crate) struct RecentIds(HashMap<Identity, i64>);

/// The entries of an index that are sorted in the time of one seek in the store.
const ENTRIES_PER_SEEK: usize = 256;

/// A writer's own index of the nodes or the relationships in its projection.
#[derive(Debug, Default)]
pub(crate) struct OwnIdIndex {
    /// The seeks since it was last built.
    seeks: usize,
    /// With the version of its projection, and its memory.
    index: Option<(u64, IdIndex, Reservation)>,
}

impl Transaction {
    /// Remembers the ids in some responses, if the client gets them with its entities.
    pub(super) fn note_ids(&mut self, responses: &[ReadResponse]) {
        let found = || responses.iter().flat_map(|response| &response.found);
        if !self.options.sends_ids || found().nth(RECENT_IDS_MAX).is_some() {
            return;
        }
        let RecentIds(ids) = &mut self.recent_ids;
        if ids.len() > RECENT_IDS_MAX {
            ids.clear();
        }
        let in_first_block = |found: &Found| {
            (found.version == found.identity && !found.block.is_empty())
                .then(|| id_in(&found.identity, &found.block))
        };
        ids.extend(
            found().filter_map(|found| Some((found.identity, found.id.or_else(|| in_first_block(found))?))),
        );
    }

    pub(crate) async fn ids_of(&mut self, entities: &[EntityRef]) -> Result<Vec<i64>, ClusterError> {
        let projection = self.any_projection();
        let known = |entity: &EntityRef| {
            let identity = entity.identity();
            (self.write_set.first_block(identity).map(|block| id_in(identity, block)))
                .or_else(|| self.recent_ids.0.get(identity).copied())
                .or_else(|| projection.as_ref()?.numeric_id(entity))
        };
        let known = Vec::from_iter(entities.iter().map(known));
        drop(projection);
        let unknown =
            entities.iter().zip(&known).filter(|(_, id)| id.is_none()).map(|(entity, _)| match entity {
                EntityRef::Node(node) => (node.0, None),
                EntityRef::Relationship(edge) => (edge.id.0, Some(edge.start.0)),
            });
        let (unknown, environment) = (Vec::from_iter(unknown), Arc::clone(&self.environment));
        let stored = Box::pin(allocated_ids(&*environment, unknown, self.view())).await?;
        let id = |(entity, known): (&EntityRef, Option<i64>)| {
            known
                .or_else(|| stored.get(entity.identity()).copied())
                .unwrap_or_else(|| derived_id(entity.identity()))
        };
        Ok(entities.iter().zip(known).map(id).collect())
    }

    /// For each id, the live entities that have it, with the write set applied.
    pub(crate) async fn with_ids(
        &mut self,
        kind: EntityKind,
        ids: &[i64],
    ) -> Result<Vec<Vec<Value>>, ClusterError> {
        let (mut entities, mut memory) = (vec![Vec::new(); ids.len()], self.page_memory());
        for (ids, entities) in ids.chunks(bound!(NAMED_MAX)).zip(entities.chunks_mut(bound!(NAMED_MAX))) {
            if let Some(projected) = self.projected_with_ids(kind, ids).await? {
                projected.into_iter().for_each(|(of, entity)| entities[of].push(entity));
                continue;
            }
            let stored = self.stored_with_ids(kind, ids).await?;
            memory.add_found(&stored)?;
            for found in &stored {
                let entity = match kind {
                    EntityKind::Node => self.write_set.node(memory.node(found)?).map(Value::Node),
                    EntityKind::Relationship => {
                        self.write_set.edge(memory.relationship(found)?).map(Value::Relationship)
                    }
                };
                entities[found.of as usize].extend(entity);
            }
        }
        let is_of_kind = |entity: &Value| matches!(entity, Value::Node(_)) == (kind == EntityKind::Node);
        for (id, entities) in ids.iter().zip(&mut entities) {
            entities.extend(self.write_set.created_with_id(*id).filter(is_of_kind));
        }
        // Any new entity could have an id that was not found.
        if !self.is_read_only() && entities.iter().any(Vec::is_empty) {
            self.record_projected(match kind {
                EntityKind::Node => Read::Nodes(NodeFilter::default()),
                EntityKind::Relationship => Read::Relationships(Vec::new()),
            });
        }
        Ok(entities)
    }

    /// Seeks in a writer's projection. Each result has the position of its id. `None`: the store has to be asked.
    async fn projected_with_ids(
        &mut self,
        kind: EntityKind,
        ids: &[i64],
    ) -> Result<Option<Vec<(usize, Value)>>, ClusterError> {
        let Some(snapshot) = self.projection_for(ids.len()).await else { return Ok(None) };
        let Some(found) = self.seek_ids_in(&snapshot, kind, ids) else { return Ok(None) };
        let (positions, named): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        let entities = match kind {
            EntityKind::Node => {
                let nodes =
                    self.nodes_named(&Vec::from_iter(named.iter().map(|(_, node)| NodeId(*node)))).await?;
                Vec::from_iter(nodes.into_iter().map(|node| node.map(Value::Node)))
            }
            EntityKind::Relationship => {
                let named =
                    Vec::from_iter(named.into_iter().map(|(source, edge)| (source, RelationshipId(edge))));
                Vec::from_iter(
                    self.edges_named(&named).await?.into_iter().map(|edge| edge.map(Value::Relationship)),
                )
            }
        };
        Ok(Some(positions.into_iter().zip(entities).filter_map(|(of, entity)| Some((of, entity?))).collect()))
    }

    /// A transaction keeps its projection, so it never sees an index that it has asked for. It builds its own once that is cheaper than
    /// its seeks in the store have been.
    fn seek_ids_in(
        &mut self,
        snapshot: &ProjectionSnapshot,
        kind: EntityKind,
        ids: &[i64],
    ) -> Option<Vec<(usize, IdMatch)>> {
        let projection = &snapshot.projection;
        if let Some(found) = projection.seek_ids(kind, ids, None) {
            return Some(found);
        }
        let mut memory = self.page_memory();
        let own = &mut self.id_indexes[usize::from(kind == EntityKind::Relationship)];
        own.index.take_if(|(version, ..)| *version != snapshot.version);
        own.seeks += ids.len();
        if own.index.is_none() {
            self.environment.want_indexes(&[IndexKey::of_numeric_ids(kind)]);
            let entries = IdIndex::entries(projection, kind);
            if own.seeks * ENTRIES_PER_SEEK < entries || memory.add(entries * IdIndex::ENTRY_BYTES).is_err() {
                return None;
            }
            (own.index, own.seeks) = (Some((snapshot.version, IdIndex::build(projection, kind), memory)), 0);
        }
        projection.seek_ids(kind, ids, own.index.as_ref().map(|(_, index, _)| index))
    }

    /// Seeks in all partitions, and records what it finds as reads by identity.
    async fn stored_with_ids(&mut self, kind: EntityKind, ids: &[i64]) -> Result<Vec<Found>, ClusterError> {
        let requests = self.everywhere(ReadOp::NumericIds(match kind {
            EntityKind::Node => IdQuery::Nodes(ids.to_vec()),
            EntityKind::Relationship => IdQuery::Edges(ids.to_vec()),
        }));
        let responses = self.fetch_unrecorded(&requests, Blocks::Wanted).await?;
        if !self.is_read_only() {
            let hits = requests.iter().zip(&responses).filter(|(_, response)| !response.found.is_empty());
            let reads = hits.map(|(request, response)| {
                let named = response.found.iter().map(|found| found.identity).collect();
                let read = if kind == EntityKind::Node { ReadOp::Nodes(named) } else { ReadOp::Edges(named) };
                (PartitionRead::new(request.partition, read), response)
            });
            self.reads.add(reads.collect());
        }
        match kind {
            EntityKind::Node => Ok(responses
                .into_iter()
                .flat_map(|response| response.found)
                .filter(|found| !found.deleted)
                .collect()),
            EntityKind::Relationship => self.with_live_targets(responses).await,
        }
    }
}

/// Reads the allocated ids of the entities that have one. An edge comes with its source.
pub async fn allocated_ids(
    environment: &dyn Environment,
    entities: Vec<(Identity, Option<Identity>)>,
    view: View<'_>,
) -> Result<HashMap<Identity, i64>, ClusterError> {
    let mut groups = BTreeMap::<(PartitionId, bool), Vec<Identity>>::new();
    for (identity, source) in entities {
        let partition = environment.partition_of(&source.unwrap_or(identity));
        groups.entry((partition, source.is_some())).or_default().push(identity);
    }
    let mut requests = Vec::new();
    for ((partition, are_edges), named) in groups {
        let query = if are_edges { IdQuery::OfEdges } else { IdQuery::OfNodes };
        let read =
            |named: &[Identity]| PartitionRead::new(partition, ReadOp::NumericIds(query(named.to_vec())));
        requests.extend(named.chunks(bound!(NAMED_MAX)).map(read));
    }
    if requests.is_empty() {
        return Ok(HashMap::default());
    }
    let found = environment
        .read(&requests, view, Blocks::Wanted)
        .await?
        .into_iter()
        .flat_map(|response| response.found);
    Ok(found.filter_map(|found| Some((found.identity, found.allocated_id()?))).collect())
}

fn id_in(identity: &Identity, first_block: &[u8]) -> i64 {
    numeric_id::in_block(first_block).unwrap_or_else(|| derived_id(identity))
}

#[cfg(test)]
mod tests {
    use kotoba_graph::Cid;

    use super::*;

    #[test]
    fn the_store_and_the_engine_derive_the_same_id() {
        let identity = *Cid::of(b"entity").digest();
        assert_eq!(numeric_id::derived(&identity), derived_id(&identity));
    }
}
