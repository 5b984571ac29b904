//! An in-memory database that varies what the planner and the executor see of it. No result may depend on that.

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::Arc,
    task::{self, Poll, Waker},
};

use kotoba_cypher_model::scan_all;
use kotoba_db_cluster::query::{
    Context, Counted, EntityKind, Expansion, Failure, Fragment, GraphAdministration, GraphHost, GraphReads,
    GraphSchema, GraphWrites, Hop, IndexKey, Map, MemoryGraph, Node, NodeFilter, NodeId, Page, Projection,
    ProjectionEditor, Relationship, RelationshipId, Scanned, Schema, SchemaChange, SearchIndex, Statement,
    Value,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::tck::Scene;

pub(crate) const CONSTRAINT_FAILED: &str = "Neo.ClientError.Schema.ConstraintValidationFailed";

/// Runs a future that yields but never waits.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut task::Context::from_waker(Waker::noop())) {
            return value;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Conditions {
    estimates: Estimates,
    finds_any_value: bool,
    /// Scans apply fragments, as remote partitions do.
    is_spread: bool,
    page_size: usize,
    /// Pages list their items backwards: a graph promises no order.
    is_reversed: bool,
    projection: Option<Projected>,
}

/// What a projection has beside the topology. Its pages have the size of the graph's.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Projected {
    Nothing,
    Columns,
    /// And an index on every property, and on every pair of the first few.
    Indexes,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Estimates {
    Unknown,
    /// The true counts at the start of the transaction.
    Exact,
    /// Arbitrary counts from a seed.
    Wrong(u64),
}

impl Conditions {
    pub(crate) const PLAIN: Self = Self {
        estimates: Estimates::Unknown,
        finds_any_value: false,
        is_spread: false,
        page_size: usize::MAX,
        is_reversed: false,
        projection: None,
    };
    pub(crate) const PROJECTION: Self = Self { projection: Some(Projected::Indexes), ..Self::CLUSTER };
    pub(crate) const PROJECTIONS: [Self; 4] = [
        Self::PROJECTION,
        Self { projection: Some(Projected::Columns), ..Self::CLUSTER },
        Self { page_size: 2, ..Self::PROJECTION },
        Self { projection: Some(Projected::Nothing), page_size: 2, ..Self::CLUSTER },
    ];
    pub(crate) const CLUSTER: Self =
        Self { estimates: Estimates::Exact, finds_any_value: true, is_spread: true, ..Self::PLAIN };
    /// One plain source, one projection with indexes, and one cluster that misleads the planner.
    pub(crate) const EXTREMES: [Self; 3] = [Self::PLAIN, Self::PROJECTION, Self::ALL[7]];
    pub(crate) const ALL: [Self; 9] = [
        Self::PROJECTIONS[0],
        Self::PROJECTIONS[1],
        Self::PROJECTIONS[2],
        Self::PROJECTIONS[3],
        Self::PLAIN,
        Self::CLUSTER,
        Self { estimates: Estimates::Wrong(1), page_size: 1, ..Self::PLAIN },
        Self { estimates: Estimates::Wrong(2), page_size: 2, is_reversed: true, ..Self::CLUSTER },
        Self { estimates: Estimates::Wrong(3), finds_any_value: true, is_reversed: true, ..Self::PLAIN },
    ];

    /// The part of an inner page that a position selects.
    fn cut<T>(self, mut page: Page<T>, Position { offset, inner }: Position<'_>) -> Page<T> {
        if self.is_reversed {
            page.items.reverse();
        }
        let end = offset.saturating_add(self.page_size);
        let resume = if end < page.items.len() {
            Some(Position { offset: end, inner }.encode())
        } else {
            page.resume.map(|next| Position { offset: 0, inner: Some(&next) }.encode())
        };
        Page { items: page.items.into_iter().take(end).skip(offset).collect(), resume }
    }
}

/// An offset into a page of the inner graph.
#[derive(Clone, Copy, Default)]
struct Position<'a> {
    offset: usize,
    inner: Option<&'a [u8]>,
}

