//! Expressions. The generator types them, so none can fail.

use std::{collections::BTreeSet, mem::discriminant};

use super::{
    super::ast::{Expr, Name},
    Location, Model, Rejection, Result, Row, Table,
    Value::{self, Boolean, Entity, List, Null, Number},
    bind, is_uniform,
};

fn not(value: &Value) -> Value {
    if let Boolean(value) = value { Boolean(!value) } else { Null }
}

fn any(values: impl IntoIterator<Item = Value>) -> Value {
    let values: Vec<_> = values.into_iter().collect();
    [Boolean(true), Null].into_iter().find(|value| values.contains(value)).unwrap_or(Boolean(false))
}

fn all(values: impl IntoIterator<Item = Value>) -> Value {
    not(&any(values.into_iter().map(|value| not(&value))))
}

pub(super) fn equal(a: &Value, b: &Value) -> Value {
    match (a, b) {
        (Null, _) | (_, Null) => Null,
        (List(a), List(b)) if a.len() == b.len() => all(a.iter().zip(b).map(|(a, b)| equal(a, b))),
        _ => Boolean(a == b),
    }
}

fn binary(operator: Name, a: Value, b: Value) -> Result<Value> {
    Ok(match (operator, a, b) {
        ("AND", a, b) => all([a, b]),
        ("OR", a, b) => any([a, b]),
        ("IN", a, List(items)) => any(items.iter().map(|item| equal(&a, item))),
        (_, Null, _) | (_, _, Null) => Null,
        ("=", a, b) => equal(&a, &b),
        ("<>" | "XOR", a, b) => not(&equal(&a, &b)),
        ("<" | ">=", a, b) if discriminant(&a) != discriminant(&b) => Null,
        ("<", a, b) => Boolean(a < b),
        (">=", a, b) => Boolean(a >= b),
        (_, Number(a), Number(b)) if a.abs().max(b.abs()) > 1 << 20 => return Err(Rejection::TooLarge),
        ("+", Number(a), Number(b)) => Number(a + b),
        ("-", Number(a), Number(b)) => Number(a - b),
        ("*", Number(a), Number(b)) => Number(a * b),
        ("%", Number(a), Number(b)) => Number(a % b),
        ("+", List(a), List(b)) => List([a, b].concat()),
        other => unreachable!("{other:?}"),
    })
}

/// The list of the blocks' values, if its order is defined.
fn sequence(blocks: &[Vec<Value>]) -> Result<Value> {
    blocks
        .iter()
        .all(|block| is_uniform(block))
        .then(|| List(blocks.concat()))
        .ok_or(Rejection::OrderDependent)
}

impl Model {
    pub(super) fn holds(&mut self, predicate: Option<&Expr>, row: &Row) -> Result<bool> {
        predicate.map_or(Ok(true), |predicate| Ok(self.evaluate(predicate, row)? == Boolean(true)))
    }

    fn evaluate_all(&mut self, expressions: &[Expr], row: &Row) -> Result<Vec<Value>> {
        expressions.iter().map(|expression| self.evaluate(expression, row)).collect()
    }

    fn column(&mut self, expression: &Expr, table: &Table) -> Result<Vec<Vec<Value>>> {
        table.iter().map(|block| block.iter().map(|row| self.evaluate(expression, row)).collect()).collect()
    }

