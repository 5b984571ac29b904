//! Procedures that run a statement from a text, in the caller's transaction.

use super::{
    handler::{Call, CallResult, RowSource, Rows, rows, with_guard},
    values::map,
};
use crate::{
    BoxFuture, Effect, Error, Identifier, Map, Statement, Value,
    executor::{DynContext, NestedCursor, NestedStatement},
};

/// `apoc.cypher.run`
pub(super) async fn run(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let parameters = if let Value::Map(given) = &call.arguments[1] { Map::clone(given) } else { Map::new() };
    let text = import(&mut parameters.keys().map(|name| &**name), "$") + call.text(0)?;
    let statement = NestedStatement::parse(&text, Effect::Read, &session.run)?;
    Ok(with_guard(Box::new(Maps(statement.open(parameters, session)?)), statement))
}

/// A `WITH` that makes variables of parameters or of a map's entries.
pub(super) fn import(names: &mut dyn Iterator<Item = &str>, prefix: &str) -> String {
    let items = Vec::from_iter(names.map(|name| format!("{prefix}`{0}` AS `{0}`", name.replace('`', "``"))));
    if items.is_empty() { String::new() } else { format!("WITH {} ", items.join(", ")) }
}

/// Each row of a statement as one map.
pub(super) struct Maps(pub(super) NestedCursor);

impl RowSource for Maps {
    fn next<'a>(&'a mut self, session: &'a mut DynContext<'_>) -> BoxFuture<'a, Result<Option<Rows>, Error>> {
        Box::pin(async move {
            let Some(rows) = self.0.next(session).await? else { return Ok(None) };
            let (columns, meter) = (self.0.columns(), &session.run.meter);
            let row =
                |row: Vec<Value>| Ok(vec![meter.adopt(map(columns.iter().cloned().zip(row)), "A map")?]);
            rows.into_iter().filter(|row| !row.is_empty()).map(row).collect::<Result<_, _>>().map(Some)
        })
    }
}

/// `db.index.vector.createNodeIndex`
pub(super) async fn create_vector_index(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (label, key) = (Identifier(call.text(1)?), Identifier(call.text(2)?));
    let text =
        format!("CREATE VECTOR INDEX $name FOR (n:{label}) ON (n.{key}) OPTIONS {{indexConfig: $config}}");
    let config = map(["vector.dimensions", "vector.similarity_function"]
        .into_iter()
        .zip(call.arguments[3..].to_vec()));
    let parameters = Map::from([("name".into(), call.arguments[0].clone()), ("config".into(), config)]);
    NestedStatement::of(Statement::parse(&text)?.into_bound()).execute(parameters, session).await?;
    rows([])
}