impl<'a> Position<'a> {
    fn decode(bytes: Option<&'a [u8]>) -> Self {
        bytes.and_then(<[u8]>::split_first_chunk).map_or_else(Self::default, |(offset, inner)| Self {
            offset: usize::from_le_bytes(*offset),
            inner: Some(inner).filter(|inner| !inner.is_empty()),
        })
    }

    fn encode(self) -> Vec<u8> {
        [&self.offset.to_le_bytes(), self.inner.unwrap_or_default()].concat()
    }
}

pub(crate) struct Database {
    graph: MemoryGraph,
    conditions: Conditions,
}

impl Database {
    pub(crate) fn new(conditions: Conditions) -> Self {
        Self { graph: MemoryGraph::new(), conditions }
    }

    /// The rows of a statement, and the codes of its notifications.
    pub(crate) fn run(&mut self, text: &str) -> (Vec<Vec<Value>>, Vec<Arc<str>>) {
        block_on(async {
            let mut transaction = self.begin().await.unwrap();
            let mut cursor = Statement::parse(text)
                .expect(text)
                .run(&mut transaction, Map::new(), Context::default())
                .await
                .expect(text);
            let rows = cursor.next(usize::MAX - 1).await.expect(text);
            let codes =
                cursor.notifications().iter().map(|notification| Arc::clone(&notification.code)).collect();
            cursor.finish().await.expect(text);
            self.commit(transaction).await.unwrap();
            (rows, codes)
        })
    }
}

impl Scene for Database {
    type Graph = Transaction;

    async fn begin(&mut self) -> Result<Transaction, Failure> {
        let snapshot = scan_all(&mut self.graph).await?;
        Ok(Transaction {
            graph: self.graph.clone(),
            before_batch: None,
            conditions: self.conditions,
            snapshot,
            pending_deletes: BTreeSet::new(),
        })
    }

    async fn commit(&mut self, transaction: Transaction) -> Result<(), Failure> {
        transaction.check_deletes()?;
        self.graph = transaction.graph;
        Ok(())
    }
}

pub(crate) struct Transaction {
    graph: MemoryGraph,
    before_batch: Option<MemoryGraph>,
    conditions: Conditions,
    snapshot: (Vec<Arc<Node>>, Vec<Arc<Relationship>>),
    pending_deletes: BTreeSet<NodeId>,
}

impl Transaction {
    fn check_deletes(&self) -> Result<(), Failure> {
        if self.pending_deletes.is_empty() {
            return Ok(());
        }
        Err(Failure { code: CONSTRAINT_FAILED, message: "A deleted node still has relationships".to_owned() })
    }
}

impl GraphReads for Transaction {
    /// It also has the writes of earlier statements.
    fn projection(&self) -> Option<Arc<Projection>> {
        let projected = self.conditions.projection.filter(|_| self.pending_deletes.is_empty())?;
        let (nodes, relationships) = block_on(scan_all(&mut self.graph.clone())).unwrap();
        let mut editor = ProjectionEditor::with_page_size(self.conditions.page_size);
        nodes.iter().for_each(|node| editor.put_node(node));
        relationships.iter().for_each(|relationship| assert!(editor.put_relationship(relationship)));
        match projected {
            Projected::Nothing => assert!(!editor.shrink_to(0) || nodes.is_empty()),
            Projected::Columns => {}
            Projected::Indexes => {
                let projection = editor.snapshot();
                let names = Vec::from_iter(projection.property_names());
                let few = || names.iter().take(3);
                let pairs = few()
                    .flat_map(|a| few().filter(move |b| a != *b).map(move |b| vec![a.clone(), b.clone()]));
                for properties in names.iter().map(|name| vec![name.clone()]).chain(pairs) {
                    for kind in [EntityKind::Node, EntityKind::Relationship] {
                        for tag in projection.tags(kind).into_iter().map(Some).chain([None]) {
                            editor.add_index(
                                &IndexKey { kind, tag, properties: properties.clone() },
                                usize::MAX,
                            );
                        }
                    }
                }
            }
        }
        Some(Arc::new(editor.snapshot()))
    }

