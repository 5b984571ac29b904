//! What statements cost, measured at the allocator: the memory limit holds, everything can be cancelled, and work is linear.

#![cfg(feature = "query")]

use std::{
    alloc::System,
    collections::BTreeSet,
    hash::{Hash as _, Hasher as _},
    io::Write as _,
    os::unix::fs::FileExt as _,
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Poll, Waker},
};

use kotoba_db_cluster::query::*;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const LIMIT: usize = 8 << 20;
const OUT_OF_MEMORY: &str = "Neo.ClientError.General.TransactionOutOfMemoryError";
const CANCELLED: &str = "cancelled";

#[test]
fn oversized_statements_are_refused_near_the_limit() {
    let _alone = alone();
    let graph = people(2000);
    let doubled =
        |start: &str, step: &str| format!("RETURN size(reduce(a = {start}, i IN range(1, 60) | {step}))");
    let text = "WITH reduce(s = 'ab', i IN range(1, 18) | s + s) AS s";
    let wide: String = (0..600).map(|i| format!("UNWIND range(1, 2000) AS x{i} ")).collect();
    for statement in [
        "MATCH (p:P) WITH collect(p) AS l RETURN size([a IN l | [b IN l | {a: a.name, b: b.name}]])",
        "RETURN size(range(1, 1000000000000))",
        "RETURN size(range(-9223372036854775808, 9223372036854775807))",
        "RETURN size([i IN range(1, 1000000000) WHERE i > 0])",
        "RETURN size([i IN range(1, 100000) | {i: i}])",
        "RETURN size([i IN range(1, 100000) | [[[i]]]])",
        "RETURN size(reduce(l = [], i IN range(1, 1000000000) | l + toString(i)))",
        "WITH range(1, 10000) AS l RETURN size([i IN l | tail(l)])",
        "WITH range(1, 10000) AS l RETURN size([i IN l | toStringList(l)])",
        "WITH range(1, 10000) AS l UNWIND l AS i RETURN collect(l[1..])",
        "WITH range(1, 1000) AS l RETURN [i IN l | l]",
        &doubled("'a'", "a + a"),
        &doubled("[1]", "a + a"),
        &doubled("[1]", "[a, a]"),
        &doubled("{}", "{a: a, b: a}"),
        &doubled("'aa'", "replace(a, 'a', a)"),
        &format!("{text} RETURN size(split(s, ''))"),
        &format!("{text} RETURN size([i IN range(1, 1000) | toUpper(s)])"),
        &format!("{text} UNWIND range(1, 1000) AS i RETURN i ORDER BY s + i"),
        &format!("{text} UNWIND range(1, 1000) AS i RETURN i, max(s + i)"),
        &format!("{text} UNWIND range(1, 100000) AS i RETURN count(DISTINCT left(s, 1000) + i)"),
        &format!("{text} MATCH (p:P) SET p.text = s + p.name"),
        // Short texts whose other owners go away.
        &format!(
            "{text} WITH left(s, 1900) AS s RETURN size([i IN range(1, 100) |
                  [l IN [[j IN range(1, 200) | s + j]] | [k IN range(1, 30) | l[0..]][29]]])"
        ),
        &format!("{wide} RETURN count(*)"),
        "UNWIND range(1, 1000000000) AS i RETURN i, count(*)",
        "UNWIND range(1, 1000000000) AS i RETURN percentileDisc(i, 0.5)",
        "UNWIND range(1, 1000000000) AS i RETURN DISTINCT {i: i}",
        "MATCH (a:P), (b:P) RETURN a, b ORDER BY a.i + b.i",
        "MATCH (a:P), (b:P) RETURN size(collect(b.scores))",
        "MATCH (a:P), (b:P) SET a.n = b.i",
        "UNWIND range(1, 1000) AS i MERGE (p:P)",
        "RETURN size(COLLECT { MATCH (a:P), (b:P) RETURN properties(b) })",
        "MATCH (a:P {i: 1})-[*]-(b) RETURN count(*)",
        "MATCH p = shortestPath((:P {i: 1})-[*]-(:P {i: 2})) WHERE length(p) > 500 RETURN p",
        "MATCH (p:P) WHERE p.i IN range(1, 1000000000) RETURN p",
    ] {
        let outcome = run(&graph, statement, LIMIT, usize::MAX);
        assert_eq!(outcome.code, Some(OUT_OF_MEMORY), "{statement:.200}");
        assert!(outcome.peak_bytes < LIMIT * 3 / 2, "{statement:.200}: {} bytes", outcome.peak_bytes);
    }
}

