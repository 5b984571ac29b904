//! Serial replay on a [`MemoryGraph`]: a commit at its commit timestamp, and any other transaction at its snapshot. So a read that
//! validation has missed differs at once, whether or not it closes a cycle.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    task::{self, Poll, Waker},
};

use kotoba_query::{Context, Counters, Error, Graph, Map, MemoryGraph, Statement, Summary, Value};

use super::statements::{DUMP, DUPLICATES, Query};
use crate::{
    check::Verdict,
    transactions::history::{History, Kind, OperationId, Position, Rank},
};

/// What a client has seen of one operation.
#[derive(Default)]
pub(super) struct Record {
    pub(super) steps: Vec<(Query, Option<Output>)>,
    /// It was acknowledged without a commit.
    pub(super) is_without_effect: bool,
}

/// A result without identities, which differ from graph to graph, and in sorted order.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Output {
    pub(super) rows: Vec<String>,
    counters: Counters,
}

impl Output {
    pub(super) fn of(rows: &[Vec<Value>], summary: &Summary) -> Self {
        let cell = |value: &Value| match value {
            Value::Node(node) => format!("{:?} {:?} ", node.labels, node.properties),
            Value::Relationship(edge) => format!("{} {:?} ", edge.kind, edge.properties),
            other => format!("{other:?} "),
        };
        let mut rows = Vec::from_iter(rows.iter().map(|row| row.iter().map(cell).collect::<String>()));
        rows.sort_unstable();
        Self { rows, counters: summary.counters }
    }
}

pub(crate) async fn execute(
    statement: &Statement,
    graph: impl Graph,
    parameters: &Map,
) -> Result<(Vec<Vec<Value>>, Summary), Error> {
    let mut cursor = statement.run(graph, parameters.clone(), Context::default()).await?;
    Ok((cursor.next(usize::MAX).await?, cursor.finish().await?.0))
}

/// A graph with nothing but the search indexes.
pub(super) fn empty_graph() -> MemoryGraph {
    let mut graph = MemoryGraph::new();
    for text in [
        "CREATE VECTOR INDEX vectors FOR (n:A) ON n.v OPTIONS {indexConfig: {`vector.similarity_function`: 'euclidean'}}",
        "CREATE FULLTEXT INDEX texts FOR (n:A) ON EACH [n.text] OPTIONS {indexConfig: {`fulltext.analyzer`: 'whitespace'}}",
    ] {
        ready(execute(&Statement::parse(text).expect("the statement is valid"), &mut graph, &Map::new()))
            .expect("the index is new");
    }
    graph
}

/// The unique key must hold at each of `key_uses`.
pub(super) fn check(
    history: &History,
    records: &BTreeMap<OperationId, Record>,
    mut key_uses: BTreeSet<Position>,
) -> Verdict {
    let (mut graph, mut statements) = (empty_graph(), BTreeMap::new());
    let mut run = |graph: &mut MemoryGraph, text: &str, parameters: &Map| {
        let statement = statements
            .entry(text.to_owned())
            .or_insert_with(|| Statement::parse(text).expect("the statement is valid"));
        let (rows, summary) = ready(execute(statement, graph, parameters)).expect("no statement can fail");
        Output::of(&rows, &summary)
    };
    let positions = records.keys().filter_map(|id| {
        let operation = &history.operations[*id];
        Some((operation.position.or(operation.snapshot.map(|start| Position(start, Rank::Snapshot)))?, *id))
    });
    for (position, id) in BTreeSet::from_iter(positions) {
        let (operation, record, mut next) = (&history.operations[id], &records[&id], graph.clone());
        let passed = Vec::from_iter(key_uses.extract_if(..=position, |_| true));
        if !passed.is_empty() {
            let duplicates = run(&mut graph, DUPLICATES, &Map::new()).rows;
            ensure!(
                duplicates.is_empty(),
                Invariant,
                "a key is taken for unique at {passed:?}, and has the duplicates {duplicates:?}"
            );
        }
        for (query, seen) in &record.steps {
            let expected = run(&mut next, &query.text, &query.parameters);
            ensure!(
                seen.as_ref().is_none_or(|seen| *seen == expected),
                Serializability,
                "operation {id} at {position:?}: {query:?} returned {seen:?}; a serial run returns {expected:?}"
            );
        }
        let (told, committed) = (
            operation.reply.filter(|_| operation.kind == Kind::Transaction),
            operation.position.map(|position| position.0),
        );
        ensure!(
            told.is_none_or(|told| told.decision == committed),
            Atomicity,
            "operation {id} was told {told:?}, and committed at {committed:?}"
        );
        if committed.is_some() {
            graph = next;
        } else if record.is_without_effect {
            let [before, after] =
                [&mut graph, &mut next].map(|graph| DUMP.map(|text| run(graph, text, &Map::new())));
            ensure!(
                before == after,
                Atomicity,
                "operation {id} was acknowledged, but its writes were dropped"
            );
        }
    }
    Ok(())
}

/// A graph in memory never waits, and a statement on it only yields.
fn ready<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut task::Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}
