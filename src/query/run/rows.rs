//! Operators that work on rows alone.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    super::{
        error::Error,
        eval::{Same, Values, all, evaluate, kind_name, put, truncate, truth},
        plan::{Expr, Operator, PatternPath, Segment, Slot},
        value::{Path, Value},
    },
    BATCH, Output, Row, Run, Stage, State, memory,
};
use crate::hashed::HashSet;

/// A list that becomes rows.
#[derive(Debug)]
pub(super) struct Unwinding {
    row: Row,
    items: Arc<Vec<Value>>,
    next: usize,
}

/// Rows that were there already.
#[derive(Debug, Default)]
pub(super) struct Seen(HashSet<(usize, Vec<Same>)>);

impl Stage {
    pub(super) fn pass(&mut self, operator: &Operator, run: &mut Run) -> Result<Output, Error> {
        if let Operator::Unwind { list, slot } = operator {
            return self.unwind(list, *slot, run);
        }
        if let Operator::Limit { count, exhausts } = operator {
            return self.limit(count, *exhausts, run);
        }
        let Some(mut rows) = self.inbox.take(BATCH) else { return Ok(self.inbox.wait()) };
        if let Operator::Distinct(slots) = operator {
            return self.distinct(slots, rows, run).map(Output::Rows);
        }
        warm(&rows);
        let env = run.env();
        match operator {
            Operator::Filter(conditions) => {
                let mut kept = Vec::with_capacity(rows.len());
                'rows: for mut row in rows {
                    for condition in conditions {
                        if truth(condition, &mut row.values, &env)? != Some(true) {
                            continue 'rows;
                        }
                    }
                    kept.push(row);
                }
                rows = kept;
            }
            Operator::Extend(values) => {
                for row in &mut rows {
                    // All are worth what they are before any is put.
                    let new = values.iter().map(|(_, value)| evaluate(value, &mut row.values, &env));
                    let new = new.collect::<Result<Vec<_>, _>>()?;
                    for ((slot, _), value) in values.iter().zip(new) {
                        put(&mut row.values, *slot, value);
                    }
                }
            }
            Operator::Project { keep, items } => {
                for row in &mut rows {
                    let new = all(items, &mut row.values, &env)?;
                    row.values.resize(*keep, Value::Null);
                    row.values.extend(new);
                }
            }
            Operator::BindPath(path) => rows.iter_mut().for_each(|row| bind_path(path, &mut row.values)),
            Operator::Skip(count) => rows = self.skip(count, rows, run)?,
            _ => {}
        }
        Ok(Output::Rows(rows))
    }

    fn distinct(&mut self, slots: &[Slot], mut rows: Vec<Row>, run: &mut Run) -> Result<Vec<Row>, Error> {
        if let State::New = self.state {
            self.state = State::Distinct(Seen::default());
        }
        let State::Distinct(seen) = &mut self.state else { return Ok(rows) };
        rows.retain(|row| {
            let key = slots.iter().map(|slot| row.values.get(*slot).cloned().unwrap_or(Value::Null));
            seen.0.insert((row.origin, key.map(Same).collect()))
        });
        self.hold(weight(&rows), "DISTINCT", run)?;
        Ok(rows)
    }

    fn skip(&mut self, count: &Expr, mut rows: Vec<Row>, run: &Run) -> Result<Vec<Row>, Error> {
        let count = row_count(count, "SKIP", run)?;
        if let State::New = self.state {
            self.state = State::Count(BTreeMap::new());
        }
        let State::Count(skipped) = &mut self.state else { return Ok(rows) };
        rows.retain(|row| {
            let skipped = skipped.entry(row.origin).or_default();
            *skipped += 1;
            *skipped > count
        });
        Ok(rows)
    }

    fn limit(&mut self, count: &Expr, exhausts: bool, run: &Run) -> Result<Output, Error> {
        let max = row_count(count, "LIMIT", run)?;
        if let State::New = self.state {
            self.state = State::Count(BTreeMap::new());
        }
        let State::Count(passed) = &mut self.state else { return Ok(Output::Finished) };
        let is_full = max == 0 || passed.values().filter(|passed| **passed >= max).count() == self.origins;
        if is_full && !exhausts {
            return Ok(Output::Finished);
        }
        let Some(mut rows) = self.inbox.take(BATCH) else { return Ok(self.inbox.wait()) };
        rows.retain(|row| {
            let passed = passed.entry(row.origin).or_default();
            *passed += 1;
            *passed <= max
        });
        Ok(Output::Rows(rows))
    }

    fn unwind(&mut self, list: &Expr, slot: Slot, run: &Run) -> Result<Output, Error> {
        let mut rows = Vec::new();
        while rows.len() < BATCH {
            if let State::Unwind(unwinding) = &mut self.state {
                let end = unwinding.items.len().min(unwinding.next + BATCH - rows.len());
                for item in &unwinding.items[unwinding.next..end] {
                    let mut row = unwinding.row.clone();
                    put(&mut row.values, slot, item.clone());
                    rows.push(row);
                }
                unwinding.next = end;
                if end < unwinding.items.len() {
                    continue;
                }
            }
            let Some(mut row) = self.inbox.take(1).and_then(|mut rows| rows.pop()) else {
                self.state = State::New;
                break;
            };
            let items = match evaluate(list, &mut row.values, &run.env())? {
                Value::List(items) => items,
                Value::Null => Arc::default(),
                // One value is a list of one.
                value => Arc::new(vec![value]),
            };
            self.state = State::Unwind(Unwinding { row, items, next: 0 });
        }
        if rows.is_empty() { Ok(self.inbox.wait()) } else { Ok(Output::Rows(rows)) }
    }
}

