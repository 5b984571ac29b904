//! `CALL { } IN TRANSACTIONS`.

use super::{
    super::{
        error::Error,
        eval::Gone,
        graph::Graph,
        plan::{Expr, Plan},
        value::Value,
    },
    Output, Pipeline, Row, Session, Stage,
    rows::{row_count, weight},
    session::{Changed, Changes},
};

const NAME: &str = "CALL { } IN TRANSACTIONS";
/// How often a batch is tried that meets other transactions.
const ATTEMPTS: usize = 32;

impl Stage {
    pub(super) async fn batches<G: Graph>(
        &mut self,
        plan: &Plan,
        size: &Expr,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        let Some(rows) = self.gather(NAME, &mut session.run)? else { return Ok(self.inbox.wait()) };
        let size = usize::try_from(row_count(size, "OF .. ROWS", &session.run)?).unwrap_or(usize::MAX);
        if size == 0 {
            return Err(Error::run(
                Error::ARGUMENT,
                "NumberOutOfRange",
                "A transaction takes at least 1 row",
            ));
        }
        // Nothing is changed yet. The first batch need not answer for all that was read to find the rows.
        session.graph.commit_batch().await?;
        let (mut rows, mut results, mut committed) = (rows.into_iter(), Vec::new(), 0);
        while rows.len() > 0 {
            let batch: Vec<_> = rows.by_ref().take(size).collect();
            let taken = weight(&batch).min(self.held);
            self.held -= taken;
            session.run.release(taken);
            results.extend(self.batch(plan, &batch, session).await.map_err(|error| after(committed, error))?);
            committed += batch.len();
        }
        self.done(results)
    }

    async fn batch<G: Graph>(
        &mut self,
        plan: &Plan,
        rows: &[Row],
        session: &mut Session<G>,
    ) -> Result<Vec<Row>, Error> {
        let (counters, held) = (session.run.counters, self.held);
        for _ in 0..ATTEMPTS {
            session.read_again(rows).await?;
            let mut arguments: Vec<_> = rows.iter().map(|row| row.values.clone()).collect();
            arguments.iter_mut().for_each(|values| session.run.changes.refresh(values));
            let (mut pipeline, mut results) = (Pipeline::new(plan, self.place + 1, arguments), Vec::new());
            while let Some(found) = pipeline.next(plan, session).await? {
                self.hold(weight(&found), NAME, &mut session.run)?;
                results.extend(found.into_iter().map(|row| Row { origin: 0, ..row }));
            }
            pipeline.close(&mut session.run);
            if session.graph.commit_batch().await? {
                return Ok(results);
            }
            session.run.counters = counters;
            session.run.release(std::mem::replace(&mut self.held, held) - held);
        }
        Err(Error::run(
            Error::DATABASE,
            "",
            format!("A batch met other transactions {ATTEMPTS} times: take fewer rows"),
        ))
    }
}

/// What has gone wrong after some rows were committed must not make anybody repeat the statement.
fn after(committed: usize, mut error: Error) -> Error {
    if committed > 0 {
        error.message = format!("The first {committed} rows are committed. {}", error.message);
        if error.code.starts_with("Neo.TransientError") {
            error.code = Error::DATABASE;
        }
    }
    error
}

impl<G: Graph> Session<G> {
    /// The entities in the rows are those of an earlier transaction: changing them as they are would undo what others did since.
    async fn read_again(&mut self, rows: &[Row]) -> Result<(), Error> {
        let mut named = Changed::default();
        rows.iter().flat_map(|row| &row.values).for_each(|value| name_entities(value, &mut named));
        let (mut changes, mut gone) = (Changes::default(), Gone::default());
        let ids = Vec::from_iter(named.nodes);
        for (id, now) in ids.iter().zip(self.graph.nodes(&ids).await?) {
            match now {
                Some(node) => _ = changes.nodes.insert(*id, node),
                None => _ = gone.nodes.insert(*id),
            }
        }
        let ids = Vec::from_iter(named.relationships);
        for (id, now) in ids.iter().zip(self.graph.relationships(&ids).await?) {
            match now {
                Some(relationship) => _ = changes.relationships.insert(*id, relationship),
                None => _ = gone.relationships.insert(*id),
            }
        }
        (self.run.changes, self.run.gone) = (changes, gone);
        Ok(())
    }
}

fn name_entities(value: &Value, named: &mut Changed) {
    match value {
        Value::Node(node) => _ = named.nodes.insert(node.id),
        Value::Relationship(relationship) => _ = named.relationships.insert(relationship.id),
        Value::List(items) => items.iter().for_each(|item| name_entities(item, named)),
        Value::Map(map) => map.values().for_each(|item| name_entities(item, named)),
        Value::Path(path) => {
            named.nodes.extend(path.nodes.iter().map(|node| node.id));
            named.relationships.extend(path.relationships.iter().map(|relationship| relationship.id));
        }
        _ => {}
    }
}
