//! One transaction's view of the graph, as the query engine sees it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kotoba_isolation::{
    Locality,
    commit::CommitError,
    errors::{failure, read_failure},
};
use kotoba_node::probe::{self, Event};
use kotoba_query::{
    Counted, CsvFiles, EntityKind, EntityRef, Error, Expansion, Failure, Fragment, GraphAdministration,
    GraphHost, GraphProcedure, GraphReads, GraphSchema, GraphWrites, Hop, Index, IndexKey, Map, Monitor,
    NameKind, Node, NodeFilter, NodeId, Page, Pool, PreciseGraph, Projection, Read, Relationship,
    RelationshipId, Scanned, Schema, SchemaChange, SearchIndex, TemporaryFiles, Termination, TransactionInfo,
    Unread, UserCommand, UserInfo, Value,
    databases::{DatabaseCommand, DatabaseInfo, RoleGrant},
    search::SearchView,
};
use kotoba_rpc::{
    error::ErrorCode,
    types::{Role, resources::NoProjection},
};
use kotoba_runtime::sleep_until;
use tokio::time::timeout;

use crate::transaction::Transaction;

impl Transaction {
    /// Replaces the indexes of a schema by those that the transaction's own commands leave.
    fn with_own_changes(&self, mut schema: Schema) -> Result<Schema, Failure> {
        if self.schema_draft().is_some() {
            schema.indexes = self.catalogue()?.indexes(EntityKind::Node);
        }
        Ok(schema)
    }

    /// Whether an index exists beyond this transaction. Any other has no contents, so a search scans.
    fn is_committed(&self, index: &SearchIndex) -> bool {
        !self.schema_draft().is_some_and(|draft| draft.creates(index))
    }

    /// Ends a batch of `IN TRANSACTIONS`, and begins the next. Returns whether it has committed.
    async fn next_batch(&mut self, commits: bool) -> Result<bool, Failure> {
        if !self.core.is_autocommit() {
            return Err(Failure::no_batches());
        }
        let (age, previous) = (self.age(), self.core.attempt());
        let (input, outcome) = match (self.input.take(), Box::new(self.take())) {
            (None, first) => (first, Ok(true)),
            (Some(input), _) if !commits => (input, Ok(false)),
            (Some(input), batch) => match Box::pin(batch.commit_as_batch()).await {
                Ok(()) => (input, Ok(true)),
                Err(CommitError::Cluster(error)) if error.code() == ErrorCode::Conflict => (input, Ok(false)),
                Err(error) => match Failure::from(error) {
                    // `ON ERROR` may go on after it.
                    refusal if refusal.code.starts_with("Neo.ClientError.S") => (input, Err(refusal)),
                    failure => return Err(failure),
                },
            },
        };
        let is_retry = commits && outcome == Ok(false);
        *self =
            self.manager.begin_current(&self.activity, is_retry.then_some(age)).await.map_err(|error| {
                match outcome {
                    Ok(true) => Failure {
                        code: Error::DATABASE,
                        message: format!("The last batch is committed, and no other can begin: {error}"),
                    },
                    _ => failure(error),
                }
            })?;
        self.core.set_autocommit(true);
        self.core.expect_writes();
        self.input = Some(input);
        probe::trace(Event::NextBatch {
            previous,
            attempt: self.core.attempt(),
            start_ts: self.core.timestamp(),
        });
        outcome
    }
}