#[test]
fn a_hop_without_a_type_does_not_pay_for_every_type() {
    let _alone = alone();
    let [few, many] = [16, 1000].map(|types| {
        let create = format!(
            "UNWIND range(0, 999) AS i CREATE (p:P {{i: i}}) WITH collect(p) AS l UNWIND l AS a UNWIND [a.i + 1, a.i * 7] AS i
             WITH a, i, l[i % 1000] AS b CREATE (a)-[:$('T' + i % {types})]->(b)"
        );
        let mut graph = MemoryGraph::new();
        let cursor = block_on(Statement::parse(&create).unwrap().run(&mut graph, Map::new(), Context::default()));
        block_on(cursor.unwrap().finish()).unwrap();
        graph
    });
    for pattern in ["(a)--(b)", "(a)-->(b)-->(c)<--(a)", "(a)-[*1..2]-(b)"] {
        let statement = format!("MATCH (a:P) OPTIONAL MATCH {pattern} RETURN count(b)");
        let source = Source { has_projection: true, has_files: false };
        let [few, many] = [&few, &many].map(|graph| run_on(source, graph, &statement, LIMIT, usize::MAX));
        assert_eq!(many.code, None, "{pattern}");
        assert!(many.checks <= 2 * few.checks, "{pattern}: {} and {} checks", few.checks, many.checks);
    }
}

#[test]
fn garbage_and_shared_values_are_not_charged() {
    let _alone = alone();
    let graph = people(500);
    for statement in [
        "UNWIND range(1, 100) AS i WITH range(1, 10000) AS l RETURN sum(size(l))",
        "UNWIND range(1, 100) AS i RETURN range(1, 10000)",
        "RETURN reduce(n = 0, i IN range(1, 100) | n + size(range(1, 10000)))",
        "RETURN reduce(n = 0, i IN range(1, 500000) | n + i)",
        "UNWIND range(1, 100) AS i RETURN range(1, 10000) AS l ORDER BY i DESC LIMIT 2",
        "WITH range(1, 10000) AS l UNWIND l AS i WITH l, i ORDER BY i DESC RETURN sum(size(l))",
        "MATCH (p:P) WITH collect(p) AS l UNWIND l AS p SET p.rank = size(l)",
        "UNWIND range(1, 300) AS i MATCH (p:P) RETURN i, p.i",
        "UNWIND range(1, 300) AS i CALL (i) { MATCH (p:P) RETURN p.i AS j ORDER BY j LIMIT 2 } RETURN i, j",
        "UNWIND range(1, 500) AS i RETURN size(COLLECT { MATCH (p:P) RETURN p.i })",
        "MATCH (p:P {i: 1}) FOREACH (i IN range(1, 10000) | SET p.a = range(1, 30) REMOVE p.a)",
        "UNWIND range(1, 200) AS i CALL { UNWIND range(1, 500) AS j RETURN count(DISTINCT j) AS n } RETURN sum(n)",
        "UNWIND range(1, 200) AS i CALL { UNWIND range(1, 500) AS j RETURN count(DISTINCT j) AS n } RETURN i, n",
        "UNWIND range(1, 200) AS i RETURN size(COLLECT { UNWIND range(1, 10) AS j RETURN range(1, 200) })",
        // One row without a match does not keep the others searching.
        "UNWIND [1, -1, 2] AS i OPTIONAL MATCH (p:P {i: i}) RETURN EXISTS { (p)-[*]-() }",
    ] {
        let outcome = run(&graph, statement, LIMIT, usize::MAX);
        assert_eq!(outcome.code, None, "{statement}");
        assert!(outcome.peak_bytes < LIMIT * 3 / 2, "{statement}: {} bytes", outcome.peak_bytes);
    }
}