    pub(super) fn evaluate(&mut self, expression: &Expr, row: &Row) -> Result<Value> {
        self.step()?;
        Ok(match expression {
            Expr::Constant(_, value) => value.clone(),
            Expr::Var(var) => row[var].clone(),
            Expr::Property(entity, key) => match self.evaluate(entity, row)? {
                Entity(id) => self.property(id, key)?,
                _ => Null,
            },
            Expr::HasLabel(node, label) => match self.evaluate(node, row)? {
                Entity(id) => Boolean(self.has_label(id, label)?),
                _ => Null,
            },
            Expr::IsNull(value) => Boolean(self.evaluate(value, row)? == Null),
            Expr::Not(value) => not(&self.evaluate(value, row)?),
            Expr::Binary(operator, e) => {
                binary(operator, self.evaluate(&e[0], row)?, self.evaluate(&e[1], row)?)?
            }
            Expr::Function(name, arguments) => {
                let arguments = self.evaluate_all(arguments, row)?;
                self.function(name, &arguments)?
            }
            Expr::List(items) => List(self.evaluate_all(items, row)?),
            Expr::Case(e) => {
                let branch = if self.holds(Some(&e[0]), row)? { &e[1] } else { &e[2] };
                self.evaluate(branch, row)?
            }
            Expr::Comprehension(var, e) => {
                let List(items) = self.evaluate(&e[0], row)? else { return Ok(Null) };
                let mut output = Vec::new();
                for row in items.into_iter().map(|item| bind(row, *var, item)) {
                    if self.holds(Some(&e[1]), &row)? {
                        output.push(self.evaluate(&e[2], &row)?);
                    }
                }
                List(output)
            }
            Expr::Quantifier(name, var, e) => {
                let List(items) = self.evaluate(&e[0], row)? else { return Ok(Null) };
                let truths = items.into_iter().map(|item| self.evaluate(&e[1], &bind(row, *var, item)));
                let truths = truths.collect::<Result<Vec<_>>>()?;
                match *name {
                    "all" => all(truths),
                    "any" => any(truths),
                    _ => not(&any(truths)),
                }
            }
            Expr::Reduce(total, var, e) => {
                let initial = self.evaluate(&e[0], row)?;
                let List(items) = self.evaluate(&e[1], row)? else { return Ok(Null) };
                items.into_iter().try_fold(initial, |value, item| {
                    self.evaluate(&e[2], &bind(&bind(row, *total, value), *var, item))
                })?
            }
            Expr::Subquery(name, query) => {
                self.accesses.push((Location::Topology, None));
                let table = self.query(query, row)?;
                let count = table.iter().flatten().count();
                match *name {
                    "EXISTS" => Boolean(count > 0),
                    "COUNT" => Number(count as i64),
                    _ => sequence(&self.column(&Expr::Var(query.columns()[0]), &table)?)?,
                }
            }
            Expr::Pattern(pattern) => Boolean(!self.matches(pattern, row)?.is_empty()),
            Expr::PatternComprehension(e) => {
                let table = vec![self.matches(&e.0, row)?];
                List(self.column(&e.1, &table)?.concat())
            }
            Expr::Aggregate { .. } => unreachable!("an aggregate outside a projection"),
        })
    }

    fn function(&mut self, name: Name, arguments: &[Value]) -> Result<Value> {
        Ok(match (name, arguments) {
            ("coalesce", [Null, value] | [value, _]) => value.clone(),
            (_, [Null]) => Null,
            ("size", [List(items)]) => Number(items.len() as i64),
            ("head", [List(items)]) => items.first().cloned().unwrap_or(Null),
            ("last", [List(items)]) => items.last().cloned().unwrap_or(Null),
            ("reverse", [List(items)]) => List(items.iter().rev().cloned().collect()),
            ("length", [List(path)]) => Number(path.len() as i64 / 2),
            ("nodes", [List(path)]) => List(path.iter().step_by(2).cloned().collect()),
            ("relationships", [List(path)]) => List(path.iter().skip(1).step_by(2).cloned().collect()),
            // Element ids are only compared with each other.
            ("elementId", [Entity(id)]) => self.entity(*id).map(|_| Entity(*id))?,
            ("startNode" | "endNode", [Entity(id)]) => {
                let end = self.entity(*id)?.ends.unwrap()[usize::from(name == "endNode")];
                self.entity(end).map(|_| Entity(end))?
            }
            other => unreachable!("{other:?}"),
        })
    }

    pub(super) fn aggregate(&mut self, aggregate: &Expr, group: &Table) -> Result<Value> {
        let Expr::Aggregate { function, is_distinct, argument: Some(argument) } = aggregate else {
            return Ok(Number(group.iter().flatten().count() as i64));
        };
        let (mut blocks, mut seen) = (self.column(argument, group)?, BTreeSet::new());
        for block in &mut blocks {
            block.retain(|value| *value != Null && (seen.insert(value.clone()) || !is_distinct));
        }
        let mut values = blocks.concat().into_iter();
        match *function {
            "count" => Ok(Number(values.len() as i64)),
            "sum" => values.try_fold(Number(0), |sum, value| binary("+", sum, value)),
            "min" => Ok(values.min().unwrap_or(Null)),
            "max" => Ok(values.max().unwrap_or(Null)),
            _ => sequence(&blocks),
        }
    }
}
