//! Writes results to the database, in the caller's transaction. Nodes that were deleted since the projection are left out.

use crate::{
    Effect, Error, Identifier, Map, Value,
    executor::{DynContext, NestedStatement},
    procedures::{
        handler::next_page,
        values::{as_integer, list},
    },
};

pub(super) type Input<'a> = Box<dyn Iterator<Item = Vec<Value>> + Send + 'a>;

/// A row has a node's id and a value. Returns how many were written.
pub(super) async fn properties(
    key: &str,
    rows: Input<'_>,
    session: &mut DynContext<'_>,
) -> Result<usize, Error> {
    write(&format!("MATCH (n) WHERE id(n) = row[0] SET n.{} = row[1]", Identifier(key)), rows, session).await
}

/// The same, for the nodes that have another value. It compares with the database: a projected seed may be stale, renamed or a default.
pub(super) async fn changed_properties(
    key: &str,
    rows: Input<'_>,
    session: &mut DynContext<'_>,
) -> Result<usize, Error> {
    let property = format!("n.{}", Identifier(key));
    let differs = format!("coalesce({property} <> row[1], true)");
    write(&format!("MATCH (n) WHERE id(n) = row[0] AND {differs} SET {property} = row[1]"), rows, session)
        .await
}

/// A row has the ids of a source and a target, and a map of properties.
pub(super) async fn relationships(
    kind: &str,
    rows: Input<'_>,
    session: &mut DynContext<'_>,
) -> Result<usize, Error> {
    let create = format!("CREATE (a)-[r:{}]->(b) SET r = row[2]", Identifier(kind));
    write(&format!("MATCH (a), (b) WHERE id(a) = row[0] AND id(b) = row[1] {create}"), rows, session).await
}

async fn write(clauses: &str, mut rows: Input<'_>, session: &mut DynContext<'_>) -> Result<usize, Error> {
    let text = format!("UNWIND $rows AS row {clauses} RETURN count(*)");
    let (mut statement, mut written) = (NestedStatement::parse(&text, Effect::Write, &session.run)?, 0);
    while let Some(page) = next_page(&mut rows) {
        let parameters = Map::from([("rows".into(), list(page.into_iter().map(list)))]);
        written +=
            statement.execute(parameters, session).await?.first().and_then(as_integer).unwrap_or(0) as usize;
    }
    Ok(written)
}
