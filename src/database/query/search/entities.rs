//! Reads the entities that an index covers from the transaction.

use std::sync::Arc;

use crate::{
    EntityKind, Error, Map, Node, NodeFilter, NodeId, Projection, RelationshipId, Value,
    executor::DynContext,
    graph::{Condition, PreciseRead, Selection},
    model::{
        meter::{Meter, node_bytes, relationship_bytes},
        search_index::SearchIndex,
    },
    search::{EntityKey, SearchView},
};

/// Entities that are read by key at a time.
pub(crate) const FETCH_MAX: usize = 256;

/// The contents of an index. A search that gets them must call [`record`] before it returns a row.
pub(crate) async fn view(
    index: &SearchIndex,
    session: &mut DynContext<'_>,
) -> Result<Option<SearchView>, Error> {
    match session.graph.precise() {
        Some(graph) => Ok(graph.unrecorded_view(index).await),
        None => Ok(session.graph.search_view(index).await?),
    }
}

/// Records that a search depends on the covered entities which meet a condition, or on all.
pub(crate) fn record(index: &SearchIndex, condition: Option<&Condition>, session: &mut DynContext<'_>) {
    let Some(graph) = session.graph.precise().filter(|_| !mutant!(IndexSearchNotRecorded)) else { return };
    for selection in Selection::of_any(index.entity, &index.labels, &[], condition) {
        graph.record_precise(PreciseRead::Selection(selection));
    }
}

/// Visits each covered entity once: those among `keys`, or else all.
pub(crate) async fn visit(
    index: &SearchIndex,
    keys: Option<&[EntityKey]>,
    session: &mut DynContext<'_>,
    mut visitor: impl FnMut(&Value, &Map, &Meter) -> Result<(), Error> + Send,
) -> Result<(), Error> {
    let Some(keys) = keys else { return scan(index, session, visitor).await };
    for keys in keys.chunks(bound!(FETCH_MAX)) {
        let entities = fetch(index, keys, session).await?;
        visit_page(entities.into_iter().flatten().collect(), session, &mut visitor).await?;
    }
    Ok(())
}

/// The entity of each key, if it exists and is covered.
pub(crate) async fn fetch(
    index: &SearchIndex,
    keys: &[EntityKey],
    session: &mut DynContext<'_>,
) -> Result<Vec<Option<Value>>, Error> {
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    if index.entity == EntityKind::Node {
        let ids = Vec::from_iter(keys.iter().map(|key| NodeId(key.id)));
        let nodes = match session.graph.projection().and_then(|projection| projected(&projection, &ids)) {
            Some(nodes) => nodes,
            None => match session.graph.precise() {
                Some(graph) => graph.unrecorded_nodes(&ids).await?,
                None => session.graph.nodes(&ids).await?,
            },
        };
        let covered = nodes.into_iter().map(|node| {
            node.filter(|node| index.labels.iter().any(|label| node.labels.contains(label))).map(Value::Node)
        });
        return Ok(covered.collect());
    }
    let ids = Vec::from_iter(keys.iter().map(|key| (NodeId(key.source), RelationshipId(key.id))));
    let covered = session.graph.relationships_from(&ids).await?.into_iter().map(|relationship| {
        relationship.filter(|relationship| index.labels.contains(&relationship.kind)).map(Value::Relationship)
    });
    Ok(covered.collect())
}

/// `None`: one of the nodes has to be read from the store. The search records what it depends on.
fn projected(projection: &Projection, ids: &[NodeId]) -> Option<Vec<Option<Arc<Node>>>> {
    let node = |id| projection.node(id).map(|node| Some(Arc::new(node)));
    ids.iter().map(|id| projection.find_node(*id).map_or(Some(None), node)).collect()
}

async fn scan(
    index: &SearchIndex,
    session: &mut DynContext<'_>,
    mut visitor: impl FnMut(&Value, &Map, &Meter) -> Result<(), Error> + Send,
) -> Result<(), Error> {
    let passes = if index.entity == EntityKind::Node { index.labels.len() } else { 1 };
    for pass in 0..passes {
        let mut after = None;
        loop {
            let entities: Vec<_> = if index.entity == EntityKind::Node {
                let filter = NodeFilter { labels: vec![Arc::clone(&index.labels[pass])], equal: Vec::new() };
                let mut page = session.graph.scan_nodes(&filter, after.as_deref()).await?;
                page.items
                    .retain(|node| !index.labels[..pass].iter().any(|label| node.labels.contains(label)));
                after = page.resume;
                page.items.into_iter().map(Value::Node).collect()
            } else {
                let page = session.graph.scan_relationships(&index.labels, after.as_deref()).await?;
                after = page.resume;
                page.items.into_iter().map(Value::Relationship).collect()
            };
            visit_page(entities, session, &mut visitor).await?;
            if after.is_none() {
                break;
            }
        }
    }
    Ok(())
}

async fn visit_page(
    entities: Vec<Value>,
    session: &mut DynContext<'_>,
    visitor: &mut (impl FnMut(&Value, &Map, &Meter) -> Result<(), Error> + Send),
) -> Result<(), Error> {
    for entity in entities {
        session.checkpoint(1).await?;
        let env = session.run.env();
        if env.check(&entity).is_ok() {
            visitor(&entity, env.properties(&entity)?, env.meter)?;
        }
    }
    Ok(())
}

pub(crate) fn entity_bytes(entity: &Value) -> usize {
    match entity {
        Value::Node(node) => node_bytes(node),
        Value::Relationship(relationship) => relationship_bytes(relationship),
        _ => 0,
    }
}
