//! Cypher: parse, plan, explain, and run on a small graph under a memory limit and a work budget.
//!
//! An input is a statement's text, then optionally the byte `0xff` and choices for token-level edits. Most mutated texts do not
//! compile; the input's bytes then choose edits of a fixed statement instead. An edit is kept only if the result compiles, so
//! every run reaches the executor.

mod edits;
mod graph;

use std::{
    io::Write as _,
    sync::{Arc, LazyLock},
};

use kotoba_db_cluster::query::{Context, Counters, Error, Kind, Map, MemoryGraph, Statement, Summary, Value};

use self::graph::{Layout, MeteredGraph};
use crate::{
    Situations,
    budget::{BUDGET_EXHAUSTED, Budget},
    choices::Choices,
    heap,
};

/// What the seeds reach together.
pub const SITUATIONS: &[&str] = &[
    "a compile error",
    "a fragment pushed down",
    "a runtime error",
    "a schema change",
    "a write",
    "an edit",
    "rows",
    "the memory limit",
    "the work budget",
];

const FALLBACK: &str = "MATCH p = (a)-[r]->(b) UNWIND [1, 2] AS x RETURN 0";
const EDITS_MAX: usize = 8;
const MEMORY_BYTES_MAX: usize = 2 << 20;
/// The memory limit with room for what is not charged: the plan, compiled patterns, and the graph's own copy of writes.
const HEAP_BYTES_MAX: usize = 32 << 20;
/// Results are compared up to this length.
const RESULT_BYTES_MAX: usize = 16 << 10;

static SAMPLE: LazyLock<MemoryGraph> = LazyLock::new(|| {
    let mut graph = MeteredGraph::new(MemoryGraph::new(), Layout::Local);
    for text in [
        "CREATE (a:A {n: 1, s: 'ab', l: [1, 2]})-[:R {n: 1}]->(b:A:B {n: 2, s: 'é😀'})-[:R]->(c:B {n: 2.5})-[:S]->(a),
                (a)-[:S {s: ''}]->(b), (c)-[:R]->(c), ({t: date('2020-02-29')})",
        "CREATE INDEX i FOR (a:A) ON (a.n)",
        "CREATE CONSTRAINT c FOR (b:B) REQUIRE b.s IS UNIQUE",
    ] {
        execute(text, &compile(text).expect("the sample compiles"), &mut graph, 1).expect("the sample is created");
    }
    graph.inner
});

/// Compiles, edits and runs a statement.
pub fn run(bytes: &[u8]) -> Situations {
    let mut situations = Situations::default();
    let mut parts = bytes.splitn(2, |byte| *byte == 0xff);
    let mut text = String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned();
    let mut choices = Choices::new(parts.next().unwrap_or_default());
    let mut statement = compile(&text).unwrap_or_else(|| {
        situations.reach("a compile error");
        (text, choices) = (FALLBACK.into(), Choices::new(bytes));
        compile(FALLBACK).expect("the fallback compiles")
    });
    for _ in 0..EDITS_MAX {
        if choices.are_over() {
            break;
        }
        let edited = edits::edit(&text, &mut choices);
        if let Some(compiled) = compile(&edited) {
            (text, statement) = (edited, compiled);
            situations.reach("an edit");
        }
    }
    check(&text, &statement, &mut situations);
    situations
}

fn compile(text: &str) -> Option<Statement> {
    heap::bounded(HEAP_BYTES_MAX, || Statement::parse(text))
        .inspect_err(|error| check_error(text, error))
        .ok()
}

fn check_error(text: &str, error: &Error) {
    // Neo4j also reports dropping a missing index in this class.
    let is_internal =
        error.code.starts_with("Neo.DatabaseError") && !error.code.starts_with("Neo.DatabaseError.Schema");
    assert!(!is_internal && !error.message.is_empty(), "{text}: {error:?}");
    assert!(
        error.position.is_none_or(|position| text.is_char_boundary(position.offset)),
        "{text}: {error:?}"
    );
}

