//! Evaluates `id()`, and finds entities by numeric id.

use std::sync::Arc;

use super::{
    BATCH, DynContext, Output, ROW_WORK, STEP_WORK, Stage, State,
    batch::Column,
    entities::Detail,
    seek::{Joining, REQUESTS_MAX, Requests},
};
use crate::{
    Direction, EntityKind, EntityRef, Error, Expansion, IndexKey, NodeFilter, Read, Value,
    eval::{Items, evaluate, put},
    model::text::kind_name,
    plan::{Expr, Slot},
    procedures::values::as_integer,
    projection::{DenseId, NO_ID, Projection},
};

const NAME: &str = "A seek by id";

impl Stage {
    pub(super) async fn numeric_id(
        &mut self,
        entity: &Expr,
        slot: Slot,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if self.inbox.rows.is_empty()
            && let (Expr::Slot(source), Some(batch)) = (entity, self.inbox.batches.front_mut())
            && let Column::Entities(kind, dense) = batch.column(*source)
        {
            session.run.meter.tick(dense.len())?;
            let table = session.run.projection().table(*kind);
            let id = |dense: &DenseId| {
                if *dense == NO_ID { Value::Null } else { Value::Integer(table.numeric_id(*dense)) }
            };
            let ids = dense.iter().map(id).collect();
            batch.set(slot, ids);
            return Ok(self.inbox.batches.pop_front().map_or(Output::NOTHING_YET, Output::Batch));
        }
        let Some(mut rows) = self.inbox.take(session.run.batch) else { return Ok(self.inbox.wait()) };
        let (mut places, mut entities) = (Vec::new(), Vec::new());
        for (place, row) in rows.iter_mut().enumerate() {
            match evaluate(entity, &mut row.values, &session.run.env())? {
                Value::Null => put(&mut row.values, slot, Value::Null),
                value => {
                    let mismatch =
                        || format!("id() takes a node or a relationship, not {}", kind_name(&value));
                    entities.push(EntityRef::of(&value).ok_or_else(|| Error::type_mismatch(mismatch()))?);
                    places.push(place);
                }
            }
        }
        for (place, id) in places.into_iter().zip(session.graph.numeric_ids(&entities).await?) {
            put(&mut rows[place].values, slot, Value::Integer(id));
        }
        Ok(Output::Rows(rows))
    }

    pub(super) async fn seek_numeric_ids(
        &mut self,
        kind: EntityKind,
        slot: Slot,
        list: &Expr,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            let Some(mut rows) = self.inbox.take_many(session.run.batch) else {
                return Ok(self.inbox.wait());
            };
            let (mut requests, mut ids, mut place) = (Requests::new(), Vec::new(), 0);
            while place < rows.len() && requests.pairs.len() < REQUESTS_MAX {
                let env = session.run.env();
                for item in Items::coerced(list, &mut rows[place].values, &env)?.into_iter().flatten() {
                    env.meter.tick(ROW_WORK)?;
                    if let Some(id) = as_integer(&item)
                        && requests.add(place, id, &mut self.held, env.meter)?
                    {
                        ids.push(id);
                    }
                }
                place += 1;
            }
            self.inbox.put_back(rows.split_off(place));
            let mut found = Vec::with_capacity(ids.len());
            for ids in ids.chunks(BATCH) {
                session.checkpoint(ids.len() * STEP_WORK).await?;
                session.run.count_hits(self.place, ids.len());
                for mut entities in session.entities_with_ids(kind, ids).await? {
                    let deleted = &session.run.overlay.deleted_nodes;
                    entities
                        .retain(|entity| !matches!(entity, Value::Node(node) if deleted.contains(&node.id)));
                    self.held.retain(&entities, 0, NAME, &session.run.meter)?;
                    found.push(entities);
                }
            }
            self.state = State::Seek(Joining::new(rows, requests, found));
        }
        Ok(self.join_found(slot, &session.run))
    }
}

impl DynContext<'_> {
    /// Like [`GraphReads::seek_numeric_ids`](crate::GraphReads::seek_numeric_ids). A statement that only reads uses the projection, once that has its index.
    pub(crate) async fn entities_with_ids(
        &mut self,
        kind: EntityKind,
        ids: &[i64],
    ) -> Result<Vec<Vec<Value>>, Error> {
        if let Some(projection) = self.run.current_projection() {
            let Some(found) = projection.with_numeric_ids(kind, ids) else {
                self.graph.want_indexes(&[IndexKey::of_numeric_ids(kind)]);
                return Ok(self.graph.seek_numeric_ids(kind, ids).await?);
            };
            if self.graph.records_reads() {
                reads_of(&projection, kind, &found).into_iter().for_each(|read| self.graph.record_read(read));
            }
            let whole = |run: &super::Run| {
                let entities = |dense: &Vec<DenseId>| {
                    dense.iter().map(|id| run.entity(kind, *id, Detail::Whole)).collect()
                };
                run.unless_missing(found.iter().map(entities).collect())
            };
            return self.with_entities(whole).await;
        }
        Ok(self.graph.seek_numeric_ids(kind, ids).await?)
    }
}

/// What the results of a seek depend on. Any new entity could have an id that was not found.
fn reads_of(projection: &Projection, kind: EntityKind, found: &[Vec<DenseId>]) -> Vec<Read> {
    let (is_complete, dense) = (found.iter().all(|entities| !entities.is_empty()), found.iter().flatten());
    match kind {
        EntityKind::Node if is_complete => {
            vec![Read::NodesById(dense.map(|id| projection.node_id(*id)).collect())]
        }
        EntityKind::Node => vec![Read::Nodes(NodeFilter::default())],
        EntityKind::Relationship => {
            let reads = dense.map(|id| projection.bare_relationship(*id)).flat_map(|edge| {
                let (from, kinds) = (vec![edge.start], vec![Arc::clone(&edge.kind)]);
                let hops = Expansion { from, direction: Direction::Out, kinds, to: NodeFilter::default() };
                [Read::Hops(hops), Read::NodesById(vec![edge.end])]
            });
            reads.chain((!is_complete).then(|| Read::Relationships(Vec::new()))).collect()
        }
    }
}