    fn is_spread(&self) -> bool {
        self.conditions.is_spread
    }

    fn estimate(&self, counted: Counted<'_>) -> Option<u64> {
        let (nodes, relationships) = &self.snapshot;
        Some(match (self.conditions.estimates, counted) {
            (Estimates::Unknown, _) => return None,
            (Estimates::Exact, Counted::Nodes(label)) => {
                nodes.iter().filter(|node| node.labels.contains(label)).count() as u64
            }
            (Estimates::Exact, Counted::Relationships(kind)) => {
                relationships.iter().filter(|found| *found.kind == *kind).count() as u64
            }
            (Estimates::Wrong(seed), Counted::Nodes(name) | Counted::Relationships(name)) => {
                let hash = xxh3_64_with_seed(name.as_bytes(), seed << 32 | nodes.len() as u64);
                [0, 1, 30, 1_000, 10_000_000][(hash % 5) as usize]
            }
        })
    }

    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        let position = Position::decode(after);
        Ok(self.conditions.cut(self.graph.scan_nodes(filter, position.inner).await?, position))
    }

    /// Half of each page goes through the fragment. If that fails, the statement gets the nodes and meets the error itself.
    async fn scan_through(
        &mut self,
        labels: &[Arc<str>],
        fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> Result<Scanned, Failure> {
        let filter = NodeFilter { labels: labels.to_vec(), equal: Vec::new() };
        let Page { items, resume } = self.scan_nodes(&filter, after).await?;
        let (remote, local) = items.split_at(items.len() / 2);
        let received = Fragment::parse(fragment.text(), fragment.parameters().clone()).unwrap();
        Ok(match received.apply(remote.to_vec(), Context::default(), self.pool()) {
            Ok(rows) => Scanned { rows, nodes: local.to_vec(), resume },
            Err(_) => Scanned { rows: Vec::new(), nodes: items, resume },
        })
    }

    async fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        let position = Position::decode(after);
        Ok(self.conditions.cut(self.graph.scan_relationships(kinds, position.inner).await?, position))
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        let position = Position::decode(after);
        Ok(self.conditions.cut(self.graph.expand(expansion, position.inner).await?, position))
    }

    async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure> {
        self.graph.nodes(ids).await
    }

    async fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        self.graph.relationships(ids).await
    }
}

impl GraphWrites for Transaction {
    fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>> {
        Some(&mut self.pending_deletes)
    }

    /// Lets `IN TRANSACTIONS` run. Unlike a cluster, this keeps no batch of a statement that fails.
    async fn commit_batch(&mut self) -> Result<bool, Failure> {
        self.check_deletes()?;
        self.before_batch = Some(self.graph.clone());
        Ok(true)
    }

    async fn roll_back_batch(&mut self) -> Result<(), Failure> {
        self.graph = self.before_batch.clone().unwrap();
        self.pending_deletes.clear();
        Ok(())
    }

    async fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, Failure> {
        self.graph.create_node(labels, properties).await
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        self.graph.create_relationship(kind, start, end, properties).await
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        self.graph.set_node(node).await
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        self.graph.set_relationship(relationship).await
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        self.graph.delete_relationship(id).await
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        self.graph.delete_node(id).await
    }
}

impl GraphSchema for Transaction {
    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        self.graph.search_indexes()
    }

    async fn create_search_index(&mut self, index: SearchIndex, if_missing: bool) -> Result<bool, Failure> {
        self.graph.create_search_index(index, if_missing).await
    }

    async fn schema(&mut self) -> Result<Schema, Failure> {
        Ok(Schema { finds_any_value: self.conditions.finds_any_value, ..self.graph.schema().await? })
    }

    async fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        self.graph.change_schema(change).await
    }
}

impl GraphAdministration for Transaction {}

impl GraphHost for Transaction {}