fn check(text: &str, statement: &Statement, situations: &mut Situations) {
    let _context = PanicContext(text);
    let mut graph = MeteredGraph::new(SAMPLE.clone(), Layout::Local);
    let explain = format!("EXPLAIN {text}");
    let explained = compile(&explain).and_then(|statement| {
        let (rows, summary) = match execute(&explain, &statement, &mut graph, 1) {
            // The stack of a deeply nested statement is charged before it is planned.
            Err(error) if error.code.contains("Memory") => return None,
            result => result.expect("what compiles can be explained"),
        };
        assert!(rows.is_empty() && summary.plan.is_some() && graph.writes == 0, "EXPLAIN only plans");
        Some(summary.kind)
    });
    let (nodes, relationships) = graph.checked_counts();
    let (rows, Summary { kind, counters, .. }) = match execute(text, statement, &mut graph, 64) {
        Ok(result) => result,
        Err(error) if error.code == BUDGET_EXHAUSTED => return situations.reach("the work budget"),
        Err(error) if error.code.contains("Memory") => return situations.reach("the memory limit"),
        Err(_) => return situations.reach("a runtime error"),
    };
    situations.reach_if(!rows.is_empty(), "rows");
    situations.reach_if(graph.writes > 0, if kind == Kind::Schema { "a schema change" } else { "a write" });
    assert!(explained.is_none_or(|explained| explained == kind), "EXPLAIN reports the statement's type");
    assert!(
        kind != Kind::Read || (graph.writes == 0 && counters == Counters::default()),
        "a read changes nothing"
    );
    let expected = (
        nodes + counters.nodes_created - counters.nodes_deleted,
        relationships + counters.relationships_created - counters.relationships_deleted,
    );
    assert_eq!(graph.checked_counts(), expected, "the counters match the graph");

    // Another plan may evaluate other rows before a LIMIT, so only successful runs are compared.
    let mut graph = MeteredGraph::new(SAMPLE.clone(), Layout::Distributed);
    let statement = compile(text).expect("compiling is deterministic");
    if let Ok((other, summary)) = execute(text, &statement, &mut graph, 1) {
        assert_eq!((other, summary.counters), (rows, counters), "pushdown and fetch size do not matter");
    }
    situations.reach_if(graph.fragments > 0, "a fragment pushed down");
}

/// Returns the rows as text, in which NaN equals itself.
fn execute(
    text: &str,
    statement: &Statement,
    graph: &mut MeteredGraph,
    fetch_size: usize,
) -> Result<(String, Summary), Error> {
    let (budget, mut buffer) = (Arc::clone(&graph.budget), vec![0; RESULT_BYTES_MAX]);
    let running = async {
        let mut cursor = statement.run(&mut *graph, parameters(), context()).await?;
        let mut free = &mut buffer[..];
        while !cursor.is_complete() {
            let rows = cursor.next(fetch_size).await?;
            assert!(rows.len() == fetch_size || cursor.is_complete(), "only the last page is short");
            for row in rows {
                budget.spend(Budget::ROW)?;
                assert_eq!(row.len(), statement.fields().len(), "a row has a value for each column");
                _ = writeln!(free, "{row:?}");
            }
        }
        Ok((RESULT_BYTES_MAX - free.len(), cursor.finish().await?.0))
    };
    let result = heap::bounded(HEAP_BYTES_MAX, || budget.block_on(running));
    assert_eq!(graph.pool.held_bytes(), 0, "a statement returns its memory to the pool");
    assert!(!statement.is_read_only() || graph.writes == 0, "a read-only statement changes nothing");
    let (length, summary) = result.inspect_err(|error| check_error(text, error))?;
    Ok((String::from_utf8_lossy(&buffer[..length]).into_owned(), summary))
}

fn context() -> Context {
    Context { memory_bytes_max: MEMORY_BYTES_MAX, ..Context::default() }
}

fn parameters() -> Map {
    let mut map = Map::from([
        ("n".into(), Value::Integer(2)),
        ("s".into(), Value::String("ab".into())),
        ("l".into(), Value::List(Arc::new(vec![Value::Float(f64::NAN), Value::Float(-0.0)]))),
        ("b".into(), Value::Bytes([0, 255].into())),
    ]);
    map.insert("m".into(), Value::Map(Arc::new(map.clone())));
    map
}

/// Prints the edited statement when a replayed input fails, since the input does not show it.
struct PanicContext<'t>(&'t str);

impl Drop for PanicContext<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the statement: {}", self.0);
        }
    }
}