/// How many rows SKIP or LIMIT means.
pub(super) fn row_count(count: &Expr, clause: &str, run: &Run) -> Result<u64, Error> {
    let count = match evaluate(count, &mut Values::new(), &run.env())? {
        // JavaScript has no other numbers.
        Value::Float(count) if count.fract() == 0.0 => truncate(count).map_or(Value::Null, Value::Integer),
        count => count,
    };
    match count {
        Value::Integer(count) => u64::try_from(count).map_err(|_| {
            Error::run(Error::SYNTAX, "NegativeIntegerArgument", format!("{clause} takes no negative number"))
        }),
        other => {
            let message = format!("{clause} takes a whole number, not {}", kind_name(&other));
            Err(Error::run(Error::SYNTAX, "InvalidArgumentType", message))
        }
    }
}

/// Puts the path that was found, or made, into its slot. Where a part of it is null, so is the path.
pub(super) fn bind_path(path: &PatternPath, row: &mut Values) {
    let value = build_path(path, row).map_or(Value::Null, |path| Value::Path(Arc::new(path)));
    put(row, path.slot, value);
}

fn build_path(path: &PatternPath, row: &Values) -> Option<Path> {
    let node = |slot: Slot| match row.get(slot) {
        Some(Value::Node(node)) => Some(Arc::clone(node)),
        _ => None,
    };
    let mut built = Path { nodes: vec![node(path.start)?], relationships: Vec::new() };
    for segment in &path.segments {
        match segment {
            Segment::Step(relationship, next) => {
                let Some(Value::Relationship(relationship)) = row.get(*relationship) else { return None };
                built.relationships.push(Arc::clone(relationship));
                built.nodes.push(node(*next)?);
            }
            Segment::Route(route) => {
                let Some(Value::Path(route)) = row.get(*route) else { return None };
                built.relationships.extend(route.relationships.iter().cloned());
                built.nodes.extend(route.nodes.iter().skip(1).cloned());
            }
        }
    }
    Some(built)
}

/// Bytes of many rows.
pub(super) fn weight(rows: &[Row]) -> usize {
    rows.iter().map(memory::row_weight).sum()
}

/// Brings the properties of each row's last node into the processor's cache. In a loop that does nothing else it fetches many at
/// a time; between evaluations it waits for each.
pub(super) fn warm(rows: &[Row]) {
    for row in rows {
        if let Some(Value::Node(node)) = row.values.iter().rfind(|value| matches!(value, Value::Node(_))) {
            let ends = [node.properties.first_key_value(), node.properties.last_key_value()];
            std::hint::black_box(
                ends.map(|end| end.map(|(name, value)| (name.len(), matches!(value, Value::Null)))),
            );
        }
    }
}