impl GraphReads for Transaction {
    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        self.core.scan_nodes(filter, after).await
    }

    async fn scan_sorted_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Page<Arc<Node>>, Failure> {
        self.core.scan_sorted_nodes(filter, after, count).await
    }

    fn projection(&self) -> Option<Arc<Projection>> {
        self.core.projection()
    }

    fn want_indexes(&self, keys: &[IndexKey]) {
        self.core.want_indexes(keys);
    }

    fn records_reads(&self) -> bool {
        self.core.records_reads()
    }

    fn record_read(&mut self, read: Read) {
        self.core.record_read(read);
    }

    async fn find_nodes(&mut self, filters: &[NodeFilter]) -> Result<Vec<Vec<Arc<Node>>>, Failure> {
        self.core.find_nodes(filters).await
    }

    async fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        self.core.scan_relationships(kinds, after).await
    }

    async fn scan_relationships_without(
        &mut self,
        kinds: &[Arc<str>],
        unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        self.core.scan_relationships_without(kinds, unread, after).await
    }

    async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure> {
        self.core.nodes(ids).await
    }

    async fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        self.core.relationships(ids).await
    }

    async fn relationships_from(
        &mut self,
        ids: &[(NodeId, RelationshipId)],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        self.core.relationships_from(ids).await
    }

    async fn numeric_ids(&mut self, entities: &[EntityRef]) -> Result<Vec<i64>, Failure> {
        self.core.numeric_ids(entities).await
    }

    async fn seek_numeric_ids(&mut self, kind: EntityKind, ids: &[i64]) -> Result<Vec<Vec<Value>>, Failure> {
        self.core.seek_numeric_ids(kind, ids).await
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        self.core.expand(expansion, after).await
    }

    async fn expand_without(
        &mut self,
        expansion: &Expansion,
        unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, Failure> {
        self.core.expand_without(expansion, unread, after).await
    }

    fn precise(&mut self) -> Option<&mut dyn PreciseGraph> {
        self.core.precise()
    }

    fn is_spread(&self) -> bool {
        let manager = &self.manager;
        match self.core.snapshot().locality() {
            Locality::SharedSnapshot => false,
            Locality::Closed => !manager.router.partitions().all(|partition| manager.router.holds(partition)),
            Locality::Distributed => manager
                .router
                .partitions()
                .any(|partition| manager.router.leader_of(partition, 0) != Some(manager.router.peer())),
        }
    }

    async fn scan_through(
        &mut self,
        labels: &[Arc<str>],
        fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> Result<Scanned, Failure> {
        loop {
            match self.nodes_through(labels, fragment, after).await {
                Ok(page) => return Ok(page),
                Err(error) => self.core.shrink_pages(error)?,
            }
        }
    }

    fn estimate(&self, counted: Counted<'_>) -> Option<u64> {
        // The planner has no checkpoints of its own. The next checkpoint repeats any failure.
        let _ = self.activity.check();
        self.manager.cardinality.estimate(counted)
    }

    fn why_no_projection(&self) -> Option<&'static str> {
        self.manager
            .why_no_projection()
            .filter(|_| self.core.projection().is_none())
            .map(NoProjection::reason)
    }

    async fn knows_name(&mut self, kind: NameKind, name: &Arc<str>) -> Option<bool> {
        self.is_name_used(kind, name).await
    }

    async fn read_as_of(&mut self, point: &Value) -> Result<(), Failure> {
        let point = self.manager.point_in_time(point).map_err(failure)?;
        Box::pin(self.begin_historical_read(point)).await.map_err(failure)
    }
}

impl GraphWrites for Transaction {
    fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>> {
        self.core.pending_deletes()
    }

    fn expect_changes(&mut self) {
        self.core.expect_changes();
    }

    async fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, Failure> {
        self.core.create_node(labels, properties).await
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        self.core.create_relationship(kind, start, end, properties).await
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        self.core.set_node(node).await
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        self.core.set_relationship(relationship).await
    }

    fn expect_deletion(&mut self, relationship: &Relationship) {
        self.core.expect_deletion(relationship);
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        self.core.delete_relationship(id).await
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        self.core.delete_node(id).await
    }

    async fn end_changes(&mut self) -> Result<(), Failure> {
        self.check_unmixed()?;
        let defers_uniqueness = self.activity.client.defers_uniqueness;
        if !self.core.has_separate_statements()
            || defers_uniqueness.or_cluster(|| self.manager.settings().defers_uniqueness())
        {
            return Ok(());
        }
        Box::pin(self.core.check_statement()).await.map_err(failure)
    }

    async fn commit_batch(&mut self) -> Result<bool, Failure> {
        self.next_batch(true).await
    }

    async fn roll_back_batch(&mut self) -> Result<(), Failure> {
        self.next_batch(false).await.map(drop)
    }

    fn keeps_input_snapshot(&self) -> bool {
        true
    }

    fn swap_input_snapshot(&mut self) {
        if let Some(mut other) = self.input.take() {
            std::mem::swap(self, &mut *other);
            self.input = Some(other);
        }
    }
}

impl GraphSchema for Transaction {
    async fn schema(&mut self) -> Result<Schema, Failure> {
        let schema = self.core.schema().await?;
        self.with_own_changes(schema)
    }

    async fn contents(&mut self) -> Result<Schema, Failure> {
        let schema = self.core.contents().await?;
        self.with_own_changes(schema)
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        Ok(self.catalogue()?.search_indexes)
    }

    async fn search_view(&mut self, index: &SearchIndex) -> Result<Option<SearchView>, Failure> {
        if self.is_committed(index) { self.core.search_view(index).await } else { Ok(None) }
    }

