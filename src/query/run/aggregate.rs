//! Groups rows.

use super::{
    super::{
        error::Error,
        eval::{Accumulator, Aggregate, Key, Same, Values, evaluate},
        plan::Expr,
        value::Value,
    },
    BATCH, Output, Row, Run, Stage, State, memory,
    rows::warm,
};
use crate::hashed::HashMap;

#[derive(Debug, Default)]
pub(super) struct Grouping {
    groups: HashMap<(usize, Vec<Same>), Group>,
}

#[derive(Debug)]
struct Group {
    kept: Values,
    accumulators: Vec<Accumulator>,
}

impl Stage {
    pub(super) fn aggregate(
        &mut self,
        keep: usize,
        keys: &[Expr],
        aggregates: &[Aggregate],
        arguments: &[Values],
        run: &mut Run,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            self.state = State::Aggregate(Grouping::default());
        }
        if let State::Ready(ready) = &mut self.state {
            let count = ready.len().min(BATCH);
            return Ok(if count == 0 {
                Output::Finished
            } else {
                Output::Rows(ready.drain(..count).collect())
            });
        }
        let State::Aggregate(grouping) = &mut self.state else { return Ok(Output::Finished) };
        let new = |values: &Values| Group {
            kept: values.iter().take(keep).cloned().collect(),
            accumulators: aggregates.iter().map(Accumulator::new).collect(),
        };
        let Some(rows) = self.inbox.take(BATCH) else {
            if !self.inbox.is_complete {
                return Ok(Output::Hungry);
            }
            if keys.is_empty() {
                // What counts nothing counts to 0.
                for (origin, values) in arguments.iter().enumerate() {
                    grouping.groups.entry((origin, Vec::new())).or_insert_with(|| new(values));
                }
            }
            let sortable = |key: Vec<Same>| Key(key.into_iter().map(|same| same.0).collect());
            let mut groups: Vec<_> = grouping
                .groups
                .drain()
                .map(|((origin, key), group)| ((origin, sortable(key)), group))
                .collect();
            groups.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
            let rows =
                groups.into_iter().map(|((origin, key), group)| group.finish(origin, &key, keep, aggregates));
            self.state = State::Ready(rows.collect::<Result<_, _>>()?);
            return self.aggregate(keep, keys, aggregates, arguments, run);
        };
        warm(&rows);
        let env = run.env();
        let mut held = 0;
        let mut key = (0, Vec::with_capacity(keys.len()));
        for mut row in rows {
            key.0 = row.origin;
            key.1.clear();
            for part in keys {
                key.1.push(Same(evaluate(part, &mut row.values, &env)?));
            }
            let group = match grouping.groups.get_mut(&key) {
                Some(group) => group,
                None => {
                    let kept = key.1.iter().map(|same| &same.0).chain(row.values.iter().take(keep));
                    held += kept.map(memory::weight).sum::<usize>()
                        + size_of::<Group>()
                        + aggregates.len() * size_of::<Accumulator>();
                    grouping.groups.entry(key.clone()).or_insert(new(&row.values))
                }
            };
            for (accumulator, aggregate) in group.accumulators.iter_mut().zip(aggregates) {
                let remembered = accumulator.add(aggregate, &mut row.values, &env)?;
                held += remembered.as_ref().map_or(0, memory::weight);
            }
        }
        self.hold(held, "Aggregation", run)?;
        Ok(Output::Rows(Vec::new()))
    }
}

impl Group {
    /// What is kept, the keys, the aggregates.
    fn finish(self, origin: usize, key: &Key, keep: usize, aggregates: &[Aggregate]) -> Result<Row, Error> {
        let mut values = self.kept;
        values.resize(keep, Value::Null);
        values.extend(key.0.iter().cloned());
        for (accumulator, aggregate) in self.accumulators.into_iter().zip(aggregates) {
            values.push(accumulator.finish(aggregate)?);
        }
        Ok(Row { origin, values })
    }
}
