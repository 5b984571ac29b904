//! MERGE: finds a pattern, or creates it.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    super::{
        error::Error,
        eval::{Key, all, equal, evaluate, order, put, show},
        graph::Graph,
        plan::{CreatePattern, Merge},
        value::Value,
    },
    BATCH, Output, Pipeline, Row, Session, Stage,
    session::Changed,
};

impl Stage {
    /// Looks for the patterns of many rows at once, and then creates those that are missing, each once. Where what is created
    /// for one row may be what another one looks for, it goes row by row.
    pub(super) async fn merge<G: Graph>(
        &mut self,
        merge: &Merge,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.gather("MERGE", &mut session.run)? else { return Ok(self.inbox.wait()) };
        let mut results = Vec::new();
        let mut changed = Changed::default();
        let mut created: BTreeMap<Key, Row> = BTreeMap::new();
        let batch = if merge.identity.is_some() { BATCH } else { 1 };
        for rows in rows.chunks_mut(batch) {
            for row in &mut *rows {
                session.run.changes.refresh(&mut row.values);
                session.check_merge(&merge.create, row)?;
            }
            let mut found: Vec<Vec<Row>> = vec![Vec::new(); rows.len()];
            let arguments = rows.iter().map(|row| row.values.clone()).collect();
            let mut pipeline = Pipeline::new(&merge.plan, self.place + 1, arguments);
            while let Some(matches) = pipeline.next(&merge.plan, session).await? {
                for row in matches {
                    found[row.origin].push(row);
                }
            }
            pipeline.close(&mut session.run);
            for (row, mut matches) in rows.iter_mut().zip(found) {
                // The rows before it may have changed what it has in common with them.
                session.run.changes.refresh(&mut row.values);
                let identity = merge.identity.as_ref();
                let key =
                    identity.map(|parts| all(parts, &mut row.values, &session.run.env())).transpose()?;
                let key = key.map(|parts| Key(parts.into_iter().map(sorted).collect()));
                if matches.is_empty()
                    && let Some(made) = key.as_ref().and_then(|key| created.get(key))
                {
                    matches.push(merge.create.with_made(row, made));
                }
                if matches.is_empty() {
                    session.create(&merge.create, &mut row.values).await?;
                    created.extend(key.map(|key| (key, row.clone())));
                    session.run.set(&merge.on_create, &mut row.values, &mut changed)?;
                    results.push(row.clone());
                }
                for mut found in matches {
                    found.origin = row.origin;
                    session.run.changes.refresh(&mut found.values);
                    session.run.set(&merge.on_match, &mut found.values, &mut changed)?;
                    results.push(found);
                }
            }
            session.flush(&std::mem::take(&mut changed)).await?;
        }
        results.iter_mut().for_each(|row| session.run.changes.refresh(&mut row.values));
        self.done(results)
    }
}

/// The two ends of a relationship without direction, in one order.
fn sorted(value: Value) -> Value {
    match value {
        Value::List(mut items) if matches!(items[..], [Value::Node(_), Value::Node(_)]) => {
            Arc::make_mut(&mut items).sort_by(order);
            Value::List(items)
        }
        value => value,
    }
}

impl CreatePattern {
    /// A row with what was made for another one.
    fn with_made(&self, row: &Row, made: &Row) -> Row {
        let mut row = row.clone();
        let nodes = self.nodes.iter().map(|node| node.slot);
        let relationships = self.relationships.iter().map(|relationship| relationship.slot);
        for slot in nodes.chain(relationships) {
            put(&mut row.values, slot, made.values.get(slot).cloned().unwrap_or(Value::Null));
        }
        self.paths.iter().for_each(|path| super::rows::bind_path(path, &mut row.values));
        row
    }
}

impl<G: Graph> Session<G> {
    /// A pattern with null or NaN in it would never be found, and created each time.
    fn check_merge(&self, create: &CreatePattern, row: &mut Row) -> Result<(), Error> {
        let nodes = create.nodes.iter().filter_map(|node| node.properties.as_ref());
        let relationships =
            create.relationships.iter().filter_map(|relationship| relationship.properties.as_ref());
        for properties in nodes.chain(relationships) {
            let Value::Map(map) = evaluate(properties, &mut row.values, &self.run.env())? else { continue };
            if let Some((name, value)) = map.iter().find(|(_, value)| equal(value, value) != Some(true)) {
                let value = show(value);
                let message = format!("MERGE cannot look for {value}, which {name} is: use SET behind it");
                return Err(Error::run(Error::SEMANTIC, "MergeReadOwnWrites", message));
            }
        }
        Ok(())
    }
}