fn assert_spills(statement: &str) {
    let (_alone, graph) = (alone(), people(300));
    let expected =
        run_on(Source { has_projection: false, has_files: true }, &graph, statement, 1 << 30, usize::MAX);
    assert_eq!((expected.code, expected.files), (None, 0), "{statement}");
    for has_projection in [false, true] {
        let source = Source { has_projection, has_files: true };
        let outcome = run_on(source, &graph, statement, LIMIT, usize::MAX);
        assert_eq!((outcome.code, outcome.rows), (None, expected.rows), "{statement}");
        assert!(outcome.files > 0 && outcome.peak_bytes < LIMIT * 3 / 2, "{statement}: {outcome:?}");
    }
}

#[test]
fn what_does_not_fit_in_memory_goes_to_temporary_files_with_the_same_result() {
    assert_spills(
        "UNWIND range(1, 150000) AS i WITH DISTINCT {i: i % 100000} AS m RETURN count(*), sum(m.i)",
    );
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn sorts_and_aggregations_spill_with_the_same_result() {
    assert_spills("MATCH (a:P), (b:P) RETURN a.name, b ORDER BY a.i + b.i DESC, a.name");
    assert_spills(
        "MATCH (a:P), (b:P) WITH a.name + b.name AS k, count(*) AS n, collect(b.i) AS l RETURN k, n, l ORDER BY k",
    );
    assert_spills(
        "UNWIND range(1, 150000) AS i WITH i % 90000 AS k, avg(i) AS a, min(toString(i)) AS m RETURN sum(k * a), max(m)",
    );
}

#[test]
fn a_statement_on_a_projection_is_bounded_and_can_be_cancelled() {
    let _alone = alone();
    let (graph, source) = (people(2000), Source { has_projection: true, has_files: false });
    for statement in [
        "MATCH (a:P), (b:P) RETURN a, b ORDER BY a.i + b.i",
        "MATCH (a:P), (b:P) RETURN size(collect(b.scores))",
        "MATCH (a:P), (b:P) RETURN a, b, count(*)",
        "MATCH (a:P), (b:P) RETURN DISTINCT a.i * 2000 + b.i",
        "MATCH (a:P), (b:P) SET a.n = b.i",
        "RETURN size(COLLECT { MATCH (a:P), (b:P) RETURN properties(b) })",
    ] {
        let outcome = run_on(source, &graph, statement, LIMIT, usize::MAX);
        assert_eq!(outcome.code, Some(OUT_OF_MEMORY), "{statement}");
        assert!(outcome.peak_bytes < LIMIT * 3 / 2, "{statement}: {outcome:?}");
    }
    for statement in [
        "MATCH (a), (b), (c), (d), (e) WHERE rand() > 1 RETURN a",
        "MATCH (a:P {i: 1})-[*]-(b) RETURN count(*)",
        "MATCH (a), (b), (c) WHERE a.i + b.i + c.i < 0 RETURN count(*)",
        "MATCH (a)-[*1..30]-(b) RETURN count(DISTINCT [a, b])",
    ] {
        assert_eq!(run_on(source, &graph, statement, 1 << 30, 100).code, Some(CANCELLED), "{statement}");
    }
}

/// A loop without a check would not end.
#[test]
fn endless_statements_are_cancelled() {
    let _alone = alone();
    let graph = people(300);
    let endless = "range(1, 1000000000000000)";
    for statement in [
        &format!("RETURN reduce(n = 0, i IN {endless} | n)"),
        &format!("RETURN [i IN {endless} WHERE false]"),
        &format!("RETURN all(i IN {endless} WHERE true)"),
        &format!("UNWIND {endless} AS i RETURN count(*)"),
        &format!("FOREACH (i IN {endless} | FOREACH (j IN [] | CREATE ()))"),
        &format!("MATCH (p) WHERE elementId(p) IN {endless} RETURN p"),
        &format!("MATCH (p:P) SET p.n = reduce(n = 0, i IN {endless} | n)"),
        "WITH range(1, 10000) AS l RETURN any(i IN l WHERE any(j IN l WHERE 0.5 IN l))",
        "WITH range(1, 10000) AS l UNWIND l AS i RETURN i ORDER BY [l, i]",
        "MATCH (a), (b), (c), (d), (e) WHERE rand() > 1 RETURN a",
        "MATCH (a:P {i: 1})-[*]-(b:None) RETURN b",
        "MATCH p = allShortestPaths((:P {i: 1})-[*]-(:P {i: 2})) WHERE length(p) = 1000 RETURN p",
    ] {
        assert_eq!(run(&graph, statement, 1 << 30, 100).code, Some(CANCELLED), "{statement}");
    }
}

#[test]
fn ten_times_the_data_costs_about_ten_times_as_much() {
    let _alone = alone();
    let graphs = [300, 3000].map(people);
    for tail in [
        "UNWIND l AS p SET p.a = 1",
        "UNWIND l AS p SET p.a = 1, p:Seen REMOVE p.name RETURN p, size(l)",
        "FOREACH (p IN l | SET p.a = 1)",
        "FOREACH (p IN l | SET p.a = 1 CREATE (p)-[:HAS]->())",
        "FOREACH (p IN l | SET p.a = 1 DETACH DELETE p)",
        "UNWIND range(0, size(l) - 1) AS i SET (l[i]).place = i",
        "UNWIND range(1, size(l) - 1) AS i WITH l, l[i - 1] AS a, l[i] AS b MERGE (a)-[:NEXT]->(b) ON CREATE SET b.a = 1",
        "UNWIND l AS p CALL (p, l) { SET p.a = size(l) RETURN 1 AS one } RETURN sum(one)",
        "UNWIND l AS p WITH {all: l, p: p} AS m ORDER BY p.name RETURN count(m)",
        "UNWIND l AS p WITH l, p.i % 2 AS odd, count(*) AS n RETURN size(l), n",
        "UNWIND l AS p WITH DISTINCT l, p RETURN count(*)",
        "RETURN size(reduce(all = [], p IN l | CASE WHEN p.i > 0 THEN all + p ELSE all END))",
        "UNWIND l AS p WITH l[0] AS hub, p CREATE (hub)-[:HAS]->(p) MERGE (hub)-[:HAS]->(p)",
        "MATCH (p:P) WHERE NOT p IN l RETURN count(*)",
        "RETURN size(reduce(all = [], p IN l | all + p.name))",
        "RETURN size(reduce(all = [], p IN l | all + p.scores))",
    ] {
        let statement = format!("MATCH (p:P) WITH collect(p) AS l {tail}");
        let [small, large] = graphs.each_ref().map(|graph| run(graph, &statement, 1 << 30, usize::MAX));
        assert_eq!((small.code, large.code), (None, None), "{tail}");
        assert!(large.allocated_bytes < 15 * small.allocated_bytes, "{tail}: {small:?} {large:?}");
        assert!(large.checks < 20 * (1 + small.checks), "{tail}: {small:?} {large:?}");
    }
}

#[test]
fn an_upsert_searches_for_many_rows_at_once() {
    let _alone = alone();
    let mut graph = MemoryGraph::new();
    let text = "PROFILE UNWIND range(1, 500) AS i MERGE (n:N {i: i}) ON CREATE SET n += {i: i, a: 1}";
    let cursor = block_on(Statement::parse(text).unwrap().run(&mut graph, Map::new(), Context::default()));
    let (summary, _) = block_on(cursor.unwrap().finish()).unwrap();
    assert_eq!(summary.counters.nodes_created, 500);
    assert_eq!(summary.plan.unwrap().iter().filter_map(|operator| operator.hits).sum::<u64>(), 1);
}

#[test]
fn statements_too_complex_to_plan_are_refused() {
    let _alone = alone();
    let columns = (0..2000).map(|i| format!("{i} AS c{i}")).collect::<Vec<_>>().join(", ");
    for statement in [
        format!("MATCH (){} RETURN 1", "-->()".repeat(20_000)),
        format!("MATCH (:N){} RETURN 1", ", (:N)".repeat(20_000)),
        format!("WITH {columns} {} RETURN 1", "WITH * ".repeat(50_000)),
    ] {
        let error = Statement::parse(&statement).map(drop).unwrap_err();
        assert!(error.message.contains("too complex"), "{error}");
    }
    let script: String =
        (0..5000).map(|i| format!("MERGE (n{i}:N {{i: {i}}}) CREATE (n{i})-[:R]->(n0) ")).collect();
    Statement::parse(&script).unwrap();
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn large_patterns_that_release_f32e9b9_ran_are_planned() {
    let _alone = alone();
    let mut graph = MemoryGraph::new();
    let chain = format!("(:N {{i: 0}}){}", "-[:R]->()".repeat(1200));
    let nodes = Vec::from_iter((0..1200).map(|i| format!("(:M {{i: {i}}})"))).join(", ");
    for pattern in [chain, nodes] {
        for (clause, found) in [("MATCH", 0), ("CREATE", 1), ("MATCH", 1)] {
            let statement = Statement::parse(&format!("{clause} {pattern} RETURN 1")).unwrap();
            let mut cursor = block_on(statement.run(&mut graph, Map::new(), Context::default())).unwrap();
            assert_eq!(block_on(cursor.next(2)).unwrap().len(), found);
            block_on(cursor.finish()).unwrap();
        }
    }
}

/// The allocator's counters are those of the process.
fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut std::task::Context::from_waker(Waker::noop())) {
            return value;
        }
    }
}

