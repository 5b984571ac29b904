//! The entities that an argument of APOC names: an entity, a numeric id, an element id, or a list of those.

use std::collections::BTreeSet;

use super::{
    handler::{Call, CallResult, rows},
    values::{as_integer, failed, items_of},
};
use crate::{
    EntityKind, Error, NodeId, RelationshipId, Value,
    executor::DynContext,
    model::{excerpt::excerpt, text::kind_name},
    show,
};

pub(super) async fn nodes(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    rows(resolve(EntityKind::Node, &call.arguments[0], session).await?.into_iter().map(|node| vec![node]))
}

pub(super) async fn relationships(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    rows(
        resolve(EntityKind::Relationship, &call.arguments[0], session)
            .await?
            .into_iter()
            .map(|relationship| vec![relationship]),
    )
}

/// A null item stays null.
pub(super) async fn resolve(
    kind: EntityKind,
    named: &Value,
    session: &mut DynContext<'_>,
) -> Result<Vec<Value>, Error> {
    let (items, what) = (items_of(named), if kind == EntityKind::Node { "node" } else { "relationship" });
    session.checkpoint(items.len()).await?;
    let parse = session.run.context.parse_element_id;
    let identity = |item: &Value| if let Value::String(id) = item { parse(id) } else { None };
    let ids = Vec::from_iter(BTreeSet::from_iter(items.iter().filter_map(as_integer)));
    let by_id = if ids.is_empty() { Vec::new() } else { session.entities_with_ids(kind, &ids).await? };
    let identities = Vec::from_iter(items.iter().filter_map(identity));
    let mut by_identity = match kind {
        _ if identities.is_empty() => Vec::new(),
        EntityKind::Node => {
            let ids = Vec::from_iter(identities.into_iter().map(NodeId));
            session.graph.nodes(&ids).await?.into_iter().map(|node| node.map(Value::Node)).collect()
        }
        EntityKind::Relationship => {
            let ids = Vec::from_iter(identities.into_iter().map(RelationshipId));
            session
                .graph
                .relationships(&ids)
                .await?
                .into_iter()
                .map(|found| found.map(Value::Relationship))
                .collect()
        }
    }
    .into_iter();
    let entity = |item: &Value| {
        let found = match (item, kind, as_integer(item)) {
            (Value::Null, ..)
            | (Value::Node(_), EntityKind::Node, _)
            | (Value::Relationship(_), EntityKind::Relationship, _) => Some(item.clone()),
            (Value::String(_), ..) => identity(item).and_then(|_| by_identity.next().flatten()),
            (.., Some(id)) => by_id[ids.partition_point(|other| *other < id)].first().cloned(),
            _ => {
                return Err(Error::type_mismatch(format!(
                    "Expected a {what}, its id or its element id, not {}",
                    kind_name(item)
                )));
            }
        };
        found.ok_or_else(|| failed(format!("There is no {what} with the id {}", excerpt(&show(item)))))
    };
    items.iter().map(entity).collect()
}
