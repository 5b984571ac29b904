//! The graph as a statement sees it: that of one transaction.

use std::{collections::BTreeSet, sync::Arc};

use super::{Transaction, blocks::check_names, values::to_properties};
use crate::{
    error::{ClusterError, statement_code},
    query::{
        Expansion, Failure, Graph, Hop, Map, Node, NodeFilter, NodeId, Page, Relationship, RelationshipId,
        Schema, SchemaChange,
    },
};

/// What a driver is told.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn failure(error: ClusterError) -> Failure {
    Failure { code: statement_code(&error), message: error.to_string() }
}

impl Graph for Transaction {
    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        self.nodes_like(filter, after).await.map_err(failure)
    }

    async fn find_nodes(&mut self, filters: &[NodeFilter]) -> Result<Vec<Vec<Arc<Node>>>, Failure> {
        self.nodes_like_each(filters).await.map_err(failure)
    }

    async fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        self.find_edges(kinds, after).await.map_err(failure)
    }

    async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure> {
        self.nodes_named(ids).await.map_err(failure)
    }

    async fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        self.edges_named(ids).await.map_err(failure)
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        self.hops(expansion, after).await.map_err(failure)
    }

    async fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, Failure> {
        self.new_node(labels, properties).map_err(failure)
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        self.new_edge(kind, start, end, properties).await.map_err(failure)
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        to_properties(&node.properties).and_then(|_| check_names(node.labels.iter())).map_err(failure)?;
        self.changes.set_node(node);
        Ok(())
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        to_properties(&relationship.properties).map_err(failure)?;
        self.changes.set_edge(relationship);
        Ok(())
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        if !self.changes.delete_edge(id) {
            // Reading it tells where it lies.
            self.edges_named(&[id]).await.map_err(failure)?;
            self.changes.delete_edge(id);
        }
        Ok(())
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        self.changes.delete_node(id);
        Ok(())
    }

    async fn schema(&mut self) -> Result<Schema, Failure> {
        Ok(Schema { finds_any_value: true, ..Schema::default() })
    }

    async fn contents(&mut self) -> Result<Schema, Failure> {
        let names = self.names().await.map_err(failure)?;
        Ok(Schema { finds_any_value: true, ..names })
    }

    async fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        let (code, message) = match change {
            // Nodes with labels are found by all of their properties without.
            SchemaChange::Create { index, .. } if !index.is_unique => return Ok(false),
            SchemaChange::Drop { if_there: true, .. } => return Ok(false),
            SchemaChange::Drop { name, .. } => {
                let message =
                    format!("there is no index or constraint {name}: with IF EXISTS that is no error");
                ("Neo.DatabaseError.Schema.SchemaRuleNotFound", message)
            }
            SchemaChange::Create { index, .. } => {
                let message = format!(
                    "constraint {} cannot be created: this version has none. MERGE makes one node however many clients do \
                     it at once",
                    index.name
                );
                ("Neo.ClientError.Statement.NotSupported", message)
            }
        };
        Err(Failure { code, message })
    }
}