fn people(count: usize) -> MemoryGraph {
    let mut graph = MemoryGraph::new();
    let create = format!(
        "UNWIND range(0, {count} - 1) AS i CREATE (p:P {{i: i, name: 'person ' + i, scores: [i, 1, 2]}})
         WITH collect(p) AS l UNWIND l AS a UNWIND [a.i + 1, a.i * 7] AS i
         WITH a, l[i % {count}] AS b CREATE (a)-[:KNOWS]->(b)"
    );
    for text in [&create, "CREATE INDEX FOR (p:P) ON (p.i)"] {
        let cursor =
            block_on(Statement::parse(text).unwrap().run(&mut graph, Map::new(), Context::default()));
        block_on(cursor.unwrap().finish()).unwrap();
    }
    graph
}

#[derive(Debug)]
struct Outcome {
    code: Option<&'static str>,
    peak_bytes: usize,
    allocated_bytes: usize,
    checks: usize,
    /// A hash of the rows, in their order.
    rows: u64,
    files: usize,
}

#[derive(Clone, Copy, Default)]
struct Source {
    has_projection: bool,
    has_files: bool,
}

fn run(graph: &MemoryGraph, text: &str, memory_bytes_max: usize, checks_max: usize) -> Outcome {
    run_on(Source::default(), graph, text, memory_bytes_max, checks_max)
}

