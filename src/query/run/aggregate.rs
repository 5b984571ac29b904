//! Hash aggregation.

use super::{
    super::{
        error::Error,
        eval::{Accumulator, Aggregate, Values, evaluate},
        meter::{Holding, Meter},
        plan::Expr,
        value::Value,
    },
    Output, Row, Run, Stage, State,
    keys::{Interner, RowKey},
    rows::warm,
    sort::{compare, sort_by},
};
use crate::hashed::HashMap;

const NAME: &str = "Aggregation";

/// What is aggregated.
pub(super) struct Spec<'a> {
    pub(super) keep: usize,
    pub(super) keys: &'a [Expr],
    pub(super) aggregates: &'a [Aggregate],
    pub(super) is_input_ordered: bool,
}

#[derive(Debug, Default)]
pub(super) struct Grouping {
    /// In the order of their first rows.
    groups: Vec<Group>,
    places: HashMap<RowKey, usize>,
    interner: Interner,
}

#[derive(Debug)]
struct Group {
    /// What is kept of an outer row, and the keys.
    row: Row,
    accumulators: Vec<Accumulator>,
}

impl Stage {
    pub(super) fn aggregate(
        &mut self,
        spec: &Spec<'_>,
        arguments: &[Values],
        run: &Run,
    ) -> Result<Output, Error> {
        if let State::New = self.state {
            self.state = State::Aggregate(Grouping::default());
        }
        let State::Aggregate(grouping) = &mut self.state else { return Ok(Output::Finished) };
        let env = run.env();
        if let Some(rows) = self.inbox.take(run.batch) {
            warm(&rows);
            let (mut key, mut key_values) = (RowKey::default(), Values::new());
            for mut row in rows {
                key.0 = row.origin;
                key.1.clear();
                key_values.clear();
                for part in spec.keys {
                    let value = evaluate(part, &mut row.values, &env)?;
                    key.1.push(grouping.interner.key_part(&value, env.meter)?);
                    key_values.push(value);
                }
                let group =
                    grouping.group((&key, &key_values), &row.values, spec, &mut self.held, env.meter)?;
                for (accumulator, aggregate) in group.accumulators.iter_mut().zip(spec.aggregates) {
                    accumulator.add(aggregate, &mut row.values, &env, &mut self.held)?;
                }
            }
            return Ok(Output::Rows(Vec::new()));
        }
        if !self.inbox.is_complete {
            return Ok(Output::Hungry);
        }
        // Without keys there is a group even for no rows.
        for (origin, values) in arguments.iter().enumerate().filter(|_| spec.keys.is_empty()) {
            grouping.group((&(origin, Vec::new()), &[]), values, spec, &mut self.held, env.meter)?;
        }
        let rows = std::mem::take(grouping).finish(spec, &mut self.held, env.meter)?;
        Ok(self.done(rows, run))
    }
}

impl Grouping {
    fn group(
        &mut self,
        (key, key_values): (&RowKey, &[Value]),
        values: &Values,
        spec: &Spec<'_>,
        held: &mut Holding,
        meter: &Meter,
    ) -> Result<&mut Group, Error> {
        if let Some(place) = self.places.get(key) {
            return Ok(&mut self.groups[*place]);
        }
        let mut row = Row {
            origin: key.0,
            values: Vec::with_capacity(spec.keep + key.1.len() + spec.aggregates.len()),
        };
        row.values.extend(values.iter().take(spec.keep).cloned());
        row.values.resize(spec.keep, Value::Null);
        row.values.extend_from_slice(key_values);
        row.retain(held, NAME, meter)?;
        let tables = 2 * size_of::<(RowKey, usize, Group)>() + size_of_val(&key.1[..]);
        held.add(tables + spec.aggregates.len() * size_of::<Accumulator>(), NAME, meter)?;
        let place = self.groups.len();
        self.places.insert(key.clone(), place);
        self.groups.push(Group { row, accumulators: spec.aggregates.iter().map(Accumulator::new).collect() });
        Ok(&mut self.groups[place])
    }

    fn finish(self, spec: &Spec<'_>, held: &mut Holding, meter: &Meter) -> Result<Vec<Row>, Error> {
        drop((self.places, self.interner));
        // Collected lists are charged anew as they become values.
        held.release(meter);
        let mut rows = Vec::with_capacity(self.groups.len());
        for Group { mut row, accumulators } in self.groups {
            for (accumulator, aggregate) in accumulators.into_iter().zip(spec.aggregates) {
                row.values.push(accumulator.finish(aggregate, meter)?);
            }
            row.retain(held, NAME, meter)?;
            rows.push(row);
        }
        if !spec.is_input_ordered && !spec.keys.is_empty() {
            // The store's order differs from node to node; that of the keys does not.
            let keys = spec.keep..spec.keep + spec.keys.len();
            sort_by(&mut rows, |a, b| compare(&a.values[keys.clone()], &b.values[keys.clone()], &[], meter))?;
        }
        Ok(rows)
    }
}
