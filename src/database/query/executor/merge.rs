//! MERGE: finds a pattern, or creates it.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    eval::{Environment, Values, all, evaluate, put},
    executor::{
        DynContext, Output, Pipeline, Row, STEP_WORK, Stage, arguments, context::EntityIds, rows::bind_path,
        set::Watch,
    },
    model::{
        compare::{Key, equal, order},
        error::Error,
        meter::MemoryReservation,
        text::show,
        value::Value,
    },
    plan::{Creation, Merge},
};

const NAME: &str = "MERGE";

impl Stage {
    /// Has the effect of merging one row after the other. Rows with an identity share their search.
    pub(super) async fn merge(
        &mut self,
        merge: &Merge,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.all_input(NAME, &session.run.meter)? else { return Ok(Output::NeedsInput) };
        let (mut results, mut input) = (Vec::new(), std::mem::take(&mut self.held));
        let batch_max = if merge.identity.is_some() { session.run.batch } else { 1 };
        let (mut next, mut batch) = (0, batch_max);
        while next < rows.len() {
            let end = rows.len().min(next + batch);
            let merged = self.merge_batch(merge, &mut rows[next..end], &mut results, session).await?;
            input.release_part(merged, rows.len() - next, &session.run.meter);
            (next, batch) = (next + merged, batch_max.min(2 * merged));
        }
        Ok(self.done(results, &session.run))
    }

    /// Merges rows until an action changes what a later row looks for, or what it would find.
    /// Returns their number, at least 1.
    async fn merge_batch(
        &mut self,
        merge: &Merge,
        rows: &mut [Row],
        results: &mut Vec<Row>,
        session: &mut DynContext<'_>,
    ) -> Result<usize, Error> {
        let mut keys = Vec::new();
        for row in &mut *rows {
            match identify(merge, &mut row.values, &session.run.env()) {
                Ok(key) => keys.push(key),
                // An earlier row may yet set what this one lacks.
                Err(error) if !keys.is_empty() && error.code.starts_with("Neo.ClientError.Statement") => {
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        let (mut found, mut memory) = (vec![Vec::new(); keys.len()], MemoryReservation::default());
        let mut pipeline = Pipeline::new(&merge.plan, self.place + 1, arguments(&rows[..keys.len()]));
        while let Some(matches) = pipeline.next(&merge.plan, session).await? {
            for row in matches {
                row.retain(&mut memory, NAME, &session.run.meter)?;
                found[row.origin].push(row.values);
            }
        }
        memory.release(&session.run.meter);
        let (mut created, mut changed, mut merged) = (BTreeMap::<Key, usize>::new(), EntityIds::default(), 0);
        session.run.watch = Watch { names: Arc::clone(&merge.sought_names), is_changed: false };
        for ((row, key), mut matches) in rows.iter_mut().zip(keys).zip(found) {
            if session.run.watch.is_changed
                || changed.len() > 0 && identify(merge, &mut row.values, &session.run.env())? != key
            {
                break;
            }
            let (mut values, mut actions) = (std::mem::take(&mut row.values), &merge.on_match);
            if matches.is_empty() {
                if let Some(earlier) = created.get(&key) {
                    copy_created(&merge.create, &results[*earlier].values, &mut values);
                } else {
                    session.create(&merge.create, &mut values).await?;
                    created.insert(key, results.len());
                    actions = &merge.on_create;
                }
                matches.push(values);
            }
            for mut values in matches {
                session.checkpoint(STEP_WORK).await?;
                session.run.set(actions, &mut values, &mut changed)?;
                let result = Row { origin: row.origin, values };
                result.retain(&mut self.held, NAME, &session.run.meter)?;
                results.push(result);
            }
            merged += 1;
        }
        session.flush(changed).await?;
        Ok(merged)
    }
}

/// The identity of a row's pattern. One with null or NaN in it is refused: it would never be found, and be created each time.
fn identify(merge: &Merge, row: &mut Values, env: &Environment<'_>) -> Result<Key, Error> {
    for properties in merge.create.iter().filter_map(Creation::properties) {
        let properties = evaluate(properties, row, env)?;
        env.meter.tick(env.meter.cost(&properties))?;
        let Value::Map(map) = properties else { continue };
        if let Some((name, value)) = map.iter().find(|(_, value)| equal(value, value) != Some(true)) {
            let message =
                format!("MERGE cannot look for {}, which {name} is: use SET behind it", show(value));
            return Err(Error::run(Error::SEMANTIC, "MergeReadOwnWrites", message));
        }
    }
    Ok(Key(all(merge.identity.as_deref().unwrap_or_default(), row, env)?.into_iter().map(sorted).collect()))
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

/// Gives a row what was created for an earlier one.
fn copy_created(create: &[Creation], earlier: &Values, row: &mut Values) {
    for creation in create {
        match creation {
            Creation::Path(path) => bind_path(path, row),
            _ => put(row, creation.slot(), earlier[creation.slot()].clone()),
        }
    }
}