fn run_on(
    source: Source,
    graph: &MemoryGraph,
    text: &str,
    memory_bytes_max: usize,
    checks_max: usize,
) -> Outcome {
    let statement = Statement::parse(text).unwrap();
    let (probe, pool) = (Arc::new(Probe { checks_max, ..Probe::default() }), Pool::new(usize::MAX));
    let (projection, files) =
        (source.has_projection.then(|| project(graph.clone())), source.has_files.then(Arc::<Files>::default));
    let graph = Store {
        graph: graph.clone(),
        probe: Arc::clone(&probe),
        pool: pool.clone(),
        projection: projection.clone(),
        files: files.clone(),
    };
    let mut rows = xxhash_rust::xxh3::Xxh3Default::new();
    let (live, allocated) = (live_bytes(), ALLOCATOR.stats().bytes_allocated);
    let result = block_on(async {
        let mut cursor =
            statement.run(graph, Map::new(), Context { memory_bytes_max, ..Context::default() }).await?;
        while !cursor.is_complete() {
            for row in cursor.next_batch(1000).await? {
                if source.has_files {
                    format!("{row:?}").hash(&mut rows);
                }
            }
        }
        Ok::<_, Error>(())
    });
    assert_eq!(pool.held_bytes(), 0, "{text}");
    Outcome {
        code: result.err().map(|error| error.code),
        peak_bytes: probe.peak_bytes.load(Relaxed).saturating_sub(live),
        allocated_bytes: ALLOCATOR.stats().bytes_allocated - allocated,
        checks: probe.checks.load(Relaxed),
        rows: rows.finish(),
        files: files.map_or(0, |files| files.0.load(Relaxed)),
    }
}

