//! The graph as a statement sees it: that of one transaction.

use std::{collections::BTreeSet, sync::Arc};

use super::{Transaction, blocks::check_names, values::to_properties};
use crate::{
    error::{ClusterError, ErrorCode, statement_code},
    query::{
        Counted, Error, Expansion, Failure, Fragment, Graph, Hop, Map, Node, NodeFilter, NodeId, Page, Pool,
        Relationship, RelationshipId, Scanned, Schema, SchemaChange,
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

    fn is_spread(&self) -> bool {
        let shell = &self.shell;
        !self.is_alone
            && shell.has_errands()
            && shell.partitions().any(|partition| shell.leader_of(partition, 0) != Some(shell.peer()))
    }

    async fn scan_through(
        &mut self,
        labels: &[Arc<str>],
        fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> Result<Scanned, Failure> {
        self.nodes_through(labels, fragment, after).await.map_err(failure)
    }

    fn estimate(&self, counted: Counted<'_>) -> Option<u64> {
        self.shell.estimate(counted)
    }

    fn pool(&self) -> Pool {
        self.shell.pool.clone()
    }

    fn expect_changes(&mut self) {
        self.expects_changes = true;
    }

    async fn commit_batch(&mut self) -> Result<bool, Failure> {
        if !self.is_of_one_statement {
            return Err(Failure::no_batches());
        }
        // Something has to stand in its place meanwhile, and only what begins after the commit sees it.
        let (age, empty) = (self.age(), self.shell.begin().await.map_err(failure)?);
        let is_committed = match Box::pin(std::mem::replace(self, empty).commit()).await {
            Ok(()) => true,
            Err(error) if error.code() == ErrorCode::Conflict => false,
            Err(error) => return Err(failure(error)),
        };
        *self =
            self.shell.begin_again((!is_committed).then_some(age)).await.map_err(
                |error| match is_committed {
                    true => Failure {
                        code: Error::DATABASE,
                        message: format!("The last batch is committed, and no other can begin: {error}"),
                    },
                    false => failure(error),
                },
            )?;
        (self.is_of_one_statement, self.expects_changes) = (true, true);
        Ok(is_committed)
    }

    async fn find_nodes(&mut self, filters: &[NodeFilter]) -> Result<Vec<Vec<Arc<Node>>>, Failure> {
        self.nodes_like_each(filters).await.map_err(|error| match error.code() {
            ErrorCode::TooLarge => Failure { code: Error::MEMORY, message: error.to_string() },
            _ => failure(error),
        })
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
        let node = self.new_node(labels, properties).map_err(failure)?;
        self.changes.check("CREATE").map(|()| node)
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        let edge = self.new_edge(kind, start, end, properties).await.map_err(failure)?;
        self.changes.check("CREATE").map(|()| edge)
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        to_properties(&node.properties).and_then(|_| check_names(node.labels.iter())).map_err(failure)?;
        self.changes.set_node(node);
        self.changes.check("SET")
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        to_properties(&relationship.properties).map_err(failure)?;
        self.changes.set_edge(relationship);
        self.changes.check("SET")
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        self.changes.delete_edge(id);
        self.changes.check("DELETE")
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        self.changes.delete_node(id);
        self.changes.check("DELETE")
    }

    async fn schema(&mut self) -> Result<Schema, Failure> {
        let indexes = self.shell.indexes().map_err(failure)?;
        Ok(Schema { indexes, finds_any_value: true, ..Schema::default() })
    }

    async fn contents(&mut self) -> Result<Schema, Failure> {
        let names = self.names().await.map_err(failure)?;
        Ok(Schema { indexes: self.schema().await?.indexes, finds_any_value: true, ..names })
    }

    async fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        Box::pin(self.shell.change_schema(change)).await
    }
}