    async fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        self.defer_schema_change(EntityKind::Node, change)
    }

    fn relationship_indexes(&self) -> Result<Vec<Index>, Failure> {
        Ok(self.catalogue()?.indexes(EntityKind::Relationship))
    }

    async fn change_relationship_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        self.defer_schema_change(EntityKind::Relationship, change)
    }

    async fn await_search_indexes(
        &mut self,
        indexes: &[SearchIndex],
        within: Duration,
    ) -> Result<bool, Failure> {
        let committed = Vec::from_iter(indexes.iter().filter(|index| self.is_committed(index)).cloned());
        Ok(timeout(within, Box::pin(self.await_built(&committed))).await.is_ok())
    }

    async fn create_search_index(&mut self, index: SearchIndex, if_missing: bool) -> Result<bool, Failure> {
        self.defer_search_index(index, if_missing)
    }
}

impl GraphAdministration for Transaction {
    async fn transactions(&mut self) -> Result<Vec<TransactionInfo>, Failure> {
        Ok(self.manager.list(&self.activity.client.login).await)
    }

    async fn terminate_transactions(&mut self, ids: &[Arc<str>]) -> Result<Vec<Termination>, Failure> {
        self.activity.begin_effect()?;
        Ok(self.manager.terminate(ids, &self.activity.client.login).await)
    }

    fn current_user(&self) -> Result<UserInfo, Failure> {
        self.manager.current_user(&self.activity.client.login).map_err(failure)
    }

    fn roles(&self) -> Vec<String> {
        Vec::from(Role::ALL.map(|role| role.to_string()))
    }

    async fn users(&mut self) -> Result<Vec<UserInfo>, Failure> {
        let changes = self.administration().map(|draft| &draft.users);
        Box::pin(self.manager.list_users_with(&self.activity.client.login, changes)).await.map_err(failure)
    }

    async fn databases(&mut self) -> Result<Option<Vec<DatabaseInfo>>, Failure> {
        let mut listed = self.manager.databases().map_err(failure)?.list(&self.activity.client.login).await;
        if let Some(draft) = self.administration() {
            draft.show(&mut listed);
        }
        Ok(Some(listed))
    }

    async fn role_grants(&mut self, user: Option<&str>) -> Result<Vec<RoleGrant>, Failure> {
        self.manager
            .databases()
            .and_then(|all| all.role_grants(&self.activity.client.login, user, self.administration()))
            .map_err(failure)
    }

    fn edition(&self) -> String {
        self.manager.settings().edition().to_owned()
    }

    async fn change_databases(&mut self, command: DatabaseCommand) -> Result<bool, Failure> {
        let (databases, login) =
            (self.manager.databases().map_err(failure)?, self.activity.client.login.clone());
        if Box::pin(databases.branches_before_an_erasure(&login, &command)).await {
            let description = "A node whose history was erased since is copied in its earliest remaining version, even if it was created later. \
                               A relationship whose history was erased is left out.";
            self.warn(
                "History.Erased",
                "There was an erasure after this point in time.",
                description.to_owned(),
            );
        }
        Box::pin(databases.defer_command(&login, self.begin_administration()?, command)).await
    }

    async fn change_users(&mut self, command: UserCommand) -> Result<bool, Failure> {
        let (databases, login) =
            (self.manager.databases().map_err(failure)?, self.activity.client.login.clone());
        Box::pin(databases.defer_user_command(&login, self.begin_administration()?, command))
            .await
            .map_err(failure)
    }
}

impl GraphHost for Transaction {
    fn pool(&self) -> Pool {
        self.core.pool()
    }

    fn monitor(&self) -> Option<Arc<dyn Monitor>> {
        self.core.monitor()
    }

    fn procedure_host(&mut self) -> Option<&mut dyn kotoba_query::ProcedureHost> {
        Some(self)
    }

    fn temporary_files(&self) -> Option<Arc<dyn TemporaryFiles>> {
        self.manager.files.temporary.clone()
    }

    fn csv_files(&self) -> Option<Arc<dyn CsvFiles>> {
        self.manager.files.csv.clone()
    }

    async fn sleep(&mut self, duration: Duration) -> Result<(), Failure> {
        sleep_until(tokio::time::Instant::now().checked_add(duration)).await;
        Ok(())
    }

    async fn call_procedure(
        &mut self,
        procedure: GraphProcedure,
        arguments: &[Value],
        after: Option<&[u8]>,
    ) -> Result<Page<Vec<Value>>, Failure> {
        Box::pin(self.call_graph_procedure(procedure, arguments, after)).await.map_err(read_failure)
    }

    fn take_notifications(&mut self) -> Vec<kotoba_query::Notification> {
        self.effects.as_mut().map(|effects| std::mem::take(&mut effects.notifications)).unwrap_or_default()
    }
}
