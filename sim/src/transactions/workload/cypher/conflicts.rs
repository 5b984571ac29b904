//! Writes that conflict with an open transaction. Chance alone seldom changes the one thing that a read set lacks.

use super::{
    Client, Run,
    schema::SchemaClient,
    session,
    statements::{Draw, KEYED_NODES},
    write_single,
};
use crate::serial::{graph::Graph, statement::Statement};

/// The writes that are drawn against one statement, at most.
const DRAWS: usize = 12;

/// Whether the order of a statement and a write matters.
fn conflicts(graph: &Graph, statement: &Statement, write: impl Fn(&mut Graph)) -> bool {
    let [mut first, mut second] = [graph.clone(), graph.clone()];
    let before = statement.run(&mut first, -1);
    write(&mut first);
    write(&mut second);
    statement.run(&mut second, -1) != before || first != second
}

/// A write that conflicts with a statement, if one is found.
pub(super) fn write_against(run: &Run, generator: &mut Draw<'_>, statement: &Statement) -> Statement {
    let is_conflict =
        |write: &Statement| conflicts(&run.graph.borrow(), statement, |graph| _ = write.run(graph, -2));
    let found = (0..DRAWS).map(|_| generator.write_against(statement)).find(is_conflict);
    found.unwrap_or_else(|| generator.write_against(statement))
}

/// May commit a write against a statement that an open transaction is about to run. A later reader may then advance the projection and
/// the search indexes beyond that transaction's snapshot.
pub(super) async fn overtake(client: &Client, run: &Run, statement: &Statement) {
    if !run.is_contended.get() || !client.chance(if run.has_searches { 400 } else { 150 }) {
        return;
    }
    for _ in 0..client.one_of(&[1, 1, 4]) {
        commit_against(client, run, statement).await;
        if !matches!(statement, Statement::Write(..)) && client.chance(600) {
            Box::pin(session::transact(client, run, &run.draw(client, |_| vec![statement.clone()]))).await;
        }
    }
}

/// May commit a write against a statement that an open transaction has run, and create or drop the unique key first.
pub(super) async fn interfere(client: &Client, run: &Run, statement: &Statement) {
    if run.is_contended.get() && client.chance(500) {
        if run.repertoire.has_constraints && !run.has_schema_client && client.chance(250) {
            Box::pin(SchemaClient { client, run }.toggle_key()).await;
        }
        commit_against(client, run, statement).await;
    }
}

async fn commit_against(client: &Client, run: &Run, statement: &Statement) {
    let is_needed =
        |node: &u8| conflicts(&run.graph.borrow(), statement, |graph| graph.delete((*node).into()));
    match (0..KEYED_NODES).find(is_needed).filter(|_| client.chance(run.single_writes)) {
        Some(node) => write_single(client, run, node, false).await,
        None => {
            let queries = run.draw(client, |generator| vec![write_against(run, generator, statement)]);
            Box::pin(session::transact(client, run, &queries)).await;
        }
    }
}
