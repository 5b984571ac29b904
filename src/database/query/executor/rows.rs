//! Relational operators, which do not read the graph.

use std::sync::Arc;

use crate::{
    eval::{Environment, Items, Values, all, evaluate, put, truth},
    executor::{Output, Row, Run, Stage, State, scan::with},
    model::{
        error::Error,
        text::{kind_name, truncate},
        value::{Path, Value},
    },
    plan::{Expr, Operator, PatternPath, Segment, Slot},
};

/// A list that becomes rows.
#[derive(Debug)]
pub(super) struct Unwinding {
    row: Row,
    items: Items,
}

/// The state of SKIP or LIMIT.
#[derive(Debug)]
pub(super) struct Counting {
    /// Evaluated once: it may be random.
    count: u64,
    /// Rows so far, by origin.
    seen: Vec<u64>,
}

/// Which rows of each origin pass: so many as a count says, or the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Keep {
    First,
    Rest,
}

impl Counting {
    /// For each origin, whether it has reached the count.
    pub(super) fn satisfied(&self) -> impl Iterator<Item = bool> {
        self.seen.iter().map(|seen| *seen >= self.count)
    }
}

impl Stage {
    pub(super) fn pass(&mut self, operator: &Operator, run: &Run) -> Result<Output, Error> {
        match operator {
            Operator::Unwind { list, slot } => self.unwind(list, *slot, run),
            Operator::Limit { count, exhausts } => {
                if self.counting(count, "LIMIT", run)?.satisfied().all(|is_satisfied| is_satisfied)
                    && !exhausts
                {
                    return Ok(Output::Finished);
                }
                Ok(self.count_rows(run, Keep::First))
            }
            _ if self.inbox.rows.is_empty() && self.inbox.batches.is_empty() => Ok(self.inbox.wait()),
            Operator::Skip(count) => {
                self.counting(count, "SKIP", run)?;
                Ok(self.count_rows(run, Keep::Rest))
            }
            _ if self.inbox.rows.is_empty() => Ok(Output::NeedsInput),
            _ => {
                let (env, start) = (run.env(), run.meter.work());
                let (waiting, _) = self.inbox.rows.as_slices();
                let count = waiting.len().min(run.batch);
                warm(&waiting[..count]);
                let mut rows = Vec::with_capacity(count);
                for mut row in (0..count).map_while(|_| self.inbox.next_in_slice(start, env.meter)) {
                    if transform(operator, &mut row.values, &env)? {
                        rows.push(row);
                    }
                }
                Ok(Output::Rows(rows))
            }
        }
    }

    fn counting(&mut self, count: &Expr, clause: &str, run: &Run) -> Result<&Counting, Error> {
        if let State::New = self.state {
            self.state =
                State::Count(Counting { count: row_count(count, clause, run)?, seen: vec![0; self.origins] });
        }
        let State::Count(counting) = &self.state else { unreachable!("SKIP and LIMIT have no other state") };
        Ok(counting)
    }

    fn count_rows(&mut self, run: &Run, keep: Keep) -> Output {
        let State::Count(Counting { count, seen }) = &mut self.state else { return self.inbox.wait() };
        // How many of so many equal rows pass.
        let mut passing = |origin: usize, weight: u64| {
            let first = weight.min(count.saturating_sub(seen[origin]));
            seen[origin] = seen[origin].saturating_add(weight);
            if keep == Keep::First { first } else { weight - first }
        };
        if let Some(mut batch) = self.inbox.batches.pop_front() {
            let weights: Vec<u64> =
                (0..batch.len()).map(|row| passing(batch.origins[row] as usize, batch.weight(row))).collect();
            let rows: Vec<u32> =
                (0..).zip(&weights).filter(|(_, weight)| **weight > 0).map(|(row, _)| row).collect();
            if !batch.weights.is_empty() {
                batch.weights = weights;
            }
            return Output::Batch(batch.keep(&rows));
        }
        let Some(mut rows) = self.inbox.take(run.batch) else { return self.inbox.wait() };
        rows.retain(|row| passing(row.origin, 1) == 1);
        Output::Rows(rows)
    }

    fn unwind(&mut self, list: &Expr, slot: Slot, run: &Run) -> Result<Output, Error> {
        let (mut rows, start) = (Vec::new(), run.meter.work());
        while rows.len() < run.batch {
            if let State::Unwind(Unwinding { row, items }) = &mut self.state {
                rows.extend(
                    items.by_ref().take(run.batch - rows.len()).map(|item| with(row, [(slot, item)])),
                );
                if items.left() == 0 || self.satisfied.has(row) {
                    self.state = State::New;
                }
                continue;
            }
            let Some(mut row) = self.inbox.next_in_slice(start, &run.meter) else { break };
            match Items::try_of(list, &mut row.values, &run.env())? {
                Ok(items) => self.state = State::Unwind(Unwinding { row, items }),
                Err(Value::Null) => {}
                // One value is a list of one.
                Err(value) => rows.push(with(&row, [(slot, value)])),
            }
        }
        Ok(if rows.is_empty() && self.inbox.rows.is_empty() { self.inbox.wait() } else { Output::Rows(rows) })
    }
}

/// Applies an operator that looks at one row at a time. Returns whether the row stays.
#[inline]
fn transform(operator: &Operator, row: &mut Values, env: &Environment<'_>) -> Result<bool, Error> {
    match operator {
        Operator::Filter(conditions) => {
            for condition in conditions {
                if truth(condition, row, env)? != Some(true) {
                    return Ok(false);
                }
            }
        }
        // No value reads a slot that an earlier one fills.
        Operator::Extend(values) => {
            for (slot, value) in values {
                let value = evaluate(value, row, env)?;
                put(row, *slot, value);
            }
        }
        Operator::Project { keep, items, .. } => {
            let new = all(items, row, env)?;
            row.resize(*keep, Value::Null);
            row.extend(new);
        }
        Operator::BindPath(path) => {
            bind_path(path, row);
            env.meter.tick(env.meter.cost(&row[path.slot]))?;
        }
        _ => {}
    }
    Ok(true)
}

/// Evaluates the count of `SKIP` or `LIMIT`.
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

/// Builds a path into its slot. The path is null if any of its parts is.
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

/// Prefetches the properties of each row's last node into the CPU's cache. The misses of this tight loop overlap, while those between
/// evaluations do not.
fn warm(rows: &[Row]) {
    for row in rows {
        if let Some(Value::Node(node)) = row.values.iter().rfind(|value| matches!(value, Value::Node(_))) {
            let ends = [node.properties.first_key_value(), node.properties.last_key_value()];
            std::hint::black_box(
                ends.map(|end| end.map(|(name, value)| (name.len(), matches!(value, Value::Null)))),
            );
        }
    }
}
