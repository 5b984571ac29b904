//! Scans and indexes give Lucene's terms, matches and scores. `tests/lucene/run` makes the cases.
#![cfg(feature = "fulltext")]
#![cfg(test)]

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    task::{self, Poll, Waker},
};

use kotoba_db_cluster_search::{IndexDirectory, IndexWriter, open};
use kotoba_query::{
    Analyzer, Context, Error, Expansion, Failure, Graph, GraphAdministration, GraphHost, GraphReads,
    GraphSchema, GraphWrites, Hop, Map, MemoryGraph, Node, NodeFilter, NodeId, Page, Relationship,
    RelationshipId, Schema, SchemaChange, SearchIndex, SearchKind, Statement, Value,
    search::{EntityKey, SearchView, Terms},
};
use serde::Deserialize;
use tempfile::TempDir;

/// Lucene scores in single precision.
const TOLERANCE: f64 = 1e-5;

#[derive(Deserialize)]
enum Line {
    /// Begins an index with this analyzer.
    Index(String),
    Terms(String, Terms),
    Document(BTreeMap<String, String>),
    /// With the option `analyzer`, and unless it is refused, the documents and any scores that are comparable.
    Query(String, Option<String>, Option<Vec<(i64, Option<f64>)>>),
}

#[test]
fn scans_and_indexes_agree_with_lucene() {
    let default = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/lucene/recorded.jsonl");
    let cases = std::fs::read_to_string(std::env::var("LUCENE_CASES").as_deref().unwrap_or(default)).unwrap();
    let search = "CALL db.index.fulltext.queryNodes('i', $query, {analyzer: $option}) YIELD node, score RETURN node.k AS k, score ORDER BY k";
    let search = Statement::parse(search).unwrap();
    let (mut indexed, mut differences, mut hits) = (IndexedGraph::new("standard"), Vec::new(), 0);
    for (number, line) in (1..).zip(cases.lines()) {
        let analyzer = indexed.analyzer;
        let mut differs =
            |seen: String| differences.push(format!("line {number}, {analyzer:?}: {line}\n  here: {seen}"));
        match serde_json::from_str(line).expect(line) {
            Line::Index(analyzer) => indexed = IndexedGraph::new(&analyzer),
            Line::Document(texts) => indexed.add(texts),
            Line::Terms(text, expected) => {
                let terms = analyzer.property_terms(Some(&string(text)));
                if terms != expected {
                    differs(format!("{terms:?}"));
                }
            }
            Line::Query(query, option, expected) => {
                let parameters = Map::from([
                    ("query".into(), string(query)),
                    ("option".into(), option.map_or(Value::Null, string)),
                ]);
                let rows = run(&search, &mut indexed.graph, parameters.clone()).ok();
                assert_eq!(
                    run(&search, &mut indexed, parameters).ok(),
                    rows,
                    "the index and a scan differ: {line}"
                );
                hits += rows.as_ref().map_or(0, Vec::len);
                if rows.as_ref().map(Vec::len) != expected.as_ref().map(Vec::len)
                    || !rows
                        .iter()
                        .flatten()
                        .zip(expected.into_iter().flatten())
                        .all(|(row, hit)| is_hit(row, hit))
                {
                    differs(format!("{rows:?}"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
    assert!(hits > 0);
}

fn is_hit(row: &[Value], (document, expected): (i64, Option<f64>)) -> bool {
    let [Value::Integer(k), Value::Float(score)] = row else { return false };
    *k == document && expected.is_none_or(|expected| (score - expected).abs() <= TOLERANCE * expected)
}

fn string(text: String) -> Value {
    Value::String(text.into())
}

fn run(statement: &Statement, graph: impl Graph, parameters: Map) -> Result<Vec<Vec<Value>>, Error> {
    block_on(async { statement.run(graph, parameters, Context::default()).await?.next(usize::MAX).await })
}

/// Runs a future that yields but never waits.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut task::Context::from_waker(Waker::noop())) {
            return value;
        }
    }
}

/// A graph whose searches use an index. Those of the inner one scan.
struct IndexedGraph {
    graph: MemoryGraph,
    analyzer: Analyzer,
    documents: i64,
    writer: Box<dyn IndexWriter>,
    _directory: TempDir,
}

impl IndexedGraph {
    fn new(analyzer: &str) -> Self {
        let (mut graph, directory) = (MemoryGraph::new(), tempfile::tempdir().unwrap());
        let options = format!("{{indexConfig: {{`fulltext.analyzer`: '{analyzer}'}}}}");
        let create = format!("CREATE FULLTEXT INDEX i FOR (n:L) ON EACH [n.t, n.u] OPTIONS {options}");
        run(&Statement::parse(&create).unwrap(), &mut graph, Map::new()).unwrap();
        let index = graph.search_indexes().unwrap().remove(0);
        let SearchKind::FullText(analyzer) = index.kind else { unreachable!() };
        let files = IndexDirectory { path: directory.path().join("index"), reserve_bytes: 0 };
        let (writer, _) = open(&index, Some(files)).unwrap();
        // Document -1 has no text, so that not even `*:*` finds it.
        let mut indexed = Self { graph, analyzer, documents: -1, writer, _directory: directory };
        indexed.add(BTreeMap::new());
        indexed
    }

    fn add(&mut self, texts: BTreeMap<String, String>) {
        let mut properties = Map::from([("k".into(), Value::Integer(self.documents))]);
        properties.extend(texts.into_iter().map(|(name, text)| (name.into(), string(text))));
        let node = block_on(self.graph.create_node(["L".into()].into(), properties)).unwrap();
        self.writer.put(EntityKey::of_node(node.id.0), &node.properties).unwrap();
        self.documents += 1;
    }
}

macro_rules! delegate {
    ($($name:ident($($parameter:ident: $type:ty),*) -> $output:ty;)*) => {$(
        async fn $name(&mut self, $($parameter: $type),*) -> Result<$output, Failure> {
            self.graph.$name($($parameter),*).await
        }
    )*};
}

impl GraphReads for IndexedGraph {
    async fn scan_nodes(&mut self, _: &NodeFilter, _: Option<&[u8]>) -> Result<Page<Arc<Node>>, Failure> {
        panic!("a search has not used the index")
    }

    delegate! {
        scan_relationships(kinds: &[Arc<str>], after: Option<&[u8]>) -> Page<Arc<Relationship>>;
        nodes(ids: &[NodeId]) -> Vec<Option<Arc<Node>>>;
        relationships(ids: &[RelationshipId]) -> Vec<Option<Arc<Relationship>>>;
        expand(expansion: &Expansion, after: Option<&[u8]>) -> Page<Hop>;
    }
}

impl GraphWrites for IndexedGraph {
    delegate! {
        create_node(labels: BTreeSet<Arc<str>>, properties: Map) -> Arc<Node>;
        create_relationship(kind: Arc<str>, start: NodeId, end: NodeId, properties: Map) -> Arc<Relationship>;
        set_node(node: Node) -> ();
        set_relationship(relationship: Relationship) -> ();
        delete_relationship(id: RelationshipId) -> ();
        delete_node(id: NodeId) -> ();
    }
}

impl GraphSchema for IndexedGraph {
    delegate! {
        schema() -> Schema;
        change_schema(change: SchemaChange) -> bool;
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        self.graph.search_indexes()
    }

    async fn search_view(&mut self, _: &SearchIndex) -> Result<Option<SearchView>, Failure> {
        Ok(Some(SearchView { reader: self.writer.commit(1).unwrap(), changed: Vec::new() }))
    }
}

impl GraphAdministration for IndexedGraph {}

impl GraphHost for IndexedGraph {}
