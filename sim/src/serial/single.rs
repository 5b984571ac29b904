//! Single writes: operations outside a transaction.

use super::{
    graph::{Entity, Graph, Id},
    pattern::Element,
    statement::Change,
};

#[derive(Clone, Debug)]
pub(crate) enum SingleWrite {
    /// Repeated with the same content, it finds the node or revives it.
    CreateNode(Entity),
    UpdateNode(Element, Change),
    DeleteNode(Element),
    CreateRelationship(Entity, [Element; 2]),
    UpdateRelationship(Element, Change),
    DeleteRelationship(Element),
}

impl SingleWrite {
    /// Returns whether the write can succeed on this graph.
    ///
    /// A relationship's end node lies in another partition, whose clock may be lower. So a write may follow the deletion of that
    /// node in timestamp order, and then has no visible effect.
    pub(crate) fn run(&self, graph: &mut Graph, operation: Id) -> bool {
        let exists = |element: &Element| graph.entities.contains_key(&element.id);
        match self {
            Self::UpdateNode(node, _) | Self::DeleteNode(node) | Self::CreateRelationship(_, [node, _])
                if !exists(node) =>
            {
                return false;
            }
            Self::CreateNode(node) => _ = graph.entities.entry(node.id()).or_insert_with(|| node.clone()),
            Self::CreateRelationship(relationship, [start, end]) => {
                if exists(end) {
                    graph.create_relationship(relationship.clone(), [start.id, end.id]);
                }
            }
            Self::UpdateNode(element, change) | Self::UpdateRelationship(element, change) => {
                if let Some(entity) = graph.entities.get_mut(&element.id) {
                    change.apply(entity, operation);
                }
            }
            Self::DeleteNode(element) | Self::DeleteRelationship(element) => graph.delete(element.id),
        }
        true
    }
}