fn project(mut graph: MemoryGraph) -> Arc<Projection> {
    let (mut editor, mut after) = (ProjectionEditor::new(), None);
    loop {
        let page = block_on(graph.scan_nodes(&NodeFilter::default(), after.as_deref())).unwrap();
        page.items.iter().for_each(|node| editor.put_node(node));
        let Some(resume) = page.resume else { break };
        after = Some(resume);
    }
    after = None;
    loop {
        let page = block_on(graph.scan_relationships(&[], after.as_deref())).unwrap();
        page.items.iter().for_each(|relationship| assert!(editor.put_relationship(relationship)));
        let Some(resume) = page.resume else { return Arc::new(editor.snapshot()) };
        after = Some(resume);
    }
}

/// Counts the files that it makes.
#[derive(Debug, Default)]
struct Files(AtomicUsize);

#[derive(Debug)]
struct File(std::fs::File);

impl TemporaryFiles for Files {
    fn create(&self) -> Result<Box<dyn TemporaryFile>, Failure> {
        self.0.fetch_add(1, Relaxed);
        Ok(Box::new(File(tempfile::tempfile().unwrap())))
    }
}

impl TemporaryFile for File {
    fn append(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.0.write_all(bytes).unwrap();
        Ok(())
    }

    fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Failure> {
        self.0.read_exact_at(buffer, offset).unwrap();
        Ok(())
    }
}

fn live_bytes() -> usize {
    let stats = ALLOCATOR.stats();
    stats.bytes_allocated.saturating_sub(stats.bytes_deallocated)
}

/// Samples the heap at each check, and cancels after some.
#[derive(Debug, Default)]
struct Probe {
    checks: AtomicUsize,
    checks_max: usize,
    peak_bytes: AtomicUsize,
}

impl Monitor for Probe {
    fn check(&self) -> Result<(), Failure> {
        self.peak_bytes.fetch_max(live_bytes(), Relaxed);
        if self.checks.fetch_add(1, Relaxed) < self.checks_max {
            Ok(())
        } else {
            Err(Failure { code: CANCELLED, message: String::new() })
        }
    }
}

/// A graph whose scans and hops allocate what they return, as a store on disk does.
struct Store {
    graph: MemoryGraph,
    probe: Arc<Probe>,
    pool: Pool,
    projection: Option<Arc<Projection>>,
    files: Option<Arc<Files>>,
}

macro_rules! delegate {
    ($($method:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        async fn $method(&mut self, $($argument: $type),*) -> Result<$result, Failure> {
            self.graph.$method($($argument),*).await
        }
    )*};
}

impl GraphReads for Store {
    fn projection(&self) -> Option<Arc<Projection>> {
        self.projection.clone()
    }

    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        let mut page = self.graph.scan_nodes(filter, after).await?;
        page.items.iter_mut().for_each(|node| _ = Arc::make_mut(node));
        Ok(page)
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        let mut page = self.graph.expand(expansion, after).await?;
        page.items
            .iter_mut()
            .for_each(|hop| _ = (Arc::make_mut(&mut hop.node), Arc::make_mut(&mut hop.relationship)));
        Ok(page)
    }

    delegate! {
        scan_relationships(kinds: &[Arc<str>], after: Option<&[u8]>) -> Page<Arc<Relationship>>;
        nodes(ids: &[NodeId]) -> Vec<Option<Arc<Node>>>;
        relationships(ids: &[RelationshipId]) -> Vec<Option<Arc<Relationship>>>;
    }
}

impl GraphWrites for Store {
    delegate! {
        create_node(labels: BTreeSet<Arc<str>>, properties: Map) -> Arc<Node>;
        create_relationship(kind: Arc<str>, start: NodeId, end: NodeId, properties: Map) -> Arc<Relationship>;
        set_node(node: Node) -> ();
        set_relationship(relationship: Relationship) -> ();
        delete_relationship(id: RelationshipId) -> ();
        delete_node(id: NodeId) -> ();
    }
}

impl GraphSchema for Store {
    delegate! {
        schema() -> Schema;
        change_schema(change: SchemaChange) -> bool;
    }
}

impl GraphAdministration for Store {}

impl GraphHost for Store {
    fn monitor(&self) -> Option<Arc<dyn Monitor>> {
        Some(self.probe.clone())
    }

    fn temporary_files(&self) -> Option<Arc<dyn TemporaryFiles>> {
        Some(self.files.clone()?)
    }

    fn pool(&self) -> Pool {
        self.pool.clone()
    }
}
