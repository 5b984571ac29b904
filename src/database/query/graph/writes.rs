//! Writes of nodes and relationships, and the batches of `IN TRANSACTIONS`.

use std::{collections::BTreeSet, sync::Arc};

use crate::model::{
    error::{Error, Failure},
    value::{Map, Node, NodeId, Relationship, RelationshipId},
};

/// The writes of a [`Graph`](super::Graph).
pub trait GraphWrites: Send {
    /// Creates a node with a permanent id.
    fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> impl Future<Output = Result<Arc<Node>, Failure>> + Send;

    /// Creates a relationship between two existing nodes.
    fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> impl Future<Output = Result<Arc<Relationship>, Failure>> + Send;

    /// Replaces a node's labels and properties.
    fn set_node(&mut self, node: Node) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Replaces a relationship's properties.
    fn set_relationship(
        &mut self,
        relationship: Relationship,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// A relationship is about to be deleted, which the statement may have read from the projection.
    fn expect_deletion(&mut self, _relationship: &Relationship) {}

    /// Deletes a relationship.
    fn delete_relationship(&mut self, id: RelationshipId)
    -> impl Future<Output = Result<(), Failure>> + Send;

    /// Deletes a node. The statement has checked that it has no relationships.
    fn delete_node(&mut self, id: NodeId) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Nodes that the transaction has deleted while they still had relationships. Statements strip such a node of its labels
    /// and properties, keep it in this set, and delete it once its relationships are gone. The transaction must not commit
    /// unless the set is empty. `None`: each statement fails at its end if it leaves such a node.
    fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>> {
        None
    }

    /// Called before a statement that may write.
    fn expect_changes(&mut self) {}

    /// Called after such a statement's last write. An error fails the statement.
    fn end_changes(&mut self) -> impl Future<Output = Result<(), Failure>> + Send {
        async { Ok(()) }
    }

    /// Commits the writes, and continues as a new transaction. Returns false after a conflict, which discards the writes so that the batch
    /// can be retried.
    fn commit_batch(&mut self) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Err(Failure::no_batches()) }
    }

    /// Discards what was changed since [`GraphWrites::commit_batch`], whether that has succeeded or not, and goes on as a new transaction.
    fn roll_back_batch(&mut self) -> impl Future<Output = Result<(), Failure>> + Send {
        let message = "This graph cannot roll a batch back: leave out ON ERROR".to_owned();
        async { Err(Failure { code: Error::SEMANTIC, message }) }
    }

    /// Whether the first [`GraphWrites::commit_batch`] sets the statement's snapshot aside, so that its input can be read on between
    /// batches. Otherwise all input is read before the first one.
    fn keeps_input_snapshot(&self) -> bool {
        false
    }

    /// Switches from the next batch's transaction to that snapshot, or back.
    fn swap_input_snapshot(&mut self) {}
}
